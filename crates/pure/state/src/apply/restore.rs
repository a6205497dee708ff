//! Restoring an archive: its parts come through the log one by one, and the last command puts what
//! they make in the place of everything, on every server alike.

use model::{
    Scope, Secret, Str, Tenancy,
    catalog::{CONSUL, Registration, SERF_HEALTH},
    tenancy::DEFAULT,
};
use serde_bytes::ByteBuf;

use super::Transaction;
use crate::{
    Key, Refusal, Reply, Store, TableId,
    keys::{node_key, sessions_of_node},
    restored::unpack_from_log,
    table::Table,
};

/// The highest index that an archive may have. JSON cannot tell larger numbers apart, and no
/// cluster gets there.
const HIGHEST: u64 = 1 << 53;

impl Transaction<'_> {
    pub(super) fn restore_part(
        &mut self,
        restore: &Str,
        number: u32,
        bytes: &Secret<ByteBuf>,
    ) -> Reply {
        if number == 0 {
            self.forget_parts();
        }
        let (index, key) = (self.index(), Key::of(&[restore, &format!("{number:08}")]));
        self.store.restores.put(index, key, bytes.clone());
        Reply::Done
    }

    pub(super) fn restore(
        &mut self,
        restore: &Str,
        parts: u32,
        node_grace: u64,
    ) -> Result<Reply, Refusal> {
        if parts == 0 {
            self.forget_parts();
            return Ok(Reply::Done);
        }
        let of_restore = Key::of(&[restore]);
        let here: Vec<&[u8]> = self
            .store
            .restores
            .range(&of_restore)
            .map(|(_, row)| row.value.expose().as_slice())
            .collect();
        if here.len() != parts as usize {
            return Err(Refusal::Restore("another restore has begun meanwhile".into()));
        }
        let restored = unpack_from_log(&here);
        self.replace_with(restored.map_err(|error| Refusal::Restore(error.to_string()))?)?;
        self.await_agents(node_grace);
        Ok(Reply::Index(self.index()))
    }

    /// Nothing reads the parts but [`Self::restore`], so nobody is told.
    fn forget_parts(&mut self) {
        self.store.restores = Table::new(TableId::Restores);
    }

    /// Takes over all rows. The clock, the replies, and what the servers have agreed on stay. The
    /// index rises above all that either cluster has answered, so that everybody who waits is
    /// woken, wherever he began.
    fn replace_with(&mut self, restored: Store) -> Result<(), Refusal> {
        if restored.index >= HIGHEST {
            return Err(Refusal::Restore(format!("its index {} cannot be", restored.index)));
        }
        let Store { index, shift, now, apply_version, ref replies, ref autopilot, .. } =
            *self.store;
        let autopilot = autopilot.get(&Key::of(&[])).cloned();
        let next = index.max(restored.index + 1);
        *self.store = Store {
            index: next,
            base: next,
            shift: shift + (next - index),
            now,
            apply_version,
            replies: replies.clone(),
            ..restored
        };
        self.forget_parts();
        self.limit_lock_delays();
        if let Some(kept) = autopilot {
            // An archive that has settings of its own wins.
            self.autopilot_put(&kept, Some(0));
        }
        self.settle_gateways();
        self.draw_all_virtual_addresses();
        Ok(())
    }
}

impl Store {
    /// Whether parts of an archive are here, though it may be that nobody sends the rest.
    pub fn is_being_restored(&self) -> bool {
        !self.restores.rows.is_empty()
    }

    /// Removes the CA from a store that is about to be restored, so that the leader creates one.
    pub fn discard_ca(&mut self) {
        self.ca = Table::new(TableId::Ca);
    }

    /// The nodes that are registered as servers, except `own`.
    pub fn servers_other_than(&self, own: &str) -> Vec<String> {
        self.servers().into_iter().filter(|node| !node.eq_ignore_ascii_case(own)).collect()
    }

    /// Puts this server in the place of those of the cluster that the rows come from. Their nodes
    /// go, unless there is something else on them. Returns how many nodes have agents that are not
    /// here: they are kept for a while after the restore.
    pub fn replace_servers(&mut self, mut own: Registration) -> usize {
        self.index = self.index.saturating_add(1);
        let scope = Scope::default();
        let mut transaction = Transaction::new(self);
        for node in transaction.store.servers() {
            transaction.remove_service(&scope, &node, DEFAULT, CONSUL);
            if !transaction.store.is_used(&scope, &node) {
                transaction.remove_node(&scope, &node);
            }
        }
        // Complete already, but for the fields that follow from others.
        drop(own.normalise());
        let name = own.node.node.clone();
        transaction.put_node(&scope, own.node);
        if let Some(service) = own.service {
            transaction.put_service(&scope, &name, service);
        }
        for check in own.checks {
            // Cannot be refused: it belongs to the node.
            let _ = transaction.put_check(&scope, &name, check);
        }
        self.nodes_of_absent_agents().len()
    }

    /// Whether a node has services, sessions, or checks other than that of its agent.
    fn is_used(&self, scope: &Scope, node: &str) -> bool {
        let of_node = node_key(scope, node);
        let sessions = sessions_of_node(&Tenancy::everywhere(&scope.partition), node);
        self.services.range(&of_node).next().is_some()
            || self.sessions_by_node.range(&sessions).next().is_some()
            || self.checks.range(&of_node).any(|(_, row)| &*row.value.check_id != SERF_HEALTH)
    }
}
