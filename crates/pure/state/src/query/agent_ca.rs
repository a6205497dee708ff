//! The query for the public part of the agent CA.

use model::{
    acl::Required,
    agent_ca::{AgentCa, TrustedCas},
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{Key, Reader, Store};

/// Query for the CAs that agents trust. Returns `None` unless the servers manage the agent CA.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrustedCasGet;

impl StoreQuery for TrustedCasGet {
    type Rows = Option<TrustedCas>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.get(&reader.store.agent_ca, &Key::of(&[])).map(|ca| ca.trusted())
    }

    // No permission is needed, because every TLS handshake with a server shows the same public
    // keys.
    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Returns the agent CA, with its private key.
pub fn agent_ca(store: &Store) -> Option<&AgentCa> {
    store.agent_ca.get(&Key::of(&[])).map(|ca| &**ca)
}
