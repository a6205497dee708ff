//! Cache of upstream TLS client configurations, rebuilt only when our certificate or the upstream's
//! roots change.

use std::{collections::BTreeMap, sync::Arc};

use mesh::Trust;
use model::{Str, peering::TrustBundle};
use pki::ServiceIdentity;
use rustls::ClientConfig;

use crate::settings::Settings;

/// The peer name and the accepted SPIFFE URIs.
type Whom = (Str, Vec<Str>);

#[derive(Debug, Default)]
pub(crate) struct Keyring {
    identity: Option<ServiceIdentity>,
    trust: Trust,
    configs: BTreeMap<Whom, Kept>,
}

#[derive(Debug)]
struct Kept {
    bundle: TrustBundle,
    config: Arc<ClientConfig>,
    is_used: bool,
}

impl Keyring {
    /// Applies new settings and marks all entries as unused.
    pub(crate) fn change(&mut self, settings: &Settings) {
        if self.identity.as_ref() != Some(&settings.identity) {
            self.configs.clear();
        }
        self.identity = Some(settings.identity.clone());
        self.trust = settings.plan.trust.clone();
        self.configs.values_mut().for_each(|kept| kept.is_used = false);
    }

    /// Returns the configuration for a service of `peer` that must identify as one of `ids`, or
    /// `None` if there are no roots to verify it.
    pub(crate) fn config(&mut self, peer: &Str, ids: &[Str]) -> Option<Arc<ClientConfig>> {
        let bundle = self.trust.of_called(peer)?;
        let whom = (peer.clone(), ids.to_vec());
        if let Some(kept) = self.configs.get_mut(&whom).filter(|kept| kept.bundle == *bundle) {
            kept.is_used = true;
            return Some(Arc::clone(&kept.config));
        }
        match self.identity.as_ref()?.client_config(bundle, ids) {
            Ok(config) => {
                let kept =
                    Kept { bundle: bundle.clone(), config: Arc::clone(&config), is_used: true };
                self.configs.insert(whom, kept);
                Some(config)
            }
            Err(error) => {
                tracing::warn!("services of {peer:?} cannot be verified: {error}");
                None
            }
        }
    }

    /// Evicts entries not requested since the last settings update.
    pub(crate) fn forget_unused(&mut self) {
        self.configs.retain(|_, kept| kept.is_used);
    }
}
