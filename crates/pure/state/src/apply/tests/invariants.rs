//! Property tests of the store's invariants:
//!
//! - A query's index never decreases.
//! - When a query's result changes, its watch fires and its index rises.
//! - The same commands produce the same snapshot bytes.

use model::{Scope, Str, Tenancy, catalog::Deregistration};
use proptest::prelude::*;

use super::{
    probe::{Probe, probes},
    tenancies::*,
    *,
};
use crate::{Dependency, ServiceQuery, query};

/// Generates commands that use only a few names, so that they often affect the same rows.
fn any_command() -> impl Strategy<Value = Command> {
    let name = prop::sample::select(vec!["a", "B", "ab"]);
    let status = prop::sample::select(vec!["passing", "critical"]);
    prop_oneof![
        (any_tenancy(), name.clone(), name.clone(), name.clone(), status).prop_map(
            |(tenancy, node, service, id, status)| {
                register_in(&tenancy, node, service, id, status)
            }
        ),
        (any_tenancy(), name.clone(), name.clone(), any::<bool>()).prop_map(
            |(tenancy, node, id, whole)| {
                Command::Deregister(Deregistration {
                    scope: Scope::local(&tenancy.partition),
                    node: node.into(),
                    namespace: tenancy.namespace,
                    service_id: if whole { "".into() } else { id.into() },
                    check_id: "".into(),
                })
            }
        ),
        any_tenancy_command(),
        (any_tenancy(), name.clone(), name.clone())
            .prop_map(|(tenancy, key, value)| kv_put_in(&tenancy, key, value)),
        (any_tenancy(), name.clone(), any::<bool>()).prop_map(|(tenancy, key, recurse)| {
            Command::KvDelete { tenancy, key: key.into(), cas: None, recurse }
        }),
        (any_tenancy(), name.clone(), name.clone(), name.clone()).prop_map(
            |(tenancy, service, namespace, peer)| export_in(&tenancy, service, namespace, peer)
        ),
        (1..40_u64).prop_map(|index| Command::ReapTombstones { index }),
        Just(Command::RaiseApplyVersion { version: crate::APPLY_VERSION }),
    ]
}

fn any_tenancy() -> impl Strategy<Value = Tenancy> {
    let name = || prop::sample::select(vec!["default", "default", "team"]);
    (name(), name()).prop_map(|(partition, namespace)| tenancy(partition, namespace))
}

fn any_tenancy_command() -> impl Strategy<Value = Command> {
    let cleanup = |partition: &str, namespace: Option<Str>| Command::TenancyCleanup {
        partition: partition.into(),
        namespace,
    };
    prop_oneof![
        4 => Just(partition_put("team")),
        4 => any_tenancy().prop_map(|at| namespace_put(&at.partition, "team")),
        1 => Just(Command::PartitionDelete { name: "team".into() }),
        1 => any_tenancy().prop_map(|tenancy| Command::NamespaceDelete { tenancy }),
        2 => Just(cleanup("team", None)),
        2 => any_tenancy().prop_map(move |at| cleanup(&at.partition, Some(at.namespace))),
    ]
}

fn queries() -> Vec<Box<dyn Probe>> {
    let mut queries = probes![query::PartitionList, query::PartitionGet { name: "team".into() }];
    for (partition, namespace) in
        [("default", "default"), ("default", "team"), ("team", "default"), ("team", "*")]
    {
        let tenancy = tenancy(partition, namespace);
        let scope = Scope::local(partition);
        let namespace = tenancy.namespace.clone();
        queries.extend(probes![
            query::NodeList { scope: scope.clone() },
            query::InstanceList { scope: scope.clone(), namespace: namespace.clone() },
            query::ServiceList { scope: scope.clone(), namespace: namespace.clone() },
            query::KvList { tenancy: tenancy.clone(), prefix: "a".into() },
            query::KvListKeys {
                tenancy: tenancy.clone(),
                prefix: "".into(),
                separator: "b".into()
            },
            query::ChecksInState {
                scope: scope.clone(),
                namespace: namespace.clone(),
                state: "passing".into(),
            },
            query::ExportedServices { partition: partition.into() },
            query::ConfigEntryList { tenancy: tenancy.clone(), kind: "exported-services".into() },
            query::NamespaceList { partition: partition.into() },
            query::NamespaceGet { tenancy: tenancy.clone() },
        ]);
        for name in ["a", "b", "ab"] {
            let name: Str = name.into();
            queries.push(Box::new(query::KvGet { tenancy: tenancy.clone(), key: name.clone() }));
            queries.push(Box::new(query::NodeServices {
                scope: scope.clone(),
                namespace: namespace.clone(),
                node: name.clone().into(),
            }));
            queries.push(Box::new(ServiceQuery {
                scope: scope.clone(),
                namespace: namespace.clone(),
                name: name.into(),
                connect: false,
                tags: Vec::new(),
            }));
        }
    }
    queries
}

/// Applies the commands in order. After each command, checks the index and watch invariants for
/// every query.
pub(super) fn check_invariants(
    mut store: Store,
    commands: Vec<Command>,
    queries: &[Box<dyn Probe>],
) -> Result<(), TestCaseError> {
    for command in commands {
        let before: Vec<(String, u64, Vec<Dependency>)> =
            queries.iter().map(|query| query.probe(&store)).collect();
        let touched = apply(&mut store, command.clone()).touched;
        for (query, (previous_result, index, dependencies)) in queries.iter().zip(before) {
            let (result, next, _) = query.probe(&store);
            prop_assert!(
                next >= index,
                "the index of {query:?} decreased from {index} to {next} after {command:?}"
            );
            if result != previous_result {
                let fired =
                    dependencies.iter().any(|d| touched.iter().any(|t| d.is_triggered_by(t)));
                prop_assert!(fired, "{query:?} changed without firing its watch after {command:?}");
                prop_assert!(
                    next > index,
                    "{query:?} changed but its index stayed at {index} after {command:?}"
                );
            }
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn changed_result_fires_watch_and_index_never_decreases(
        commands in prop::collection::vec(any_command(), 1..60),
    ) {
        check_invariants(Store::default(), commands, &queries())?;
    }

    #[test]
    fn apply_is_deterministic_and_snapshot_round_trips(
        commands in prop::collection::vec(any_command(), 1..30),
    ) {
        let (mut one, mut two) = (Store::default(), Store::default());
        for command in &commands {
            let bytes = envelope(next_index(&one), command.clone()).encode().unwrap();
            let stored = Envelope::decode(&bytes).unwrap();
            prop_assert_eq!(&stored.command, command);
            let index = next_index(&one);
            prop_assert_eq!(one.apply(index, &stored), apply(&mut two, command.clone()));
        }
        let bytes = one.write_snapshot().unwrap();
        prop_assert_eq!(&bytes, &two.write_snapshot().unwrap());
        let restored = Store::read_snapshot(&bytes).unwrap();
        // Loading recounts what the commands have kept as running sums.
        prop_assert_eq!(restored.usage(), one.usage());
        prop_assert_eq!(tombstones::bytes(&restored), tombstones::bytes(&one));
        let capacity: usize = one.feed.groups.values().map(|history| history.limit).sum();
        prop_assert_eq!(one.feed.capacity, capacity);
        for query in queries() {
            prop_assert_eq!(query.probe(&restored), query.probe(&one));
        }
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = Envelope::decode(&bytes);
        let _ = Store::read_snapshot(&bytes);
    }
}
