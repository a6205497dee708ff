//! Simulated operator who repairs the peering whenever it is missing or broken.

use std::sync::Arc;

use model::peering::StoredPeering;
use model::{PeeringState, Secret, Str};
use serde_json::json;
use state::{Command, Reply};

use crate::side::read;
use crate::world::World;

/// Interval between the operator's checks, in milliseconds.
const EVERY_MS: u64 = 900;

pub(crate) struct Operator {
    /// Index of the side that should be the dialer.
    pub(crate) dialer: usize,
    pub(crate) next_look: u64,
    /// Counter for generating unique peering IDs and secrets.
    drawn: u64,
}

impl Operator {
    pub(crate) const fn new(dialer: usize) -> Self {
        Self { dialer, next_look: 0, drawn: 0 }
    }

    fn draw(&mut self) -> u64 {
        self.drawn += 1;
        self.drawn
    }

    /// Returns `true` if both sides have matching peerings and secrets, so that a stream can be
    /// opened.
    pub(crate) fn is_content(&self, world: &World) -> bool {
        let (Some(dialer), Some(acceptor)) = (row(world, self.dialer), row(world, 1 - self.dialer))
        else {
            return false;
        };
        let secrets = |side: usize, id: &Str| world.sides[side].store.peering_secrets(id);
        let (Some(ours), Some(theirs)) = (
            secrets(self.dialer, &dialer.peering.id),
            secrets(1 - self.dialer, &acceptor.peering.id),
        ) else {
            return false;
        };
        let opens = [&theirs.active, &theirs.pending].into_iter().flatten();
        let live = |row: &StoredPeering| row.peering.state.is_live();
        live(&dialer)
            && live(&acceptor)
            && dialer.is_dialer()
            && !acceptor.is_dialer()
            && dialer.peering.peer_id == acceptor.peering.id
            && ours.active.as_ref().is_some_and(|ours| opens.into_iter().any(|s| s.matches(ours)))
    }
}

/// Returns the side's single peering.
fn row(world: &World, side: usize) -> Option<Arc<StoredPeering>> {
    world.sides[side].store.all_peerings().into_iter().next()
}

impl World {
    /// Runs the operator's check and repair, if due.
    pub(crate) fn operate(&mut self) -> bool {
        if self.operator.next_look > self.now {
            return false;
        }
        self.operator.next_look = self.now + EVERY_MS;
        if self.sides.iter().any(|side| side.process.is_none()) || self.operator.is_content(self) {
            return true;
        }
        let dialer = self.operator.dialer;
        let (ours, theirs) = (row(self, dialer), row(self, 1 - dialer));
        let state = |row: &Option<Arc<StoredPeering>>| row.as_ref().map(|row| row.peering.state);
        if [state(&ours), state(&theirs)].contains(&Some(PeeringState::Deleting)) {
            return true;
        }
        let wrong_way = |row: &Option<Arc<StoredPeering>>, dials: bool| {
            row.as_ref().is_some_and(|row| row.is_dialer() != dials)
        };
        if wrong_way(&theirs, false) || state(&theirs) == Some(PeeringState::Terminated) {
            self.delete(1 - dialer);
        } else if wrong_way(&ours, true) || (ours.is_some() && self.chance.one_in(4)) {
            self.delete(dialer);
        } else {
            self.peer();
        }
        true
    }

    pub(crate) fn delete(&mut self, side: usize) {
        self.note(|_| format!("side {side}: operator deletes the peering"));
        let (now, (name, partition)) = (self.now, self.names(side));
        self.sides[side].apply(Command::PeeringDelete { partition, name }, now);
        self.last_activity = now;
    }

    /// Generates a token and, if the network allows, establishes the peering with it.
    pub(crate) fn peer(&mut self) {
        let (now, dialer) = (self.now, self.operator.dialer);
        let acceptor = 1 - dialer;
        let drawn = self.operator.draw();
        let secret = |what: &str| Secret::new(format!("{what} {drawn}"));
        let peering = self.new_row(acceptor, drawn, json!({}));
        let establishment = secret("establishment");
        let command = Command::PeeringGenerate { peering, establishment: establishment.clone() };
        self.last_activity = now;
        if let Reply::Refused(_) = self.sides[acceptor].apply(command, now) {
            return;
        }
        let reachable =
            self.net.cut == [false; 2] && self.sides.iter().all(|side| side.process.is_some());
        // Sometimes the token is never used.
        if !reachable || self.chance.one_in(10) {
            return;
        }
        let Some(id) = row(self, acceptor).map(|row| row.peering.id.clone()) else { return };
        let pending = secret("stream");
        let command =
            Command::PeeringExchange { id: id.clone(), establishment, pending: pending.clone() };
        if let Reply::Refused(_) = self.sides[acceptor].apply(command, now) {
            return;
        }
        // Sometimes the response to the secret exchange is lost.
        if self.chance.one_in(10) {
            return;
        }
        self.note(|_| format!("side {dialer}: operator establishes with a new token"));
        let fields = json!({"PeerID": &*id, "PeerServerAddresses": ["192.0.2.7:8503"]});
        let peering = self.new_row(dialer, drawn + 1_000_000, fields);
        self.sides[dialer].apply(Command::PeeringEstablish { peering, active: pending }, now);
    }

    fn new_row(&self, side: usize, number: u64, fields: serde_json::Value) -> StoredPeering {
        let (name, partition) = self.names(side);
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
        match read(command) {
            Command::PeeringEstablish { peering, .. } => peering,
            other => panic!("not a row: {other:?}"),
        }
    }
}
