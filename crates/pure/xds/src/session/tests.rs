//! Tests of the protocol against a model of Envoy, on virtual time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proptest::prelude::*;

use super::{subscription::RETRY_INTERVAL, *};
use crate::{
    proto::Status,
    resource::{
        Resource,
        ResourceType::{Cluster, Endpoints, Extension, Listener, Route, Secret},
    },
};

/// The content that the model rejects.
const BAD: u32 = 13;

/// A session and the Envoy at its other end. Envoy applies nothing of a response with a bad
/// resource, and subscribes to the children of what it applies.
#[derive(Default)]
struct Pair {
    session: Session,
    resources: Resources,
    now: Duration,
    unread: VecDeque<DeltaDiscoveryResponse>,
    envoy: BTreeMap<(ResourceType, String), String>,
    subscribed: BTreeSet<(ResourceType, String)>,
    /// Children that Envoy waits for after a change of their parent.
    warming: BTreeSet<(ResourceType, String)>,
    /// The responses since the last call of `take_log`, as `Cluster +a -b`.
    log: Vec<String>,
}

fn resource(kind: ResourceType, name: &str, content: u32) -> Resource {
    let children = kind.child().map(|_| name.into()).into_iter().collect();
    Resource::new(name.into(), &content, children)
}

fn request(kind: ResourceType) -> DeltaDiscoveryRequest {
    DeltaDiscoveryRequest { type_url: kind.type_url().into(), ..Default::default() }
}

impl Pair {
    /// Connects an Envoy that uses one resource of each type, named `a`.
    fn synced() -> Self {
        let mut pair = Self::default();
        ResourceType::ALL.into_iter().for_each(|kind| pair.set(kind, "a", Some(1)));
        pair.subscribed.extend([(Secret, "a".into()), (Extension, "a".into())]);
        pair.connect();
        pair.answer_all();
        assert_eq!(pair.progress(), Progress::Synced);
        pair.take_log();
        pair
    }

    /// Changes a resource without polling.
    fn set(&mut self, kind: ResourceType, name: &str, content: Option<u32>) {
        match content {
            Some(content) => self.resources.insert(kind, resource(kind, name, content)),
            None => self.resources.remove(kind, name),
        };
        self.session.invalidate(&Changes::from([(kind, name.into())]), &self.resources);
    }

    fn connect(&mut self) {
        self.session = Session::default();
        self.unread.clear();
        for kind in [Cluster, Endpoints, Listener, Route, Secret, Extension] {
            let mut first = request(kind);
            let names = self.subscribed.iter().filter(|(other, _)| *other == kind);
            first.resource_names_subscribe = names.map(|(_, name)| name.clone()).collect();
            let held = self.envoy.iter().filter(|((other, _), _)| *other == kind);
            first.initial_resource_versions =
                held.map(|((_, name), version)| (name.clone(), version.clone())).collect();
            if kind.child().is_some() || !first.resource_names_subscribe.is_empty() {
                self.send(&first);
            }
        }
    }

    fn send(&mut self, request: &DeltaDiscoveryRequest) -> Option<Receipt> {
        let receipt = self.session.receive(request, &self.resources, self.now).unwrap();
        self.poll();
        receipt
    }

    fn poll(&mut self) {
        while let Some(response) = self.session.poll(&self.resources, self.now) {
            let kind = ResourceType::from_type_url(&response.type_url).unwrap();
            let added = response.resources.iter().map(|one| format!(" +{}", one.name));
            let removed = response.removed_resources.iter().map(|name| format!(" -{name}"));
            self.log.push(format!("{kind:?}{}", added.chain(removed).collect::<String>()));
            self.unread.push_back(response);
        }
    }

    /// Advances the clock, and polls only when the session asks for it.
    fn advance(&mut self, duration: Duration) {
        let end = self.now + duration;
        while let Some(at) = self.session.deadline(self.now).filter(|at| *at <= end) {
            self.now = at;
            self.poll();
        }
        self.now = end;
    }

    fn answer_one(&mut self) -> Option<Receipt> {
        let response = self.unread.pop_front()?;
        let kind = ResourceType::from_type_url(&response.type_url).unwrap();
        let mut answer = DeltaDiscoveryRequest { response_nonce: response.nonce, ..request(kind) };
        let bad = resource(kind, "", BAD).version.to_string();
        if response.resources.iter().any(|one| one.version == bad) {
            answer.error_detail = Some(Status { code: 13, message: "é".repeat(5_000) });
            return self.send(&answer);
        }
        let mut children = kind.child().map(|child| (child, request(child)));
        for one in response.resources {
            let key = (kind, one.name.clone());
            if children.is_some() || self.subscribed.contains(&key) {
                self.warming.remove(&key);
                self.envoy.insert(key, one.version);
            }
            let Some((child, changes)) = &mut children else { continue };
            self.warming.insert((*child, one.name.clone()));
            if self.subscribed.insert((*child, one.name.clone())) {
                changes.resource_names_subscribe.push(one.name);
            }
        }
        for name in response.removed_resources {
            assert!(!matches!(kind, Secret | Route), "Envoy cannot remove a {kind:?}");
            self.envoy.remove(&(kind, name.clone()));
            self.warming.remove(&(kind, name.clone()));
            let Some((child, changes)) = &mut children else { continue };
            let key = (*child, name.clone());
            self.envoy.remove(&key);
            self.warming.remove(&key);
            if self.subscribed.remove(&key) {
                changes.resource_names_unsubscribe.push(name);
            }
        }
        if let Some((_, changes)) = children.filter(|(child, changes)| *changes != request(*child))
        {
            self.send(&changes);
        }
        self.send(&answer)
    }

    fn answer_all(&mut self) {
        self.poll();
        for _ in 0..10_000 {
            if self.unread.is_empty() {
                return;
            }
            self.answer_one();
        }
        panic!("the session never falls silent");
    }

    fn progress(&self) -> Progress<'_> {
        self.session.progress(self.now)
    }

    fn take_log(&mut self) -> Vec<String> {
        self.poll();
        std::mem::take(&mut self.log)
    }

    fn has_current(&self, kind: ResourceType, name: &str) -> bool {
        let current = self.resources.get(kind, name).map(|one| one.version.to_string());
        self.envoy.get(&(kind, name.into())) == current.as_ref()
    }

    fn size(&self) -> usize {
        self.session.subscribed().map(|(_, subscription)| subscription.size()).sum()
    }
}

#[test]
fn rejected_resource_is_replaced_by_its_first_valid_fallback() {
    for (reduced, expected, content) in
        [(2, Fallback::WithoutOptional, 2), (BAD, Fallback::Closed, 3)]
    {
        let version = |content| resource(Listener, "a", content);
        let with = |content, kind, next| Resource {
            fallback: Some(Box::new((kind, next))),
            ..version(content)
        };
        let mut pair = Pair::synced();
        let reduced = with(reduced, Fallback::Closed, version(3));
        pair.resources.insert(Listener, with(BAD, Fallback::WithoutOptional, reduced));
        pair.session.invalidate(&Changes::from([(Listener, "a".into())]), &pair.resources);
        pair.poll();
        // The second round is the periodic retry.
        for _ in 0..2 {
            assert!(matches!(pair.answer_one(), Some(Receipt::Rejected(_))));
            assert!(pair.session.rejected_resources().all(|it| !it.is_at_fault));
            pair.answer_all();
            assert_eq!(pair.envoy[&(Listener, "a".into())], version(content).version.to_string());
            let rejected =
                pair.session.rejected_resources().map(|it| (it.is_at_fault, it.fallback));
            assert_eq!(rejected.collect::<Vec<_>>(), [(true, Some(expected))]);
            pair.advance(RETRY_INTERVAL);
        }

        // No fallback follows a correction that was sent before the rejection arrived.
        pair.set(Listener, "a", Some(4));
        pair.advance(RETRY_INTERVAL);
        pair.answer_all();
        assert!(pair.has_current(Listener, "a"));
        assert_eq!(pair.progress(), Progress::Synced);
    }
}

#[test]
fn wildcards_are_answered_even_if_empty() {
    let mut pair = Pair::default();
    pair.connect();
    assert_eq!(pair.take_log(), ["Cluster"]);
    assert_eq!(pair.answer_one(), Some(Receipt::Accepted(Cluster)));
    assert_eq!((pair.take_log(), pair.progress()), (vec!["Listener".into()], Progress::Pending));
    pair.answer_all();
    assert_eq!(pair.progress(), Progress::Synced);
}

#[test]
fn a_cluster_is_added_before_its_user_and_removed_after_it() {
    let mut pair = Pair::synced();
    for (kind, name, content) in [
        (Cluster, "a", None),
        (Endpoints, "a", None),
        (Cluster, "b", Some(1)),
        (Endpoints, "b", Some(1)),
        (Listener, "a", Some(2)),
    ] {
        pair.set(kind, name, content);
    }
    pair.answer_all();
    let order =
        ["Cluster +b", "Endpoints -a", "Listener +a", "Route +a", "Endpoints +b", "Cluster -a"];
    assert_eq!(pair.take_log(), order);
}

#[test]
fn members_are_added_before_an_aggregate_cluster_and_removed_after_it() {
    for is_answered in [true, false] {
        let mut pair = Pair::synced();
        pair.set(Cluster, "member", Some(1));
        let aggregate =
            Resource { is_aggregate: true, ..Resource::new("a".into(), &2, Vec::new()) };
        pair.resources.insert(Cluster, aggregate);
        pair.session.invalidate(&Changes::from([(Cluster, "a".into())]), &pair.resources);
        assert_eq!(pair.take_log(), ["Cluster +member"]);
        pair.advance(DEPENDENTS_TIMEOUT / 2);
        assert_eq!(pair.take_log(), [""; 0]);
        if is_answered {
            drop(pair.answer_one())
        } else {
            pair.advance(DEPENDENTS_TIMEOUT / 2)
        }
        assert!(pair.take_log().contains(&"Cluster +a".to_owned()), "{is_answered}");
        pair.answer_all();
        pair.take_log();

        pair.set(Cluster, "a", Some(3));
        pair.set(Cluster, "member", None);
        assert_eq!(pair.take_log(), ["Cluster +a", "Endpoints +a"]);
        pair.answer_all();
        assert_eq!(pair.take_log(), ["Cluster -member"]);
    }
}

#[test]
fn aggregate_cluster_changes_together_with_its_existing_members() {
    let mut pair = Pair::synced();
    pair.set(Cluster, "member", Some(1));
    pair.take_log();
    pair.answer_all();
    pair.take_log();
    let aggregate = Resource { is_aggregate: true, ..Resource::new("a".into(), &2, Vec::new()) };
    pair.resources.insert(Cluster, aggregate);
    pair.session.invalidate(&Changes::from([(Cluster, "a".into())]), &pair.resources);
    pair.set(Cluster, "member", Some(2));
    assert_eq!(pair.take_log()[0], "Cluster +a +member");
}

/// Moves the route from cluster `a` to `b`, which Envoy does not acknowledge for 16 seconds.
fn stalled_route_change() -> Pair {
    let mut pair = Pair::synced();
    pair.set(Cluster, "a", None);
    pair.set(Cluster, "b", Some(1));
    pair.set(Endpoints, "b", Some(1));
    pair.set(Route, "a", Some(2));
    pair.poll();
    pair.advance(Duration::from_secs(16));
    assert_eq!(pair.take_log(), ["Cluster +b"]);
    pair
}

#[test]
fn a_slow_envoy_gets_no_route_to_a_warming_or_removed_cluster() {
    let mut pair = stalled_route_change();
    pair.answer_all();
    assert_eq!(pair.take_log(), ["Endpoints +b", "Route +a", "Cluster -a"]);
}

#[test]
fn a_held_route_does_not_delay_a_revocation() {
    let mut pair = stalled_route_change();
    pair.set(Listener, "a", Some(2));
    pair.set(Extension, "a", None);
    pair.poll();
    pair.advance(Duration::from_secs(5));
    assert_eq!(pair.take_log(), ["Listener +a", "Route +a"]);
    pair.advance(Duration::from_secs(5));
    assert_eq!(pair.take_log(), ["Extension -a", "Cluster -a"]);
}

/// Covers mesh/M-3.
#[test]
fn children_are_sent_again_after_their_parent() {
    let mut pair = Pair::synced();
    pair.set(Cluster, "a", Some(2));
    assert_eq!(pair.take_log(), ["Cluster +a", "Endpoints +a"]);
    pair.answer_all();
    pair.set(Listener, "a", Some(2));
    assert_eq!(pair.take_log(), ["Listener +a", "Route +a"]);
}

/// Covers mesh/M-19.
#[test]
fn changes_coalesce_until_the_acknowledgement() {
    let mut pair = Pair::synced();
    for content in 2..10 {
        pair.set(Endpoints, "a", Some(content));
        pair.poll();
    }
    pair.answer_all();
    assert_eq!(pair.take_log(), ["Endpoints +a", "Endpoints +a"]);
    assert!(pair.has_current(Endpoints, "a"));
}

#[test]
fn a_denial_does_not_wait_for_other_types() {
    let mut pair = Pair::synced();
    pair.set(Cluster, "a", Some(2));
    pair.set(Listener, "a", Some(2));
    pair.take_log();
    pair.set(Extension, "a", Some(2));
    pair.set(Secret, "a", Some(2));
    assert_eq!(pair.take_log(), ["Extension +a", "Secret +a"]);
}

#[test]
fn a_listener_does_not_overtake_a_coalescing_extension() {
    for is_answered in [true, false] {
        let mut pair = Pair::synced();
        pair.set(Extension, "a", Some(2));
        pair.take_log();
        pair.set(Extension, "a", Some(3));
        pair.set(Listener, "a", Some(2));
        assert_eq!(pair.take_log(), [""; 0]);
        if is_answered {
            _ = pair.answer_one();
        } else {
            pair.advance(Duration::from_secs(1))
        }
        assert_eq!(pair.take_log(), ["Extension +a", "Listener +a", "Route +a"]);
    }
}

#[test]
fn a_rejected_listener_is_settled_but_not_accepted() {
    let mut pair = Pair::synced();
    for (content, is_accepted) in [(BAD, false), (2, true)] {
        pair.set(Listener, "a", Some(content));
        pair.answer_all();
        assert!(pair.session.is_settled(Listener));
        assert_eq!(pair.session.is_accepted(Listener), is_accepted);
    }
}

#[test]
fn a_reconnection_updates_no_listener_or_cluster_that_is_current() {
    let mut pair = Pair::synced();
    pair.envoy.insert((Cluster, "foreign".into()), "a version of Consul".into());
    pair.connect();
    pair.answer_all();
    let expected = ["Cluster", "Endpoints +a", "Listener", "Route +a", "Cluster -foreign"];
    assert_eq!(pair.take_log(), expected);
}

#[test]
fn a_repeated_subscription_is_answered_again() {
    let mut pair = Pair::synced();
    let names = vec!["a".into(), "missing".into()];
    pair.send(&DeltaDiscoveryRequest { resource_names_subscribe: names, ..request(Extension) });
    pair.answer_all();
    assert_eq!(pair.take_log(), ["Extension +a", "Extension -missing"]);
}

/// Covers mesh/M-23.
#[test]
fn a_rejected_resource_does_not_block_the_others_and_is_retried() {
    let mut pair = Pair::synced();
    let names = ["b", "c", "d", "e", "f"];
    for name in names {
        pair.set(Cluster, name, Some(if name == "d" { BAD } else { 1 }));
    }
    pair.answer_all();
    assert_eq!(names.map(|name| pair.has_current(Cluster, name)), [true, true, false, true, true]);
    let Progress::Rejected(rejection) = pair.progress() else { panic!("{:?}", pair.progress()) };
    assert_eq!((rejection.kind, rejection.message.len()), (Cluster, 1_024));
    let rejected = pair.session.rejected_resources().map(|it| (it.name, it.is_at_fault));
    assert_eq!(Vec::from_iter(rejected), [("d", true)]);

    pair.take_log();
    pair.advance(RETRY_INTERVAL);
    pair.answer_all();
    assert_eq!(pair.take_log(), ["Cluster +d"]);
    pair.set(Cluster, "d", Some(1));
    pair.answer_all();
    assert_eq!((pair.has_current(Cluster, "d"), pair.progress()), (true, Progress::Synced));
}

#[test]
fn a_silent_envoy_gets_every_change_with_bounded_state() {
    let mut pair = Pair::synced();
    for number in 0..500 {
        pair.set(Cluster, &format!("c{number}"), Some(1));
        pair.set(Cluster, &format!("c{}", number - 1), None);
        pair.set(Listener, "a", Some(100 + u32::try_from(number).unwrap()));
        pair.poll();
        pair.advance(Duration::from_secs(3));
        assert!(pair.size() < 100, "{}", pair.size());
    }
    assert_eq!(pair.progress(), Progress::Unresponsive(Cluster));
    pair.advance(REMOVALS_TIMEOUT);
    let last = pair.unread.iter().rfind(|response| response.type_url == Listener.type_url());
    let current = pair.resources.get(Listener, "a").unwrap().version.to_string();
    assert_eq!(last.unwrap().resources[0].version, current);
    pair.answer_all();
    assert_eq!(pair.progress(), Progress::Synced);
}

#[test]
fn unknown_types_and_nonces_are_ignored_and_subscriptions_are_limited() {
    let mut pair = Pair::synced();
    assert_eq!(pair.send(&DeltaDiscoveryRequest::default()), None);
    for nonce in ["0", "1", "ffffffffffffffff", "x"] {
        let response_nonce = nonce.into();
        let error_detail = Some(Status::default());
        let nack = DeltaDiscoveryRequest { response_nonce, error_detail, ..request(Cluster) };
        assert_eq!(pair.send(&nack), None);
    }
    assert_eq!(pair.progress(), Progress::Synced);
    let names = (0..9).map(|digit| digit.to_string().repeat(1 << 20)).collect();
    let greedy = DeltaDiscoveryRequest { resource_names_subscribe: names, ..request(Route) };
    let result = pair.session.receive(&greedy, &pair.resources, pair.now);
    assert_eq!(result, Err(TooManySubscriptions));
}

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

#[derive(Clone, Debug)]
enum Step {
    Set(ResourceType, &'static str, Option<u32>),
    Poll,
    Answer,
    Advance(u64),
    Reconnect,
}

fn kinds() -> impl Strategy<Value = ResourceType> {
    prop::sample::select(&ResourceType::ALL[..])
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let content = prop::option::weighted(0.75, prop::sample::select(&[1, 2, 3, BAD][..]));
    let set = (kinds(), prop::sample::select(&NAMES[..]), content);
    let step = prop_oneof![
        8 => set.prop_map(|(kind, name, content)| Step::Set(kind, name, content)),
        4 => Just(Step::Poll),
        6 => Just(Step::Answer),
        2 => (0..12_000_u64).prop_map(Step::Advance),
        1 => Just(Step::Reconnect),
    ];
    prop::collection::vec(step, 0..120)
}

proptest! {
    #[test]
    fn envoy_converges_on_every_acceptable_resource(steps in steps()) {
        let mut pair = Pair::synced();
        for step in steps {
            match step {
                Step::Set(kind, name, content) => pair.set(kind, name, content),
                Step::Poll => pair.poll(),
                Step::Answer => drop(pair.answer_one()),
                Step::Advance(millis) => pair.advance(Duration::from_millis(millis)),
                Step::Reconnect => pair.connect(),
            }
            prop_assert!(pair.size() <= 14 * NAMES.len() * ResourceType::ALL.len());
        }
        for _ in 0..4 {
            pair.answer_all();
            pair.advance(RETRY_INTERVAL);
        }
        pair.answer_all();
        let mut has_bad = false;
        for (kind, name) in ResourceType::ALL.into_iter().flat_map(|kind| NAMES.map(|name| (kind, name))) {
            if kind.child().is_none() && !pair.subscribed.contains(&(kind, name.into())) {
                continue;
            }
            match pair.resources.get(kind, name) {
                Some(current) if *current == resource(kind, name, BAD) => has_bad = true,
                None if matches!(kind, Secret | Route) => {}
                _ => {
                    prop_assert!(pair.has_current(kind, name), "{kind:?} {name}");
                    prop_assert!(!pair.warming.contains(&(kind, name.into())), "{kind:?} {name}");
                }
            }
        }
        match pair.progress() {
            Progress::Rejected(_) => prop_assert!(has_bad),
            progress => prop_assert_eq!((progress, has_bad), (Progress::Synced, false)),
        }
    }

    #[test]
    fn arbitrary_requests_never_panic_or_cause_endless_responses(
        requests in prop::collection::vec(
            (kinds(), "[ab*]{0,3}", "[ab*]{0,3}", "[ab*]{0,3}", 0..20_u64, any::<bool>()),
            0..60,
        ),
    ) {
        let mut pair = Pair::default();
        ResourceType::ALL.into_iter().for_each(|kind| pair.set(kind, "a", Some(1)));
        let names = |letters: String| letters.chars().map(String::from).collect::<Vec<_>>();
        for (kind, subscribe, unsubscribe, initial, nonce, is_nack) in requests {
            let initial = names(initial).into_iter().map(|name| (name, "1".into()));
            pair.send(&DeltaDiscoveryRequest {
                resource_names_subscribe: names(subscribe),
                resource_names_unsubscribe: names(unsubscribe),
                initial_resource_versions: initial.collect(),
                response_nonce: format!("{nonce:x}"),
                error_detail: is_nack.then(Status::default),
                ..request(kind)
            });
            prop_assert!(pair.take_log().len() <= ResourceType::ALL.len());
            pair.advance(Duration::from_millis(700));
            pair.take_log();
        }
    }
}
