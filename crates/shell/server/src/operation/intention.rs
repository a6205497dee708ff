//! Change who may call a service: one source of the `service-intentions` entry of that service.

use std::sync::Arc;

use model::{
    ConfigEntry, Tenancy,
    acl::{Access::Write, Required, Resource, Right},
    config_entry::{EntryKind, ServiceIntentions},
    intention::{IntentionChange, IntentionRefusal, Service},
};
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, Store, query};

use crate::{RpcError, replica::Replica};

/// Number of attempts, if others write the same entry at the same time.
const ATTEMPTS: u32 = 16;

/// A change of one intention.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeIntention(pub IntentionChange);

impl ChangeIntention {
    /// The right to the service that is called. Of an unknown UUID there is nothing to protect: the
    /// change is refused anyway.
    pub(super) fn requires(&self, store: &Store) -> Required {
        match destination(&self.0, store) {
            Ok(Service { name, tenancy }) => {
                Right::to(Resource::Intention, Write, &tenancy, &name).quietly()
            }
            Err(_) => Required::Nothing,
        }
    }
}

/// Changes an intention. If others write the same entry at that moment, their changes are kept.
pub(super) async fn change_intention(
    replica: &Replica,
    request: RequestId,
    wanted: ChangeIntention,
) -> Result<(), RpcError> {
    let ChangeIntention(change) = wanted;
    replica.ready_soon().await?;
    let failed = |refusal| RpcError::InvalidRequest(format!("{refusal}"));
    for attempt in 0..ATTEMPTS {
        // Each attempt may be another command, so each needs an id of its own.
        let RequestId(high, low) = request;
        let id = RequestId(high, low.wrapping_add(u64::from(attempt)));
        if replica.has_done(id)? {
            return Ok(());
        }
        let store = replica.store();
        let destination = destination(&change, &store).map_err(failed)?;
        let old = entry_of(&store, &destination);
        let old = old.as_deref().and_then(ServiceIntentions::of);
        let Some(new) = change.apply(old, replica.now()).map_err(failed)? else { return Ok(()) };
        let cas = Some(old.map_or(0, |old| old.modify_index));
        let Service { name, tenancy } = destination;
        let command = match new.sources.is_empty() {
            true => {
                Command::ConfigDelete { tenancy, kind: ServiceIntentions::KIND.into(), name, cas }
            }
            false => {
                let entry = ConfigEntry::ServiceIntentions(new);
                Command::ConfigPut { tenancy, entry, cas }
            }
        };
        if replica.commit(id, command).await?.is_done() {
            return Ok(());
        }
    }
    Err(RpcError::Conflict("others keep writing these intentions; try again".to_owned()))
}

/// Whose entry the change is about. An intention that is named by its UUID is looked for.
fn destination(change: &IntentionChange, store: &Store) -> Result<Service, IntentionRefusal> {
    let entries = match change.partition() {
        Some(partition) => {
            let tenancy = Tenancy::everywhere(partition);
            let kind = ServiceIntentions::KIND.into();
            store.query(&query::ConfigEntryList { tenancy, kind })
        }
        None => Vec::new(),
    };
    change.destination(entries.iter().map(|entry| &**entry))
}

fn entry_of(store: &Store, destination: &Service) -> Option<Arc<ConfigEntry>> {
    let Service { name, tenancy } = destination.clone();
    store.query(&query::ConfigEntryGet { tenancy, kind: ServiceIntentions::KIND.into(), name })
}
