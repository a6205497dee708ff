//! Cache of TLS client configurations for upstreams. An entry is rebuilt only when the proxy's
//! certificate or the upstream's trust bundle changes.

use std::{collections::BTreeMap, sync::Arc};

use mesh::Trust;
use model::{Str, peering::TrustBundle};
use pki::ServiceIdentity;
use rustls::ClientConfig;

use crate::settings::Settings;

/// Cache key: the peer name and the accepted SPIFFE URIs.
type CacheKey = (Str, Vec<Str>);

#[derive(Debug, Default)]
pub(crate) struct TlsConfigCache {
    identity: Option<ServiceIdentity>,
    trust: Trust,
    configs: BTreeMap<CacheKey, CacheEntry>,
}

#[derive(Debug)]
struct CacheEntry {
    bundle: TrustBundle,
    config: Arc<ClientConfig>,
    is_used: bool,
}

impl TlsConfigCache {
    /// Applies new settings and marks all entries as unused.
    pub(crate) fn update(&mut self, settings: &Settings) {
        if self.identity.as_ref() != Some(&settings.identity) {
            self.configs.clear();
        }
        self.identity = Some(settings.identity.clone());
        self.trust = settings.plan.trust.clone();
        self.configs.values_mut().for_each(|entry| entry.is_used = false);
    }

    /// Returns the client configuration for a service of `peer` that must present one of the SPIFFE
    /// URIs in `ids`, building it on a cache miss. Returns `None` if there are no usable roots to
    /// verify the service.
    pub(crate) fn get_or_build(&mut self, peer: &Str, ids: &[Str]) -> Option<Arc<ClientConfig>> {
        let bundle = self.trust.upstream_bundle(peer)?;
        let key = (peer.clone(), ids.to_vec());
        if let Some(entry) = self.configs.get_mut(&key).filter(|entry| entry.bundle == *bundle) {
            entry.is_used = true;
            return Some(Arc::clone(&entry.config));
        }
        match self.identity.as_ref()?.client_config(bundle, ids) {
            Ok(config) => {
                let entry = CacheEntry {
                    bundle: bundle.clone(),
                    config: Arc::clone(&config),
                    is_used: true,
                };
                self.configs.insert(key, entry);
                Some(config)
            }
            Err(error) => {
                tracing::warn!(
                    "cannot build a TLS configuration for services of peer {peer:?}: {error}"
                );
                None
            }
        }
    }

    /// Evicts entries not requested since the last settings update.
    pub(crate) fn evict_unused(&mut self) {
        self.configs.retain(|_, entry| entry.is_used);
    }
}
