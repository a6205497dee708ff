//! Applies writes to a copy of the store, with the checks of real writes, and evaluates the result.
//!
//! Nothing here can reach the Raft log, and no lock is shared with real writes.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use model::{
    Caller, Str, Tenancy,
    config_entry::{EntryKind, ExportedServices, ServiceIntentions},
};
use raft::rt::{self, channel::Mutex};
use state::{Annotations, Command, Envelope, FORMAT, Store, cost, validation::validate_storable};
use troubleshoot::preview::{Object, Trial};

use super::{gateway_certificate, peer_limits, permissions};
use crate::{
    RpcError,
    acl::AclResolver,
    leader::preview::{PlannedWrite, PreviewRequest, PreviewResponse, RejectedWrite},
    peers::{SharedView, operations::DeletePeering},
    proxy_status::ProxyStatuses,
    replica::Replica,
};

/// Maximum time for applying the writes of one preview, during which other previews wait.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Previewer {
    replica: Replica,
    acl: Arc<AclResolver>,
    proxies: Arc<ProxyStatuses>,
    leader: Arc<dyn SharedView>,
    /// Previews run one at a time, so that they take at most one thread and one copy of the store.
    turn: Arc<Mutex<()>>,
}

impl Previewer {
    pub(super) fn new(
        replica: Replica,
        acl: Arc<AclResolver>,
        proxies: Arc<ProxyStatuses>,
        leader: Arc<dyn SharedView>,
    ) -> Self {
        Self { replica, acl, proxies, leader, turn: Arc::default() }
    }

    pub(super) async fn run(
        self: &Arc<Self>,
        caller: &Caller,
        request: PreviewRequest,
    ) -> Result<Box<PreviewResponse>, RpcError> {
        // A preview without a write would need no permission.
        if !(1..=PreviewRequest::MAX_WRITES).contains(&request.writes.len()) {
            let text = format!("a preview takes 1 to {} writes", PreviewRequest::MAX_WRITES);
            return Err(RpcError::InvalidRequest(text));
        }
        let turn = Arc::clone(&self.turn).lock_owned().await;
        // Under the lease, the store has every acknowledged write.
        self.replica.wait_ready().await?;
        let this = Arc::clone(self);
        let caller = caller.clone();
        // This is dropped with the request, which ends the work for a client that has left.
        let waiting = Arc::new(());
        let client = Arc::downgrade(&waiting);
        let trial = rt::run_blocking(move || {
            let _turn = turn;
            this.evaluate(&caller, request, &client)
        });
        trial.await.map_err(|error| RpcError::internal(&error))?.map(Box::new)
    }

    fn evaluate(
        &self,
        caller: &Caller,
        request: PreviewRequest,
        client: &Weak<()>,
    ) -> Result<PreviewResponse, RpcError> {
        let deadline = rt::now() + TIMEOUT;
        let identity = self.acl.resolve(caller)?;
        let authorizer = identity.authorizer().map(|it| &**it);
        let before = self.replica.store();
        let mut after = Store::clone(&before);
        let mut writes = Vec::new();
        for (index, write) in request.writes.into_iter().enumerate() {
            if client.strong_count() == 0 || rt::now() > deadline {
                let text =
                    format!("the preview took over {} s; send fewer writes", TIMEOUT.as_secs());
                return Err(RpcError::TooLarge(text));
            }
            let previous = after.clone();
            match self.apply(caller, write, &mut after) {
                Ok(object) => {
                    let change = object.change(&previous, &after, authorizer);
                    writes.push((object, change));
                }
                Err(error) => return Ok(Err(RejectedWrite { index, error })),
            }
        }
        let trial = Trial {
            before: &before,
            after: &after,
            writes,
            history: &self.proxies.history.recent_pairs(),
            datacenter: &self.replica.options().datacenter,
            default: request.default,
            authorizer,
        };
        Ok(Ok(trial.evaluate(&*self.leader)))
    }

    /// Applies one write to `store`, and returns the object that it addresses.
    fn apply(
        &self,
        caller: &Caller,
        write: PlannedWrite,
        store: &mut Store,
    ) -> Result<Object, RpcError> {
        validate_storable(&write)?;
        if !matches!(write, PlannedWrite::Command(_)) {
            self.acl.require(caller, &write.required_permissions(store))?;
        }
        match write {
            PlannedWrite::Command(mut command) => {
                command.validate(Some(self.replica.options().kv_max_value_size))?;
                let object = object_of(&command)?;
                self.check(caller, &command, store)?;
                let failure = failure_of(&command);
                match (self.commit(*command, store)?, failure) {
                    (false, Some(error)) => Err(error),
                    _ => Ok(object),
                }
            }
            PlannedWrite::ChangeIntention(change) => {
                let destination = change.destination(store)?;
                if let Some(command) = change.command(store, self.replica.now())? {
                    self.commit(command, store)?;
                }
                let kind = ServiceIntentions::KIND.into();
                Ok(Object::Entry {
                    tenancy: destination.tenancy,
                    kind,
                    name: destination.name.into(),
                })
            }
            PlannedWrite::DeletePeering(DeletePeering { partition, name }) => {
                let object = Object::Peering { partition: partition.clone(), name: name.clone() };
                self.commit(Command::PeeringDelete { partition, name }, store)?;
                Ok(object)
            }
        }
    }

    /// Runs the checks that [`super::Executor::commit_command`] has for these commands.
    fn check(&self, caller: &Caller, command: &Command, store: &Store) -> Result<(), RpcError> {
        let options = self.replica.options();
        if options.acl.enabled {
            let required = command.required_permissions(store);
            permissions::authorize(&self.acl, &self.replica, caller, command, &required)?;
        }
        gateway_certificate::validate_inline_certificate(command)?;
        if let Command::PeeringTermsPut { terms, .. } = command {
            let members = options.links.gossip.members().borrow().clone();
            peer_limits::check(store, &members, terms)?;
        }
        if let Some(limit) = options.max_write_cost {
            cost::check(store, command, limit)?;
        }
        command.undone_export_error(store).map_or(Ok(()), |error| Err(error.into()))
    }

    /// Returns `false` if the command's reply is negative.
    fn commit(&self, command: Command, store: &mut Store) -> Result<bool, RpcError> {
        if command.since() > store.apply_version() {
            return Err(RpcError::InvalidRequest(format!(
                "the write needs apply version {}, but the cluster has {}; finish the upgrade",
                command.since(),
                store.apply_version()
            )));
        }
        let wall_clock = u64::try_from(self.replica.cluster_time().estimate.0 / 1_000_000).ok();
        let annotations = Annotations { wall_clock, ..Annotations::default() };
        // The store's log time never decreases, so zero keeps it.
        let envelope = Envelope { format: FORMAT, now: 0, request_id: rt::request_id(), command };
        let applied = store.apply_annotated(store.index() + 1, &envelope, &annotations);
        Ok(applied.reply.into_result()?.is_success())
    }
}

/// Rejects every other command, because the evaluation would not cover its effects.
fn object_of(command: &Command) -> Result<Object, RpcError> {
    let entry = |tenancy: &Tenancy, kind: &str, name: &Str| Object::Entry {
        tenancy: tenancy.clone(),
        kind: kind.into(),
        name: name.clone(),
    };
    let exports = |partition: &Str| {
        entry(&Tenancy::of_partition(partition), ExportedServices::KIND, partition)
    };
    Ok(match command {
        Command::ConfigPut { tenancy, entry: new, .. } => entry(tenancy, new.kind(), new.name()),
        Command::ConfigDelete { tenancy, kind, name, .. } => entry(tenancy, kind, name),
        Command::ServiceExportPut { export, .. } => exports(&export.partition),
        Command::ServiceExportDelete { tenancy, .. } => exports(&tenancy.partition),
        Command::PeeringTermsPut { terms, .. } => {
            Object::Terms { partition: terms.partition.clone(), name: terms.name.clone() }
        }
        Command::PeerGroupPut { partition, name, .. } => {
            Object::Peering { partition: partition.clone(), name: name.clone() }
        }
        _ => return Err(RpcError::InvalidRequest(format!("{} has no preview", command.name()))),
    })
}

/// Returns the error for which a negative reply to `command` stands, if any.
fn failure_of(command: &Command) -> Option<RpcError> {
    match command {
        Command::PeerGroupPut { name, .. } => {
            Some(RpcError::InvalidRequest(format!("there is no peering {name:?}, or it has ended")))
        }
        Command::ConfigPut { cas, .. }
        | Command::ConfigDelete { cas, .. }
        | Command::ServiceExportPut { cas, .. }
        | Command::ServiceExportDelete { cas, .. }
        | Command::PeeringTermsPut { cas, .. } => cas.map(|index| {
            RpcError::Conflict(format!("the modify index is not {index}; read the object again"))
        }),
        _ => None,
    }
}
