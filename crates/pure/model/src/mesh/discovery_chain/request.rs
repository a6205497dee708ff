//! Which chain is wanted.

use serde::{Deserialize, Serialize};

use super::{Chain, Overrides, ServiceId, compile::compile};
use crate::{
    Str,
    config_entry::{Entries, InvalidEntry},
};

/// The official build checks entries as if it were in this datacenter, and its messages name it.
const ANY_DATACENTER: &str = "dc1";

/// The chain of a service, for callers in one datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ChainRequest {
    /// The called service.
    pub service: ServiceId,
    /// The datacenter of the callers.
    pub datacenter: Str,
    /// What they want otherwise.
    #[serde(default)]
    pub overrides: Overrides,
}

/// Why a service has no chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NoChain {
    /// Server names end with the trust domain.
    #[error("no cluster ca config setup")]
    NoAuthority,
    /// The entries contradict each other, as after the deletion of a namespace.
    #[error("failed to compile discovery chain: {0}")]
    Broken(String),
    /// As part of a larger answer, for somebody who may not see the service.
    #[error("the service may not be seen")]
    Hidden,
}

impl ChainRequest {
    /// Compiles it for the cluster of this trust domain.
    ///
    /// # Errors
    /// [`NoChain::Broken`]
    pub fn compile(&self, entries: &impl Entries, trust_domain: &Str) -> Result<Chain, NoChain> {
        compile(entries, self, trust_domain)
            .map_err(|InvalidEntry(problem)| NoChain::Broken(problem))
    }
}

/// The chain of a service, for laws among entries, which hold in every datacenter.
pub(crate) fn chain_of(entries: &impl Entries, service: &ServiceId) -> Result<Chain, InvalidEntry> {
    let request = ChainRequest {
        service: service.clone(),
        datacenter: ANY_DATACENTER.into(),
        overrides: Overrides::default(),
    };
    compile(entries, &request, &"".into())
}
