//! Peerings and their secrets: which change is legal in which state.

use model::{
    Indexed, PeeringState, Scope, Secret, Str,
    peering::{Peering, PeeringSecrets, RemoteInfo, StoredPeering, TrustBundle},
};

use super::Transaction;
use crate::{
    Key, Refusal, Reply, Store,
    apply_version::FAREWELLS,
    keys::{peering_key, scope_prefix},
};

/// Number of nodes that one cleanup command removes.
const CLEANUP_NODES: usize = 128;

impl Transaction<'_> {
    pub(super) fn peering_by_id(&self, id: &Str) -> Result<StoredPeering, Refusal> {
        self.store
            .peerings_by_id
            .get(&Key::of(&[id]))
            .and_then(|key| self.store.peerings.get(key))
            .map(|row| StoredPeering::clone(row))
            .ok_or_else(|| Refusal::UnknownPeering(id.clone()))
    }

    fn secrets(&self, id: &str) -> PeeringSecrets {
        let stored = self.store.secrets.get(&Key::of(&[id]));
        stored.map(|secrets| PeeringSecrets::clone(secrets)).unwrap_or_default()
    }

    /// Writes a peering. It counts as changed though its row says the same: it may have another
    /// secret.
    pub(super) fn put_peering(&mut self, mut row: StoredPeering) {
        let key = peering_key(&row.peering.partition, &row.peering.name);
        let index = self.index();
        let created = self.store.peerings.get(&key).map_or(index, |stored| stored.indexes().0);
        row.set_indexes(created, index);
        let id = Key::of(&[&row.peering.id]);
        if self.store.peerings_by_id.get(&id).is_none() {
            self.put(|store| &mut store.peerings_by_id, id, key.clone());
        }
        self.put(|store| &mut store.peerings, key, row);
    }

    pub(super) fn peering_generate(
        &mut self,
        row: &StoredPeering,
        establishment: &Secret<String>,
    ) -> Result<Reply, Refusal> {
        self.require_partition(&row.peering.partition)?;
        self.store.may_generate(&row.peering.partition, &row.peering.name)?;
        let key = peering_key(&row.peering.partition, &row.peering.name);
        let id = match self.store.peerings.get(&key).cloned() {
            Some(stored) if stored.peering.state.is_live() => stored.peering.id.clone(),
            ended => {
                self.forget_ended(ended.as_deref());
                self.put_peering(row.clone());
                row.peering.id.clone()
            }
        };
        let mut secrets = self.secrets(&id);
        secrets.establishment = Some(establishment.clone());
        self.put(|store| &mut store.secrets, Key::of(&[&id]), secrets);
        Ok(Reply::Done)
    }

    pub(super) fn peering_exchange(
        &mut self,
        id: &Str,
        establishment: &Secret<String>,
        pending: &Secret<String>,
    ) -> Result<Reply, Refusal> {
        let mut secrets = self.secrets(id);
        let known =
            secrets.establishment.take().is_some_and(|stored| stored.matches(establishment));
        if !known || establishment.expose().is_empty() {
            return Err(Refusal::EstablishmentSecret);
        }
        secrets.pending = Some(pending.clone());
        self.put(|store| &mut store.secrets, Key::of(&[id]), secrets);
        Ok(Reply::Done)
    }

    pub(super) fn peering_promote(
        &mut self,
        id: &Str,
        pending: &Secret<String>,
        remote: &RemoteInfo,
    ) -> Result<Reply, Refusal> {
        let mut row = self.peering_by_id(id)?;
        if !row.peering.state.is_live() {
            return Err(Refusal::MarkedForDeletion);
        }
        let mut secrets = self.secrets(id);
        if !secrets.pending.take().is_some_and(|stored| stored.matches(pending)) {
            return Err(Refusal::StreamSecret);
        }
        secrets.active = Some(pending.clone());
        self.put(|store| &mut store.secrets, Key::of(&[id]), secrets);
        row.peering.remote = remote.clone();
        self.put_peering(row);
        Ok(Reply::Done)
    }

    pub(super) fn peering_establish(
        &mut self,
        row: &StoredPeering,
        active: &Secret<String>,
    ) -> Result<Reply, Refusal> {
        self.require_partition(&row.peering.partition)?;
        self.store.may_establish(&row.peering.partition, &row.peering.name)?;
        let mut next = row.clone();
        next.peering.state = PeeringState::Establishing;
        let key = peering_key(&row.peering.partition, &row.peering.name);
        let stored = self.store.peerings.get(&key).cloned();
        if stored.as_ref().is_some_and(|stored| !stored.is_dialer()) {
            self.forget_ended(stored.as_deref());
        } else if let Some(stored) = stored {
            next.peering.id = stored.peering.id.clone();
            if stored.peering.peer_id != next.peering.peer_id {
                // A stream to the previous cluster may import nothing any more.
                let import = Key::of(&[&next.peering.id]);
                self.remove(|store| &mut store.imports, &import);
            }
            if next.peering.meta.is_empty() {
                next.peering.meta = stored.peering.meta.clone();
            }
        }
        let id = next.peering.id.clone();
        self.put_peering(next);
        let secrets = PeeringSecrets { active: Some(active.clone()), ..PeeringSecrets::default() };
        self.put(|store| &mut store.secrets, Key::of(&[&id]), secrets);
        self.forget_farewells_to(&row.peering.peer_id);
        Ok(Reply::Done)
    }

    /// Makes room for another peering under the name of one that the peer has ended.
    fn forget_ended(&mut self, row: Option<&StoredPeering>) {
        let Some(row) = row else { return };
        self.leave_farewell(row);
        self.forget_stream(&row.peering.id);
        self.unbook_imports(&row.peering.id);
        let key = peering_key(&row.peering.partition, &row.peering.name);
        self.remove(|store| &mut store.trust_bundles, &key);
        self.remove(|store| &mut store.peerings, &key);
        self.remove(|store| &mut store.peerings_by_id, &Key::of(&[&row.peering.id]));
    }

    /// Marks the row as being deleted. Its name, addresses and `Remote` stay, for the operator who
    /// reads it until the data is gone.
    pub(super) fn peering_delete(&mut self, partition: &str, name: &str) -> Reply {
        let key = peering_key(partition, name);
        let Some(stored) = self.store.peerings.get(&key).cloned() else {
            return Reply::Bool(false);
        };
        if stored.peering.state == PeeringState::Deleting {
            return Reply::Bool(true);
        }
        self.leave_farewell(&stored);
        let row = StoredPeering {
            peering: Peering {
                state: PeeringState::Deleting,
                deleted_at: Some(self.now()),
                meta: Default::default(),
                peer_ca_pems: Vec::new(),
                peer_server_name: "".into(),
                peer_id: "".into(),
                ..stored.peering.clone()
            },
            manual_addresses: stored.manual_addresses.clone(),
            live: None,
        };
        self.forget_stream(&row.peering.id);
        self.put_peering(row);
        Reply::Bool(true)
    }

    /// The peer deleted its side. A deletion of ours goes on: if the row became `TERMINATED`
    /// instead, it would have to be deleted again. Of a peering that is gone from here, it says
    /// that the peer knows.
    pub(super) fn peering_terminate(&mut self, id: &Str, epoch: Option<u64>) -> Reply {
        if epoch.is_none() && self.forget_farewell(id) {
            return Reply::Bool(true);
        }
        let Ok(mut row) = self.peering_by_id(id) else { return Reply::Bool(false) };
        let current = self.store.imports.get(&Key::of(&[id])).map(|import| import.epoch);
        if !row.peering.state.is_live() || (epoch.is_some() && epoch != current) {
            return Reply::Bool(false);
        }
        self.forget_stream(id);
        row.peering.state = PeeringState::Terminated;
        self.put_peering(row);
        Reply::Bool(true)
    }

    /// No stream may open, and no import of a running one is accepted any more.
    fn forget_stream(&mut self, id: &Str) {
        self.remove(|store| &mut store.secrets, &Key::of(&[id]));
        self.remove(|store| &mut store.imports, &Key::of(&[id]));
    }

    pub(super) fn peering_cleanup(&mut self, id: &Str) -> Reply {
        let Ok(row) = self.peering_by_id(id) else { return Reply::Bool(false) };
        let peering = &row.peering;
        if peering.state.is_live() {
            return Reply::Bool(false);
        }
        // The bytes are forgotten first: a dialer may join again before the last step, and must
        // count only what its new stream brings.
        self.unbook_imports(id);
        let scope = Scope::peer(&peering.partition, &peering.name);
        let prefix = scope_prefix(&scope);
        let nodes: Vec<String> = self
            .store
            .nodes
            .range(&prefix)
            .take(CLEANUP_NODES)
            .map(|(_, row)| row.value.node.to_string())
            .collect();
        for node in &nodes {
            self.remove_node(&scope, node);
        }
        if nodes.len() == CLEANUP_NODES {
            return Reply::Bool(true);
        }
        let key = peering_key(&peering.partition, &peering.name);
        self.remove(|store| &mut store.trust_bundles, &key);
        if peering.state == PeeringState::Deleting {
            self.remove(|store| &mut store.peerings, &key);
            self.remove(|store| &mut store.peerings_by_id, &Key::of(&[id]));
        } else if self.store.keeps_roots_of_ended(&row) {
            let mut row = row;
            row.peering.peer_ca_pems.clear();
            self.put_peering(row);
        }
        Reply::Bool(false)
    }

    pub(super) fn trust_bundle_put(
        &mut self,
        id: &Str,
        epoch: u64,
        bundle: &TrustBundle,
    ) -> Result<Reply, Refusal> {
        let mut row = self.importing(id, epoch)?;
        let key = peering_key(&row.peering.partition, &row.peering.name);
        let mut next = bundle.clone();
        next.peer_name = row.peering.name.clone();
        next.partition = row.peering.partition.clone();
        self.put_row(|store| &mut store.trust_bundles, key, next);
        // Both roles keep the roots in the row: a dialer checks the acceptor against them, so it
        // must know rotated ones.
        let pems: Vec<String> =
            bundle.root_pems.iter().map(|pem| format!("{}\n", pem.trim_end())).collect();
        if row.peering.peer_ca_pems != pems {
            row.peering.peer_ca_pems = pems;
            self.put_peering(row);
        }
        Ok(Reply::Done)
    }

    pub(super) fn peering_addresses(
        &mut self,
        id: &Str,
        epoch: u64,
        addresses: &[Str],
    ) -> Result<Reply, Refusal> {
        let mut row = self.importing(id, epoch)?;
        if !row.is_dialer() {
            return Err(Refusal::IsAcceptor(row.peering.name));
        }
        if addresses.is_empty() || row.peering.peer_server_addresses == addresses {
            return Ok(Reply::Done);
        }
        row.peering.peer_server_addresses = addresses.to_vec();
        self.put_peering(row);
        Ok(Reply::Done)
    }
}

impl Store {
    /// Whether a token can be made for a peering of this name.
    ///
    /// # Errors
    /// What is in the way.
    pub fn may_generate(&self, partition: &str, name: &str) -> Result<(), Refusal> {
        let Some(stored) = self.peerings.get(&peering_key(partition, name)) else { return Ok(()) };
        match stored.peering.state {
            PeeringState::Deleting => Err(Refusal::MarkedForDeletion),
            PeeringState::Terminated if self.apply_version >= FAREWELLS => Ok(()),
            PeeringState::Terminated => Err(Refusal::Terminated(stored.peering.name.clone())),
            _ if stored.is_dialer() => Err(Refusal::IsDialer(stored.peering.name.clone())),
            _ => Ok(()),
        }
    }

    /// Whether another cluster's token can be used for a peering of this name.
    ///
    /// # Errors
    /// What is in the way.
    pub fn may_establish(&self, partition: &str, name: &str) -> Result<(), Refusal> {
        let Some(stored) = self.peerings.get(&peering_key(partition, name)) else { return Ok(()) };
        match stored.peering.state {
            PeeringState::Deleting => Err(Refusal::MarkedForDeletion),
            PeeringState::Terminated if self.apply_version >= FAREWELLS => Ok(()),
            _ if stored.is_dialer() => Ok(()),
            _ => Err(Refusal::IsAcceptor(stored.peering.name.clone())),
        }
    }

    /// Whether the certificates of a peer are still there though it ended the peering.
    fn keeps_roots_of_ended(&self, row: &StoredPeering) -> bool {
        self.apply_version >= FAREWELLS && !row.peering.peer_ca_pems.is_empty()
    }

    /// Whether anything ever came from this peer: then it is missed while there is no stream, also
    /// by a server that has just started.
    pub fn had_stream(&self, peering: &Peering) -> bool {
        let key = peering_key(&peering.partition, &peering.name);
        // The roots that a dialer has may be those of a cluster that it dialed before. An
        // acceptor's are enough: an official archive has no other trace of a stream.
        let accepts = peering.state == PeeringState::Pending;
        (accepts || self.imports.get(&Key::of(&[&peering.id])).is_some())
            && self.trust_bundles.get(&key).is_some()
    }

    /// Whether a [`crate::Command::PeeringCleanup`] of this peering has anything to do.
    pub fn needs_cleanup(&self, row: &StoredPeering) -> bool {
        let peering = &row.peering;
        let nodes = scope_prefix(&Scope::peer(&peering.partition, &peering.name));
        match peering.state {
            PeeringState::Deleting => true,
            PeeringState::Terminated => {
                self.keeps_roots_of_ended(row)
                    || self.nodes.range(&nodes).next().is_some()
                    || self
                        .trust_bundles
                        .get(&peering_key(&peering.partition, &peering.name))
                        .is_some()
            }
            _ => false,
        }
    }
}
