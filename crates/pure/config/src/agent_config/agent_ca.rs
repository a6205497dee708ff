//! `agent_ca`: certificates for RPC that the agents renew themselves.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use model::{
    agent_ca::{CA_FILE, DIRECTORY, SERVER_FILE},
    join::MIN_ROTATION_PERIOD,
};

use super::tls::{TlsAuthority, TlsConfig};
use crate::error::{ConfigError, TlsSettingError};
use crate::read::{duration, duration_at_least, is_enabled};
use crate::settings::Settings;

/// Minimum `cert_ttl`. A certificate is renewed after half of its lifetime, and its validity has a
/// resolution of one second, so the lifetime must be several seconds.
const MIN_CERT_TTL: Duration = Duration::from_secs(4);
const MIN_CA_TTL: Duration = Duration::from_secs(10);
const MAX_TTL: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The `agent_ca` section, if it is enabled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentCaConfig {
    /// The directory of the CA and certificate files, which the agent replaces when it renews them.
    pub directory: PathBuf,
    pub cert_ttl: Duration,
    pub ca_ttl: Duration,
    /// `false` leaves the gossip keys to the members, as in Consul.
    pub manages_keyring: bool,
    /// Age at which the host's ACL tokens are rotated; `None` if only an operator rotates them.
    pub token_rotation_period: Option<Duration>,
}

impl AgentCaConfig {
    pub(super) fn build(settings: &Settings, tls: &TlsConfig) -> Result<Option<Self>, ConfigError> {
        let cert_ttl = duration_at_least(settings, "agent_ca.cert_ttl", MIN_CERT_TTL, "4s")?;
        let ca_ttl = duration_at_least(settings, "agent_ca.ca_ttl", MIN_CA_TTL, "10s")?;
        let key = "agent_ca.token_rotation_period";
        let token_rotation_period = if duration(settings, key)?.is_zero() {
            None
        } else {
            Some(duration_at_least(settings, key, MIN_ROTATION_PERIOD, "24h, or 0s for never")?)
        };
        if !is_enabled(settings, "agent_ca.enabled") {
            return Ok(None);
        }
        let require = |is_met: bool, setting: &str| {
            is_met.then_some(()).ok_or_else(|| TlsSettingError::AgentCaRequires(setting.to_owned()))
        };
        require(cert_ttl.max(ca_ttl) <= MAX_TTL, "cert_ttl and ca_ttl of at most 876000h")?;
        let data_dir = settings.text("data_dir").filter(|_| !settings.is_dev());
        require(data_dir.is_some(), "data_dir, without -dev")?;
        // Require the TLS settings to name fixed paths in the data directory, so that a renewal can
        // never overwrite one of the operator's own files.
        let directory = Path::new(data_dir.unwrap_or_default()).join(DIRECTORY);
        let rpc = &tls.internal_rpc;
        let path = directory.join(CA_FILE);
        let has_ca = matches!(&rpc.authority, Some(TlsAuthority::File(file)) if file.path == path);
        require(has_ca, &format!("tls.internal_rpc.ca_file = {path:?}"))?;
        require(tls.verify_server_hostname, "tls.internal_rpc.verify_server_hostname = true")?;
        if is_enabled(settings, "server") {
            let path = directory.join(SERVER_FILE);
            let files = rpc.identity.as_ref();
            let has_pair =
                files.is_some_and(|it| it.certificate.path == path && it.key.path == path);
            require(has_pair, &format!("tls.internal_rpc.cert_file and key_file = {path:?}"))?;
            require(rpc.verify_incoming, "tls.internal_rpc.verify_incoming = true")?;
        } else {
            require(tls.auto_encrypt.tls, "auto_encrypt.tls = true on a client agent")?;
        }
        let mut listeners = [&tls.https, &tls.grpc].into_iter().flat_map(|it| &it.identity);
        require(
            listeners.all(|it| !it.certificate.path.starts_with(&directory)),
            "another cert_file for HTTPS and gRPC, because only RPC gets the renewed certificate",
        )?;
        let manages_keyring = is_enabled(settings, "agent_ca.manage_keyring");
        Ok(Some(Self { directory, cert_ttl, ca_ttl, manages_keyring, token_rotation_period }))
    }
}
