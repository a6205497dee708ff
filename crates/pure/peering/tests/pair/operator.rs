//! Simulated operator who repairs the peering whenever it is missing or broken.

use std::sync::Arc;

use model::peering::StoredPeering;
use model::{PeeringState, Secret, Str};
use serde_json::json;
use state::{Command, Reply};

use crate::side::parse_command;
use crate::simulation::Simulation;

/// Interval between the operator's checks, in milliseconds.
const CHECK_INTERVAL_MS: u64 = 900;

pub(crate) struct Operator {
    /// Index of the side that should be the dialer.
    pub(crate) dialer: usize,
    pub(crate) next_check: u64,
    /// Counter for generating unique peering IDs and secrets.
    serial: u64,
}

impl Operator {
    pub(crate) const fn new(dialer: usize) -> Self {
        Self { dialer, next_check: 0, serial: 0 }
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Returns `true` if both sides have matching peerings and secrets, so that a stream can be
    /// opened.
    pub(crate) fn is_peered(&self, sim: &Simulation) -> bool {
        let (Some(dialer), Some(acceptor)) = (row(sim, self.dialer), row(sim, 1 - self.dialer))
        else {
            return false;
        };
        let secrets = |side: usize, id: &Str| sim.sides[side].store.peering_secrets(id);
        let (Some(dialer_entry), Some(acceptor_entry)) = (
            secrets(self.dialer, &dialer.peering.id),
            secrets(1 - self.dialer, &acceptor.peering.id),
        ) else {
            return false;
        };
        let accepted = [&acceptor_entry.active, &acceptor_entry.pending].into_iter().flatten();
        let is_live = |row: &StoredPeering| row.peering.state.is_live();
        is_live(&dialer)
            && is_live(&acceptor)
            && dialer.is_dialer()
            && !acceptor.is_dialer()
            && dialer.peering.peer_id == acceptor.peering.id
            && dialer_entry.active.as_ref().is_some_and(|dialer_entry| {
                accepted.into_iter().any(|secret| secret.constant_time_eq(dialer_entry))
            })
    }
}

/// Returns the only peering stored on `side`, if any.
fn row(sim: &Simulation, side: usize) -> Option<Arc<StoredPeering>> {
    sim.sides[side].store.all_peerings().into_iter().next()
}

impl Simulation {
    /// Lets the simulated operator check the peering and repair it if necessary. Returns `false` if
    /// the next check is not due yet.
    pub(crate) fn run_operator(&mut self) -> bool {
        if self.operator.next_check > self.now {
            return false;
        }
        self.operator.next_check = self.now + CHECK_INTERVAL_MS;
        if self.sides.iter().any(|side| side.process.is_none()) || self.operator.is_peered(self) {
            return true;
        }
        let dialer = self.operator.dialer;
        let (dialer_entry, acceptor_entry) = (row(self, dialer), row(self, 1 - dialer));
        let state = |row: &Option<Arc<StoredPeering>>| row.as_ref().map(|row| row.peering.state);
        if [state(&dialer_entry), state(&acceptor_entry)].contains(&Some(PeeringState::Deleting)) {
            return true;
        }
        let has_wrong_role = |row: &Option<Arc<StoredPeering>>, dials: bool| {
            row.as_ref().is_some_and(|row| row.is_dialer() != dials)
        };
        if has_wrong_role(&acceptor_entry, false)
            || state(&acceptor_entry) == Some(PeeringState::Terminated)
        {
            self.delete_peering(1 - dialer);
        } else if has_wrong_role(&dialer_entry, true)
            || (dialer_entry.is_some() && self.rng.one_in(4))
        {
            self.delete_peering(dialer);
        } else {
            self.establish_peering();
        }
        true
    }

    pub(crate) fn delete_peering(&mut self, side: usize) {
        self.log_trace(|_| format!("side {side}: operator deletes the peering"));
        let (now, (name, partition)) = (self.now, self.peer_name_and_partition(side));
        self.sides[side].apply(Command::PeeringDelete { partition, name: name.into() }, now);
        self.last_activity = now;
    }

    /// Generates a token and, if the network allows, establishes the peering with it.
    pub(crate) fn establish_peering(&mut self) {
        let (now, dialer) = (self.now, self.operator.dialer);
        let acceptor = 1 - dialer;
        let serial = self.operator.next_serial();
        let secret = |kind: &str| Secret::new(format!("{kind} {serial}"));
        let peering = self.new_peering_row(acceptor, serial, json!({}));
        let establishment = secret("establishment");
        let command = Command::PeeringGenerate {
            peering,
            establishment: establishment.clone(),
            expires_at: None,
            group: None,
        };
        self.last_activity = now;
        if let Reply::Rejected(_) = self.sides[acceptor].apply(command, now) {
            return;
        }
        let reachable = self.net.partitioned == [false; 2]
            && self.sides.iter().all(|side| side.process.is_some());
        // Simulate an operator who occasionally leaves the token unused.
        if !reachable || self.rng.one_in(10) {
            return;
        }
        let Some(id) = row(self, acceptor).map(|row| row.peering.id.clone()) else { return };
        let pending = secret("stream");
        let command =
            Command::PeeringExchange { id: id.clone(), establishment, pending: pending.clone() };
        if let Reply::Rejected(_) = self.sides[acceptor].apply(command, now) {
            return;
        }
        // Simulate the occasional loss of the secret exchange response.
        if self.rng.one_in(10) {
            return;
        }
        self.log_trace(|_| format!("side {dialer}: operator establishes with a new token"));
        let fields = json!({"PeerID": &*id, "PeerServerAddresses": ["192.0.2.7:8503"]});
        let peering = self.new_peering_row(dialer, serial + 1_000_000, fields);
        self.sides[dialer]
            .apply(Command::PeeringEstablish { peering, active: pending, group: None }, now);
    }

    fn new_peering_row(
        &self,
        side: usize,
        number: u64,
        fields: serde_json::Value,
    ) -> StoredPeering {
        let (name, partition) = self.peer_name_and_partition(side);
        let mut row = json!({
            "ID": format!("00000000-0000-4000-8000-{number:012}"), "Name": &*name,
            "Partition": &*partition,
        });
        for (key, value) in fields.as_object().into_iter().flatten() {
            row[key] = value.clone();
        }
        let command = json!({"PeeringEstablish": {
            "peering": {"peering": row, "manual_addresses": []}, "active": "",
        }});
        match parse_command(command) {
            Command::PeeringEstablish { peering, .. } => peering,
            other => panic!("expected PeeringEstablish, got {other:?}"),
        }
    }
}
