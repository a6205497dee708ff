//! Tests the steps of a rotation, and simulates rotations with partitions and restarts.

use proptest::prelude::*;

use super::*;

const AGENTS: usize = 5;
const TICK: Duration = Duration::from_secs(1);

fn key(number: u64) -> GossipKey {
    GossipKey::from_bytes([number.to_be_bytes(); 2].concat()).unwrap()
}

fn managed() -> StoredKeyring {
    StoredKeyring::default().with_keys(Keyring::new([key(0)]))
}

fn remove(keyring: &StoredKeyring, name: &str, is_voluntary: bool) -> StoredKeyring {
    keyring.without_host(&DEFAULT.into(), &name.into(), "id", is_voluntary)
}

fn at(seconds: u64) -> Observation<'static> {
    let now = Timestamp::from_millis(seconds * 1_000);
    Observation { now, is_confirmed: true, waited: Duration::ZERO, servers: &[], is_exposed: false }
}

fn step(keyring: &StoredKeyring, seen: Observation<'_>) -> Option<StoredKeyring> {
    keyring.step(seen, || key(keyring.revision))
}

fn rotate(keyring: &StoredKeyring, seconds: u64) -> StoredKeyring {
    (0..3).fold(keyring.clone(), |keyring, _| step(&keyring, at(seconds)).unwrap())
}

fn state(keyring: &StoredKeyring, name: &str) -> RotationState {
    keyring.state_of(&name.into(), &[])
}

#[test]
fn confined_removals_share_one_rotation_an_hour_and_displace_no_member() {
    let mut keyring = rotate(&remove(&managed(), "a", false), 0);
    for number in 0..=MAX_REMOVED_MEMBERS {
        let name = NodeName::from(format!("t{number}").as_str());
        keyring = keyring.without_confined_host(&"team".into(), &name, "id");
        assert_eq!(keyring.state_of(&name, &[]), RotationState::Scheduled);
    }
    assert!(keyring.lists(DEFAULT, "a", "id"));
    assert_eq!(step(&keyring, at(3_599)), None);
    assert_eq!(state(&rotate(&keyring, 3_600), "t99"), RotationState::Retired);
}

#[test]
fn removal_during_a_rotation_gets_the_next_one() {
    assert_eq!(step(&managed(), at(0)), None);
    let installed = step(&remove(&managed(), "a", false), at(0)).unwrap();
    assert_eq!(installed.keys.keys(), [key(0), key(2)]);
    let unconfirmed = Observation { is_confirmed: false, ..at(0) };
    assert_eq!(step(&installed, unconfirmed), None);
    let used = step(&installed, Observation { waited: STEP_TIMEOUT, ..unconfirmed }).unwrap();
    assert_eq!(used.keys.keys(), [key(2), key(0)]);
    let retired = step(&remove(&remove(&used, "b", false), "c", false), at(0)).unwrap();
    assert_eq!(retired.keys.keys(), [key(2)]);
    assert_eq!(state(&retired, "A"), RotationState::Retired);
    assert_eq!(state(&retired, "b"), RotationState::Rotating);
    let again = rotate(&retired, 0);
    assert_eq!(["b", "c"].map(|name| state(&again, name)), [RotationState::Retired; 2]);
    assert_eq!(step(&again, at(0)), None);
}

#[test]
fn no_key_is_generated_while_a_removed_server_is_in_raft() {
    let keyring = remove(&managed(), "S3", false);
    let servers = ["s1".into(), "s3".into()];
    assert_eq!(step(&keyring, Observation { servers: &servers, ..at(0) }), None);
    assert_eq!(keyring.state_of(&"s3".into(), &servers), RotationState::WaitingForRaft);
    assert!(step(&keyring, Observation { servers: &servers[..1], ..at(0) }).is_some());
}

#[test]
fn voluntary_leaves_share_one_rotation_an_hour_unless_a_removal_follows() {
    let left = remove(&rotate(&remove(&managed(), "a", true), 0), "b", true);
    assert_eq!((step(&left, at(3_599)), state(&left, "b")), (None, RotationState::Scheduled));
    assert!(step(&left, at(3_600)).is_some());
    let removed = remove(&remove(&left, "b", false), "c", true);
    assert_eq!(state(&rotate(&removed, 1), "c"), RotationState::Retired);
}

#[test]
fn repeated_removal_needs_a_rotation_only_if_the_host_may_have_the_key() {
    let needs_rotation = |keyring: &StoredKeyring| keyring.needs_rotation_for(&"a".into());
    assert!(needs_rotation(&remove(&managed(), "a", true)));
    let removed = remove(&managed(), "a", false);
    let forgotten = rotate(&removed, 0).readmit(at(300).now, |_| false).unwrap();
    assert!(!needs_rotation(&remove(&forgotten, "b", true)));
    let installed = step(&removed, Observation { is_exposed: true, ..at(0) }).unwrap();
    let exposed = step(&step(&installed, at(0)).unwrap(), at(0)).unwrap();
    assert!(needs_rotation(&exposed));
    assert!(!needs_rotation(&rotate(&remove(&exposed, "a", false), 0)));
}

#[test]
fn member_that_needs_queries_gets_longer_to_install_the_key() {
    let seen = Observation { is_confirmed: false, is_exposed: true, waited: STEP_TIMEOUT, ..at(0) };
    let installed = step(&remove(&managed(), "a", false), seen).unwrap();
    assert_eq!(step(&installed, seen), None);
    assert!(!installed.needs_rotation_for(&"a".into()), "its rotation is under way");
    let used = step(&installed, Observation { waited: QUERIED_INSTALL_TIMEOUT, ..seen }).unwrap();
    assert_eq!(state(&step(&used, seen).unwrap(), "a"), RotationState::Retired);
}

#[test]
fn exclusions_are_bounded_and_end() {
    let removed = remove(&managed(), "a", false);
    assert_eq!(removed.readmit(at(9_999).now, |_| false), None, "it still has the key");
    assert!(removed.readmit(at(0).now, |_| true).unwrap().removed.is_empty());
    let repeated = removed.without_host(&DEFAULT.into(), &"a".into(), "", false);
    assert_eq!(repeated.removed, removed.removed);
    let retired = rotate(&removed, 0);
    assert_eq!(retired.readmit(at(299).now, |_| false), None);
    assert!(retired.readmit(at(300).now, |_| false).unwrap().is_idle());
    let many = (0..300).fold(managed(), |keyring, n| remove(&keyring, &n.to_string(), false));
    assert_eq!(many.removed.len(), MAX_REMOVED_MEMBERS);
    assert_eq!(state(&many, "0"), RotationState::Rotating);
}

#[test]
fn rotation_stays_due_while_the_keys_are_not_managed() {
    let installed = step(&remove(&managed(), "a", false), at(0)).unwrap();
    let released = installed.with_keys(Keyring::default());
    assert_eq!((step(&released, at(0)), state(&released, "a")), (None, RotationState::Unmanaged));
    let rotated = rotate(&released.with_keys(installed.keys.clone()), 0);
    assert_eq!(state(&rotated, "a"), RotationState::Retired);
    assert!(rotated.keys.keys().iter().all(|it| !installed.keys.keys().contains(it)));
}

#[derive(Clone, Debug)]
enum Event {
    /// One second passes, in which these agents fetch the keys unless they are cut off.
    Tick([bool; AGENTS]),
    Remove(usize),
    Partition(usize),
    Heal(usize),
    /// Every agent restarts from its files, and a new leader knows no confirmations.
    RestartAll,
}

#[derive(Clone, Default)]
struct Agent {
    keys: Keyring,
    confirmed: u64,
    is_cut_off: bool,
    is_removed: bool,
}

struct Simulation {
    stored: StoredKeyring,
    agents: Vec<Agent>,
    seconds: u64,
    waited: Duration,
    /// Set once a step was taken without every confirmation.
    has_timed_out: bool,
}

impl Simulation {
    fn apply(&mut self, event: &Event) {
        match *event {
            Event::Tick(fetches) => self.tick(fetches),
            Event::Remove(agent) => {
                // The host takes with it every key that the cluster has.
                self.agents[agent].keys = self.stored.keys.clone();
                self.agents[agent].is_removed = true;
                self.stored = remove(&self.stored, &agent.to_string(), false);
            }
            Event::Partition(agent) => self.agents[agent].is_cut_off = true,
            Event::Heal(agent) => self.agents[agent].is_cut_off = false,
            Event::RestartAll => {
                self.waited = Duration::ZERO;
                self.agents.iter_mut().for_each(|it| it.confirmed = 0);
            }
        }
    }

    fn tick(&mut self, fetches: [bool; AGENTS]) {
        self.seconds += 1;
        self.waited += TICK;
        for (agent, fetches) in self.agents.iter_mut().zip(fetches) {
            if fetches && !agent.is_cut_off && !agent.is_removed {
                agent.keys = self.stored.keys.clone();
                agent.confirmed = self.stored.revision;
            }
        }
        let is_confirmed = self.members().all(|it| it.confirmed >= self.stored.keys_revision);
        let seen = Observation { is_confirmed, waited: self.waited, ..at(self.seconds) };
        if let Some(next) = step(&self.stored, seen) {
            self.has_timed_out |= !is_confirmed;
            self.stored = next;
            self.waited = Duration::ZERO;
        }
    }

    fn members(&self) -> impl Iterator<Item = &Agent> {
        self.agents.iter().filter(|it| !it.is_removed)
    }

    fn members_read_each_other(&self) -> bool {
        self.members().all(|a| self.members().all(|b| b.keys.keys().contains(&a.keys.keys()[0])))
    }

    /// Returns the state of each removed host, and `true` if it has one of the cluster's keys.
    fn removed_hosts(&self) -> Vec<(RotationState, bool)> {
        let removed = self.agents.iter().enumerate().filter(|(_, it)| it.is_removed);
        let describe = |(name, agent): (usize, &Agent)| {
            let has_key = agent.keys.keys().iter().any(|it| self.stored.keys.keys().contains(it));
            (state(&self.stored, &name.to_string()), has_key)
        };
        removed.map(describe).collect()
    }
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        12 => any::<[bool; AGENTS]>().prop_map(Event::Tick),
        2 => (1..AGENTS).prop_map(Event::Remove),
        1 => (0..AGENTS).prop_map(Event::Partition),
        1 => (0..AGENTS).prop_map(Event::Heal),
        1 => Just(Event::RestartAll),
    ]
}

proptest! {
    #[test]
    fn removed_hosts_lose_the_key_despite_partitions_and_restarts(
        events in prop::collection::vec(event(), 0..80),
    ) {
        let stored = managed();
        let agent = Agent { keys: stored.keys.clone(), ..Agent::default() };
        let agents = vec![agent; AGENTS];
        let mut run =
            Simulation { stored, agents, seconds: 0, waited: Duration::ZERO, has_timed_out: false };
        for event in &events {
            run.apply(event);
            prop_assert!(run.has_timed_out || run.members_read_each_other());
            prop_assert!(!run.removed_hosts().contains(&(RotationState::Retired, true)));
        }

        // An unfinished rotation and the next one end in time, even if no agent confirms a step.
        for _ in 0..4 * STEP_TIMEOUT.as_secs() + 1 {
            run.tick([false; AGENTS]);
        }
        prop_assert!(run.removed_hosts().iter().all(|it| *it == (RotationState::Retired, false)));
        run.agents.iter_mut().for_each(|it| it.is_cut_off = false);
        run.tick([true; AGENTS]);
        prop_assert!(run.members_read_each_other());
    }
}
