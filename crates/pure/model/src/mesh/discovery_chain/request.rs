//! Requests to compile a discovery chain.

use std::cell::Cell;

use serde::{Deserialize, Serialize};

use super::{
    Chain, Overrides, ServiceId,
    compile::{Purpose, compile},
};
use crate::{
    Str,
    config_entry::{Entries, InvalidEntry},
    json_size::json_size_up_to,
};

/// Datacenter that Consul assumes when validating entries. It appears in error messages.
const VALIDATION_DATACENTER: &str = "dc1";

/// A trust domain of the usual length.
const SIZING_TRUST_DOMAIN: &str = "00000000-0000-0000-0000-000000000000.consul";

/// A request to compile a service's discovery chain in a given datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ChainRequest {
    pub service: ServiceId,
    pub datacenter: Str,
    #[serde(default)]
    pub overrides: Overrides,
}

/// An error that prevents a discovery chain from being returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ChainError {
    /// The CA is not initialized, so there is no trust domain for SNI names.
    #[error("no cluster ca config setup")]
    #[serde(rename = "NoAuthority")]
    CaNotInitialized,
    /// The entries are inconsistent, for example after a namespace deletion.
    #[error("failed to compile discovery chain: {0}")]
    #[serde(rename = "Broken")]
    CompileFailed(String),
    /// The caller may not read the service. In a response with several chains, this error replaces
    /// each denied chain.
    #[error("the token lacks read permission on the service")]
    #[serde(rename = "Hidden")]
    PermissionDenied,
}

impl ChainRequest {
    /// Compiles the chain for the cluster with `trust_domain`.
    ///
    /// # Errors
    /// Returns [`ChainError::CompileFailed`] if the entries are inconsistent.
    pub fn compile(&self, entries: &impl Entries, trust_domain: &Str) -> Result<Chain, ChainError> {
        compile(entries, self, trust_domain, Purpose::Routing)
            .map_err(|InvalidEntry(problem)| ChainError::CompileFailed(problem))
    }
}

/// Compiles a service's chain in order to validate config entries. A fixed datacenter name is used,
/// so the result is the same in every datacenter.
pub(crate) fn compile_for_validation(
    entries: &impl Entries,
    service: &ServiceId,
) -> Result<Chain, InvalidEntry> {
    compile(entries, &request_for(service), &"".into(), Purpose::Validation)
}

/// Returns the size of a service's chain as JSON, or 0 if it is invalid. The work ends as soon as
/// the size is known to exceed `limit`, and the result is then only a lower bound.
pub fn chain_size(entries: &impl Entries, service: &ServiceId, limit: usize) -> usize {
    let size = Cell::new(0);
    let purpose = Purpose::Sizing { size: &size, limit };
    match compile(entries, &request_for(service), &SIZING_TRUST_DOMAIN.into(), purpose) {
        Ok(chain) => json_size_up_to(&chain, limit),
        Err(_) if size.get() > limit => size.get(),
        Err(_) => 0,
    }
}

fn request_for(service: &ServiceId) -> ChainRequest {
    ChainRequest {
        service: service.clone(),
        datacenter: VALIDATION_DATACENTER.into(),
        overrides: Overrides::default(),
    }
}
