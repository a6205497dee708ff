//! Changes one intention, that is, one source in the destination's `service-intentions` entry.

use std::sync::Arc;

use model::{
    ConfigEntry, Tenancy, Timestamp,
    acl::{Access::Write, Permission, Required, Resource},
    config_entry::{EntryKind, ServiceIntentions},
    intention::{IntentionChange, IntentionError, Service},
};
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, Store, query};

use crate::{RpcError, replica::Replica};

/// Maximum number of check-and-set attempts under concurrent writes.
const MAX_ATTEMPTS: u32 = 16;

/// A request to change a single intention.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeIntention(pub IntentionChange);

impl ChangeIntention {
    /// Returns the required permission: intention write access to the destination service. An
    /// unknown intention UUID requires no permission, because the change fails anyway.
    pub(crate) fn required_permissions(&self, store: &Store) -> Required {
        match resolve_destination(&self.0, store) {
            Ok(Service { name, tenancy }) => {
                Permission::named(Resource::Intention, Write, &tenancy, name.as_shared())
                    .concealed()
            }
            Err(_) => Required::Nothing,
        }
    }

    pub(crate) fn destination(&self, store: &Store) -> Result<Service, RpcError> {
        resolve_destination(&self.0, store).map_err(|error| invalid(&error))
    }

    /// Returns the check-and-set command for the entry in `store`, or `None` if nothing changes.
    pub(crate) fn command(
        &self,
        store: &Store,
        now: Timestamp,
    ) -> Result<Option<Command>, RpcError> {
        let destination = self.destination(store)?;
        let old = intentions_entry(store, &destination);
        let old = old.as_deref().and_then(ServiceIntentions::of);
        let Some(new) = self.0.apply(old, now).map_err(|error| invalid(&error))? else {
            return Ok(None);
        };
        let cas = Some(old.map_or(0, |old| old.modify_index));
        let Service { name, tenancy } = destination;
        Ok(Some(if new.sources.is_empty() {
            let kind = ServiceIntentions::KIND.into();
            Command::ConfigDelete { tenancy, kind, name: name.into(), cas }
        } else {
            Command::ConfigPut { tenancy, entry: ConfigEntry::ServiceIntentions(new), cas }
        }))
    }
}

fn invalid(error: &IntentionError) -> RpcError {
    RpcError::InvalidRequest(error.to_string())
}

/// Applies an intention change with check-and-set, preserving concurrent changes to the same entry.
pub(super) async fn change_intention(
    replica: &Replica,
    request: RequestId,
    params: ChangeIntention,
) -> Result<(), RpcError> {
    replica.wait_ready().await?;
    for attempt in 0..MAX_ATTEMPTS {
        // Each attempt may commit a different command, so each needs its own request ID.
        let RequestId(high, low) = request;
        let id = RequestId(high, low.wrapping_add(u64::from(attempt)));
        if replica.is_applied(id)? {
            return Ok(());
        }
        let Some(command) = params.command(&replica.store(), replica.now())? else { return Ok(()) };
        if replica.commit(id, command).await?.is_success() {
            return Ok(());
        }
    }
    Err(RpcError::Conflict(
        "these intentions are being modified concurrently; try again".to_owned(),
    ))
}

/// Returns the destination service of the change, looking it up if the intention is identified by
/// UUID.
fn resolve_destination(change: &IntentionChange, store: &Store) -> Result<Service, IntentionError> {
    let entries = match change.partition() {
        Some(partition) => {
            let tenancy = Tenancy::all_namespaces(partition);
            let kind = ServiceIntentions::KIND.into();
            store.query(&query::ConfigEntryList { tenancy, kind })
        }
        None => Vec::new(),
    };
    change.destination(entries.iter().map(|entry| &**entry))
}

fn intentions_entry(store: &Store, destination: &Service) -> Option<Arc<ConfigEntry>> {
    let Service { name, tenancy } = destination.clone();
    store.query(&query::ConfigEntryGet {
        tenancy,
        kind: ServiceIntentions::KIND.into(),
        name: name.into(),
    })
}
