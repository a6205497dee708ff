//! Tests of the status and the check of a proxy whose token is rejected.

use mesh::plan::Plan;
use model::{Node, mesh::proxy_status::WithdrawnProxy};

use super::*;
use crate::{configs::assembly::tests::plan, registry::ProxyRegistration};

#[derive(Debug, Default)]
struct OneProxy {
    token: Mutex<Str>,
    problem: Mutex<Option<Outcome>>,
    is_deregistered: Mutex<bool>,
}

impl ProxyRegistry for OneProxy {
    fn node(&self) -> &Arc<Node> {
        unreachable!("a status does not depend on the node")
    }

    fn watch_proxy(&self, _: &ScopedId) -> Option<ProxyRegistration> {
        None
    }

    fn has_proxy(&self, _: &ScopedId) -> bool {
        !*self.is_deregistered.lock()
    }

    fn set_proxy_token(&self, _: &ScopedId, token: &Str) {
        self.token.lock().clone_from(token);
    }

    fn is_proxy_token(&self, _: &ScopedId, token: &Str) -> bool {
        *self.token.lock() == *token
    }

    fn set_proxy_problem(&self, _: &ScopedId, problem: Option<Outcome>) -> bool {
        *self.problem.lock() = problem;
        true
    }

    fn proxy_problem(&self, _: &ScopedId) -> Option<String> {
        None
    }

    fn is_proxy_broken(&self, _: &ScopedId) -> bool {
        self.problem.lock().is_some()
    }

    fn withdrawn_proxy(&self, _: &ScopedId) -> Option<WithdrawnProxy> {
        None
    }

    fn check_proxy_now(&self, _: &ScopedId) {}
}

fn id() -> ScopedId {
    ScopedId::in_default_namespace("proxy")
}

fn rejected() -> StreamError {
    StreamError::UnknownToken("ACL not found".into())
}

/// Returns the board just after the deletion of the token `old` has ended a proxy's stream.
fn after_revocation(software: &str) -> Arc<StatusBoard> {
    let registry = Arc::new(OneProxy::default());
    let board = Arc::new(StatusBoard::new(registry, TaskTracker::new(), CancellationToken::new()));
    let mut stream = board.reporter(ProxyKey::Local(id()), 1, "old".into(), software.into());
    stream.observe(&Update::default());
    stream.end(&rejected());
    board
}

fn reconnect(board: &Arc<StatusBoard>, stream: u64, token: &str) -> Reporter {
    board.reporter(ProxyKey::Local(id()), stream, token.into(), ProxyStatus::BUILT_IN.into())
}

async fn outlast_grace(board: &StatusBoard) {
    board.tasks.close();
    board.tasks.wait().await;
}

#[tokio::test(start_paused = true)]
async fn calls_of_the_last_minute_outlast_an_exit_and_a_deregistration() {
    use mesh::traffic::{Batch, Report};
    use model::mesh::traffic::{Direction, FlowKey};

    for (pause, was_calling) in [(59, true), (60, false)] {
        for is_deregistered in [false, true] {
            let registry = Arc::new(OneProxy::default());
            let local = Arc::<OneProxy>::clone(&registry);
            let board =
                Arc::new(StatusBoard::new(local, TaskTracker::new(), CancellationToken::new()));
            let proxy = ProxyKey::Local(id());
            let mut stream = reconnect(&board, 1, "own");
            let plan =
                Plan { destinations: Some(mesh::plan::Destinations::default()), ..plan(&[]) };
            stream.observe(&Update { plan: Some(plan.into()), ..Update::default() });
            let key = FlowKey {
                direction: Direction::Outbound,
                source: None,
                destination: None,
                port: None,
            };
            let mut batch = Batch::new(key, true);
            batch.add(1, None, None);
            board.record_traffic(
                &proxy,
                None,
                Report { batches: vec![batch], ..Report::default() },
            );
            tokio::time::advance(Duration::from_secs(pause)).await;
            *registry.is_deregistered.lock() = is_deregistered;
            let unknown = StreamError::NotRegistered("proxy".into());
            if is_deregistered {
                stream.end(&unknown);
            } else {
                board.record_traffic(&proxy, None, Report::default());
                stream.edit(|status| status.stopped = true);
            }
            drop(stream);
            for _ in 0..200 {
                tokio::time::advance(Duration::from_secs(30)).await;
                board.prune(Instant::now());
                if is_deregistered {
                    reconnect(&board, 2, "own").end(&unknown);
                    assert_eq!(board.deregistered_callers().len(), usize::from(was_calling));
                } else {
                    assert_eq!(board.traffic(&proxy).unwrap().is_truncated, was_calling);
                }
            }
            board.prune(Instant::now());
            board.prune(Instant::now() + retention::RETENTION);
            assert!(board.deregistered_callers().is_empty());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rotating_the_token_never_fails_the_check() {
    let board = after_revocation(ProxyStatus::BUILT_IN);
    reconnect(&board, 2, "old").end(&rejected());
    assert!(!board.get(&id()).problem_is_critical);
    let mut stream = reconnect(&board, 3, "new");
    stream.observe(&Update::default());
    outlast_grace(&board).await;
    assert!(!board.get(&id()).problem_is_critical);
}

#[tokio::test(start_paused = true)]
async fn check_fails_at_once_for_envoy_and_for_an_unchanged_token_file() {
    assert!(after_revocation("envoy 1.40.0").get(&id()).problem_is_critical);
    let board = after_revocation(ProxyStatus::BUILT_IN);
    for stream in [2, 3] {
        reconnect(&board, stream, "old").end(&rejected());
    }
    assert!(board.get(&id()).problem_is_critical);
}

#[tokio::test(start_paused = true)]
async fn check_fails_after_the_grace_period_if_no_stream_is_authorized() {
    let board = after_revocation(ProxyStatus::BUILT_IN);
    reconnect(&board, 2, "invalid").end(&rejected());
    outlast_grace(&board).await;
    assert!(board.get(&id()).problem_is_critical);
}

#[tokio::test(start_paused = true)]
async fn proxy_of_another_node_has_a_status_but_no_check() {
    let registry = Arc::new(OneProxy::default());
    let board = Arc::new(StatusBoard::new(registry, TaskTracker::new(), CancellationToken::new()));
    let open = |stream, token: &str| {
        let proxy = ProxyKey::Catalog(CatalogProxy::new("default", "virtual", id()));
        board.reporter(proxy, stream, token.into(), "envoy".into())
    };
    let status = |is_registered: bool| {
        let status = board.catalog_status(&board.catalog_proxies().pop()?, &|| is_registered)?;
        Some((status.state, status.problem_is_critical))
    };
    open(1, "other").end(&rejected());
    assert_eq!(status(true), None);

    let mut stream = open(2, "own");
    stream.observe(&Update::default());
    stream.set_state(ConfigState::Current);
    open(3, "other").end(&rejected());
    assert_eq!(status(false), Some((ConfigState::Current, false)));
    drop(stream);
    assert_eq!(status(true), Some((ConfigState::Disconnected, false)));
    open(4, "own").end(&rejected());
    assert_eq!(status(true), Some((ConfigState::Denied, true)));
    assert_eq!(board.get(&id()), ProxyStatus::default(), "a local proxy has the same ID");

    let mut stream = open(5, "new");
    stream.observe(&Update::default());
    stream.report(Delivery::Applied);
    drop(stream);
    assert_eq!(status(true), Some((ConfigState::Disconnected, false)));
    assert_eq!([status(false), status(true)], [None, None]);
}

#[tokio::test(start_paused = true)]
async fn denied_stream_of_another_token_is_noted_only_while_no_proxy_is_connected() {
    let registry = Arc::new(OneProxy::default());
    let board = Arc::new(StatusBoard::new(registry, TaskTracker::new(), CancellationToken::new()));
    let deny = |stream| reconnect(&board, stream, "other").end(&rejected());
    deny(1);
    let denied_stream = Some(StreamDenial::UnknownToken);
    assert_eq!(board.get(&id()), ProxyStatus { denied_stream, ..ProxyStatus::default() });
    tokio::time::advance(board.deadline(Instant::now()).unwrap() - Instant::now()).await;
    assert_eq!(board.get(&id()), ProxyStatus::default());

    deny(2);
    let mut stream = reconnect(&board, 3, "own");
    stream.observe(&Update::default());
    let working = board.get(&id());
    deny(4);
    assert_eq!(board.get(&id()), working);
    drop(stream);
    assert_eq!(board.get(&id()).denied_stream, None);
}

#[tokio::test(start_paused = true)]
async fn built_in_proxy_whose_reports_stop_is_not_idle() {
    // Envoy has no key, and sends nothing while it is idle.
    for (ack_key, stays_idle) in [(Some(7), false), (None, true)] {
        let registry = Arc::new(OneProxy::default());
        let board =
            Arc::new(StatusBoard::new(registry, TaskTracker::new(), CancellationToken::new()));
        let mut stream = reconnect(&board, 1, "token");
        let plan = Plan { destinations: Some(Default::default()), ..plan(&[]) };
        stream.observe(&Update { plan: Some(Arc::new(plan)), ..Update::default() });
        stream.edit_progress(|progress| progress.ack_key = ack_key);
        let proxy = ProxyKey::Local(id());
        for _ in 0..2 {
            assert!(board.record_traffic(&proxy, ack_key, mesh::traffic::Report::default()));
            assert!(board.traffic(&proxy).is_some());
            tokio::time::advance(Duration::from_secs(10)).await;
            assert_eq!(board.traffic(&proxy).is_some(), stays_idle);
        }
    }
}

#[tokio::test]
async fn wait_for_a_certificate_is_reported_until_it_or_the_stream_ends() {
    let registry = Arc::new(OneProxy::default());
    let board = Arc::new(StatusBoard::new(registry, TaskTracker::new(), CancellationToken::new()));
    let mut stream = reconnect(&board, 1, "token");
    for error in [Some("sealed"), None, Some("sealed")] {
        stream.set_awaited_leaf(error.map(str::to_owned));
        assert_eq!(board.get(&id()).awaited_leaf.as_deref(), error);
    }
    drop(stream);
    assert_eq!(board.get(&id()).awaited_leaf, None);
}

#[tokio::test(start_paused = true)]
async fn only_the_changed_proxies_of_other_nodes_are_read_again() {
    use mesh::traffic::{Batch, Report};
    use model::mesh::traffic::{Direction, FlowKey};

    let registry = Arc::new(OneProxy::default());
    let board = Arc::new(StatusBoard::new(registry, TaskTracker::new(), CancellationToken::new()));
    let key = |node: &str| ProxyKey::Catalog(CatalogProxy::new("default", node, id()));
    let open = |node: &str| {
        let mut stream = board.reporter(key(node), 1, "own".into(), "envoy".into());
        stream.observe(&Update::default());
        stream.set_state(ConfigState::Current);
        stream.set_reporting(true, None);
        stream
    };
    let changes = || -> Vec<String> {
        let describe = |proxy: CatalogProxy| {
            format!("{} {:?}", proxy.node, board.catalog_status(&proxy, &|| true).unwrap().state)
        };
        board.take_changed(Instant::now()).into_iter().map(describe).collect()
    };
    let mut first = open("a");
    let second = open("b");
    assert_eq!(changes(), ["a Current", "b Current"]);
    assert!(changes().is_empty());

    // The end of the grace period changes the state without an event.
    first.set_state(ConfigState::Pending);
    assert_eq!(changes(), ["a Current"]);
    assert!(changes().is_empty());
    tokio::time::advance(board.catalog_deadline().unwrap() - Instant::now()).await;
    assert_eq!(changes(), ["a Pending"]);

    let flow =
        FlowKey { direction: Direction::Inbound, source: None, destination: None, port: None };
    let mut batch = Batch::new(flow, true);
    batch.add(1, None, None);
    for expected in [1, 0] {
        let report = Report { batches: vec![batch.clone()], ..Report::default() };
        assert!(board.record_traffic(&key("b"), None, report));
        assert_eq!(changes().len(), expected, "only a new state of a flow is a change");
    }
    drop(second);
    assert_eq!(changes(), ["b Disconnected"]);
    assert_eq!(board.catalog_deadline(), None);
}

#[tokio::test(start_paused = true)]
async fn record_of_a_proxy_that_stopped_before_its_deregistration_expires() {
    let registry = Arc::new(OneProxy::default());
    let board =
        Arc::new(StatusBoard::new(registry.clone(), TaskTracker::new(), CancellationToken::new()));
    reconnect(&board, 1, "own").observe(&Update::default());
    let entries_at = |now: Instant| {
        board.prune(now);
        board.size().entries
    };
    let start = Instant::now();
    assert_eq!((entries_at(start), board.deadline(start)), (1, None));
    *registry.is_deregistered.lock() = true;
    assert_eq!(entries_at(start), 1);
    assert_eq!(board.deadline(start), Some(start + retention::RETENTION));
    assert_eq!(entries_at(start + retention::RETENTION), 0);
}

#[tokio::test(start_paused = true)]
async fn flows_of_all_proxies_are_bounded_and_only_the_largest_windows_shrink() {
    use mesh::traffic::{Batch, Report};
    use model::mesh::traffic::{self, FlowEnd, FlowKey};

    let board = after_revocation(ProxyStatus::BUILT_IN);
    // Long names of four-byte characters reach the limit with the least work.
    let long = "\u{10000}".repeat(62);
    let batch = |number: usize| {
        let end =
            Some(FlowEnd::new(&format!("{number}{long}").as_str().into(), &long, &long, &long));
        let direction = traffic::Direction::Inbound;
        let mut batch = Batch::new(
            FlowKey { direction, source: end.clone(), destination: end, port: None },
            true,
        );
        batch.add(1, None, None);
        batch
    };
    let batches: Vec<Batch> = (0..256).map(batch).collect();
    let key = |number: usize| ProxyKey::Local(ScopedId::in_default_namespace(&number.to_string()));
    for number in 0..110 {
        let mut stream = board.reporter(key(number), 1, "token".into(), "envoy".into());
        stream.observe(&Update::default());
        let batches = if number == 0 { batches[..5].to_vec() } else { batches.clone() };
        assert!(board.record_traffic(&key(number), None, Report { batches, ..Report::default() }));
    }
    let bytes: usize = board.records.lock().by_proxy.values().map(|it| it.calls.bytes()).sum();
    assert!(bytes <= retention::MAX_FLOW_BYTES, "{bytes}");
    assert_eq!([0, 1].map(|it| board.traffic(&key(it)).unwrap().is_truncated), [false, true]);
}

fn empty_board() -> Arc<StatusBoard> {
    let registry = Arc::new(OneProxy::default());
    Arc::new(StatusBoard::new(registry, TaskTracker::new(), CancellationToken::new()))
}

fn acknowledge(board: &StatusBoard, stream: u64) -> bool {
    board.acknowledge(&id(), Acknowledgement { stream, updates: 1, ..Acknowledgement::default() })
}

fn configured(board: &Arc<StatusBoard>, number: u64) -> Reporter {
    let mut stream = reconnect(board, number, "own");
    stream.ack_key = Some(number);
    stream.observe(&Update::default());
    stream.report(Delivery::Applied);
    stream
}

async fn is_critical_after(board: &StatusBoard, seconds: u64) -> bool {
    let _ = tokio::time::timeout(Duration::from_secs(seconds), std::future::pending::<()>()).await;
    board.get(&id()).problem_is_critical
}

#[tokio::test(start_paused = true)]
async fn frozen_proxy_fails_its_check_until_it_acknowledges() {
    let board = empty_board();
    let mut stream = configured(&board, 1);
    assert!(acknowledge(&board, 1));
    assert!(!is_critical_after(&board, 29).await);
    assert!(is_critical_after(&board, 3).await);
    stream.report(Delivery::Applied);
    assert!(is_critical_after(&board, 0).await, "sending a plan proves nothing");
    assert!(acknowledge(&board, 1));
    assert!(!is_critical_after(&board, 0).await);
}

#[tokio::test(start_paused = true)]
async fn silence_with_another_explanation_does_not_fail_the_check() {
    let board = empty_board();
    let mut stream = configured(&board, 1);
    assert!(!is_critical_after(&board, 99).await, "it has never acknowledged");
    assert!(acknowledge(&board, 1));
    for _ in 0..20 {
        assert!(board.record_traffic(&ProxyKey::Local(id()), Some(1), Default::default()));
        assert!(!is_critical_after(&board, 3).await, "it reports calls");
    }
    tokio::time::advance(Duration::from_secs(99)).await;
    assert!(!is_critical_after(&board, 15).await, "the agent was paused");
    stream.set_stalled(true);
    assert!(!is_critical_after(&board, 99).await, "no server responds");
    stream.set_stalled(false);
    assert!(is_critical_after(&board, 23).await);
}

#[tokio::test(start_paused = true)]
async fn retired_process_reports_only_calls_and_removals() {
    use mesh::traffic::{Batch, Report};
    use model::mesh::traffic::{Direction, FlowKey};

    let board = empty_board();
    let _current = configured(&board, 1);
    let enforce = |stream, index| {
        let ack = Acknowledgement {
            stream,
            updates: 1,
            removals_index: Some(index),
            ..Default::default()
        };
        assert!(board.acknowledge(&id(), ack));
        board.get(&id()).removals_index
    };
    enforce(1, 5);
    let before = board.get(&id());
    let mut retired = reconnect(&board, 2, "own");
    retired.ack_key = Some(2);
    retired.is_retired = true;
    let plan = Plan { destinations: Some(Default::default()), ..plan(&[]) };
    retired.observe(&Update { plan: Some(Arc::new(plan)), ..Update::default() });
    retired.report(Delivery::Failed(Outcome::critical("broken".to_owned())));
    assert_eq!([enforce(2, 4), enforce(2, 6)], [Some(4), Some(5)]);
    let key =
        FlowKey { direction: Direction::Outbound, source: None, destination: None, port: None };
    let report = Report { batches: vec![Batch::new(key, false)], ..Report::default() };
    assert!(board.record_traffic(&ProxyKey::Local(id()), Some(2), report));
    assert!(board.records.lock().by_proxy[&ProxyKey::Local(id())].upstream_use.is_called());
    retired.end(&rejected());
    assert_eq!(board.get(&id()), before);
    drop(retired);
    assert!(!board.record_traffic(&ProxyKey::Local(id()), Some(2), Default::default()));
}

#[tokio::test(start_paused = true)]
async fn earlier_process_decides_the_check_after_a_failed_reload() {
    let board = empty_board();
    let _old = configured(&board, 1);
    let mut new = configured(&board, 2);
    new.report(Delivery::Failed(Outcome::critical("broken".to_owned())));
    assert!(board.get(&id()).problem_is_critical);
    drop(new);
    assert!(!board.get(&id()).problem_is_critical && board.has_connected_proxy());
}

#[tokio::test(start_paused = true)]
async fn removal_is_pending_until_every_process_has_enforced_it_or_exited() {
    use model::mesh::proxy_status::Enforcement::{Enforced, Pending};

    let board = empty_board();
    let enforce = |stream, index, other_processes| {
        let ack = Acknowledgement {
            stream,
            updates: 1,
            removals_index: Some(index),
            other_processes,
            ..Acknowledgement::default()
        };
        assert!(board.acknowledge(&id(), ack));
        board.get(&id()).enforcement(index)
    };
    let old = configured(&board, 1);
    assert_eq!(enforce(1, 4, 0), Enforced);
    let _new = configured(&board, 2);
    assert_eq!([enforce(2, 4, 1), enforce(2, 5, 1)], [Enforced, Pending]);
    drop(old);
    assert_eq!(enforce(2, 5, 1), Pending, "the old process has not reconnected");

    let mut retired = reconnect(&board, 3, "own");
    retired.ack_key = Some(3);
    retired.is_retired = true;
    retired.observe(&Update { plan: Some(Arc::new(plan(&[]))), ..Update::default() });
    assert_eq!(enforce(3, 5, 1), Enforced);
    assert_eq!(enforce(2, 5, 2), Pending, "the agent has never seen the third process");
    drop(retired);
    assert_eq!(enforce(2, 6, 1), Pending, "the old process has lost its stream");
    assert_eq!(enforce(2, 6, 0), Enforced, "the old process has exited");
}
