//! Tries the Vault of a migrated CA as the leader would, but without changing a mount.

use cloud::vault::{PkiMount, VaultClient, variables_in_use};
use model::connect::{CaRoot, CaState, VaultSettings, trust_domain};
use pki::external_ca;
use troubleshoot::migration::VaultTrial;

use crate::environment::Environment;

/// Lifetime of the test certificate, in seconds.
const TEST_TTL_SECS: u64 = 60;

/// Logs in and requests a certificate. A login sends files that the cluster's state names, so it is
/// made only on a server, whose own leader would send them too.
pub(super) async fn try_vault(
    ca: Option<&CaState>,
    environment: &Environment,
    is_on_server: bool,
) -> VaultTrial {
    let settings = ca.and_then(|ca| ca.vault.as_ref()).map(|vault| &vault.settings);
    let settings = settings.filter(|settings| settings.validate().is_ok());
    let Some((settings, root)) = settings.zip(ca.and_then(CaState::active_root)) else {
        return VaultTrial::NotNeeded;
    };
    if !is_on_server {
        return VaultTrial::Skipped;
    }
    let environment = cloud::Environment {
        variables: environment.variables.clone(),
        directory: environment.directory.clone(),
        ..cloud::Environment::from_process()
    };
    Box::pin(sign(settings, root, environment)).await.unwrap_or_else(VaultTrial::Failed)
}

async fn sign(
    settings: &VaultSettings,
    root: &CaRoot,
    environment: cloud::Environment,
) -> Result<VaultTrial, String> {
    if let Some(reason) = external_ca::unusable_key(&root.root_cert) {
        return Err(format!("the root is unusable: {reason}; set a new RootPKIPath in Consul"));
    }
    let variables = variables_in_use(&environment);
    let client = VaultClient::new(settings.clone(), environment)?;
    client.look_up_token().await?;
    // This URI is not the identity of any service or agent.
    let uri = format!("spiffe://{}/migration-check", trust_domain(&root.external_trust_domain));
    let csr = pki::generate_service_csr(&uri).map_err(|error| error.to_string())?.csr_pem;
    let (_, issuer) = PkiMount::intermediate(&client).sign_leaf(&csr, None, TEST_TTL_SECS).await?;
    let now = raft::rt::unix_millis() / 1_000;
    external_ca::set_signing_intermediate(&mut root.clone(), &issuer, now)
        .map_err(|error| format!("{error}; check the default issuer at IntermediatePKIPath"))?;
    let found = PkiMount::root(&client).certificate().await?.unwrap_or_default();
    let can_renew = pki::describe_certificate(&found).is_ok_and(|found| found.id == root.id);
    Ok(VaultTrial::Signed { variables, can_renew })
}
