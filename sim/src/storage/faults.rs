//! The faults of a storage seed.

use super::cluster::{ACCOUNT, Cluster, SERVERS};
use crate::{
    files::Image,
    history::{Outcome, Violation},
    plan::{AgentId, millis, one_in, pick},
    process,
};

const YEAR_SECONDS: i64 = 365 * 24 * 3_600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A bit flips in a file of a running server.
    BadBit,
    /// A value changes in a server's memory.
    DivergedState,
    WrongClock,
    BadBitAtStart,
    WipedDisk,
    OldImage,
    /// The first server returns with its files from before the others joined.
    SoleVoterImage,
}

const KINDS: [Kind; 7] = [
    Kind::BadBit,
    Kind::DivergedState,
    Kind::WrongClock,
    Kind::BadBitAtStart,
    Kind::WipedDisk,
    Kind::OldImage,
    Kind::SoleVoterImage,
];

impl Kind {
    /// Returns `true` if the server loses its memory together with some of its files.
    pub(super) const fn loses_data(self) -> bool {
        !matches!(self, Self::BadBit | Self::DivergedState | Self::WrongClock)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    pub(super) target: AgentId,
}

/// Any 70 consecutive seeds have each ordered pair of faults once, and each single one three times.
pub(super) fn of_seed(seed: u64) -> Vec<Kind> {
    let second = KINDS.get((seed / 7 % 10) as usize).copied();
    [KINDS[(seed % 7) as usize]].into_iter().chain(second).collect()
}

/// The first fault prefers the leader.
pub(super) fn choose_targets(cluster: &Cluster, kinds: &[Kind]) -> Vec<Fault> {
    let mut preferred = cluster.world.leader(1).filter(|_| !one_in(3));
    let faults = kinds.iter().map(|&kind| {
        let any = preferred.take().unwrap_or_else(|| pick(&SERVERS));
        Fault { kind, target: if kind == Kind::SoleVoterImage { SERVERS[0] } else { any } }
    });
    faults.collect()
}

/// Returns a server that may be cut off during the faults.
pub(super) fn choose_cut_off(faults: &[Fault]) -> Option<AgentId> {
    match faults {
        // The others remain a majority.
        [only] => Some(only.target),
        // It would copy the differing leader before any comparison, which makes a third fault.
        _ if faults.iter().any(|fault| fault.kind == Kind::DivergedState) => None,
        _ => Some(pick(&SERVERS)),
    }
}

pub(super) fn inject(cluster: &mut Cluster, fault: Fault, all: &[Fault]) -> Result<(), Violation> {
    let Fault { kind, target } = fault;
    tracing::warn!("fault: {kind:?} at {target}");
    cluster.world.history.note(&format!("faults: {kind:?}"), target);
    let directory = cluster.directories[&target].clone();
    if kind.loses_data() {
        cluster.world.agent_mut(target).kill();
        // Restoring a disk takes longer than an election. A server that voted in it without the
        // entries that it has lost could elect a leader without them.
        let is_image = matches!(kind, Kind::OldImage | Kind::SoleVoterImage);
        cluster.write_for(if is_image { millis(2_500..4_000) } else { millis(100..2_000) })?;
    }
    match kind {
        Kind::BadBit | Kind::BadBitAtStart => {
            let flipped = directory.flip_bit();
            tracing::warn!("fault: a bit flips at {flipped:?}");
        }
        Kind::DivergedState => {
            let command = ACCOUNT.put(target.number.into(), None, 0);
            cluster.world.agents[&target].with(|started| {
                Some(tokio::spawn(started.server.as_ref()?.comparisons().plant_difference(command)))
            });
        }
        Kind::WrongClock => process::set_clock_error(target.ip(), pick(&[1, 1, -1]) * YEAR_SECONDS),
        Kind::WipedDisk => directory.restore(&Image::new()),
        Kind::OldImage => directory.restore(&cluster.images[&target]),
        Kind::SoleVoterImage => directory.restore(&cluster.first_image),
    }
    if all.len() > 1 && all.iter().any(|fault| fault.kind.loses_data()) {
        exempt_destroyed_writes(cluster, all);
    }
    if kind.loses_data() { cluster.world.agent_mut(target).start() } else { Ok(()) }
}

/// Exempts the writes that no server without a fault has, because two faults can destroy them.
fn exempt_destroyed_writes(cluster: &Cluster, faults: &[Fault]) {
    let intact = SERVERS.into_iter().filter(|id| faults.iter().all(|fault| fault.target != *id));
    let stores: Vec<_> = intact.filter_map(|id| cluster.world.agents[&id].store()).collect();
    for write in &mut cluster.world.history.events().writes {
        let is_held = stores.iter().any(|store| write.register.stored(store).value != 0);
        if matches!(write.outcome, Outcome::Applied(_)) && !is_held {
            write.outcome = Outcome::Unknown;
        }
    }
}
