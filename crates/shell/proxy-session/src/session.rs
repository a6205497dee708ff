//! The proxy's main loop, which passes on the agent's updates and drains connections on shutdown.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mesh::Sidecar;
use mesh::plan::{FilterChain, Forwarding, Plan, Update};
use proxy::{Counters, Handover, Proxy};
use tokio::runtime::Runtime;
use tokio::sync::{Mutex, mpsc, watch::Sender};
use tokio_util::sync::CancellationToken;

use crate::access::TokenStatus;
use crate::acknowledge::{Position, acknowledge_updates, announce_exit};
use crate::agent_client::{AgentClient, ClientFactory};
use crate::authorizer::{AgentAuthority, AuthorizeRequest, serve_requests};
use crate::errors::SessionError;
use crate::reload::Worker;
use crate::report::report_calls;
use crate::tunnels::report_tunnels;
use crate::watch::{ConfigWatch, Event};

const CONFIG_PATH: &str = "/v1/agent/connect/proxy-config";
/// Minimum time for which a deregistered proxy goes on admitting HTTP requests, so that callers
/// learn of the deregistration before their requests fail.
const DEREGISTRATION_GRACE: Duration = Duration::from_secs(2);
/// Maximum time for which a stopping gateway accepts connections while it withdraws its tunnels.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a retired process keeps its connections without updates. It covers a restart of
/// the agent.
const CUT_OFF_TIMEOUT: Duration = Duration::from_secs(60);
const CUT_OFF_INTERVAL: Duration = Duration::from_secs(2);

/// Source of the proxy's configuration.
#[derive(Debug)]
pub enum ProxySource {
    /// An existing service registration, identified by ID.
    Registered(String),
    /// Configuration given by command-line flags.
    Flags(Sidecar),
}

/// A proxy with the channels through which the agent configures it.
#[derive(Debug)]
pub struct Session<'s> {
    proxy: Proxy,
    updates: mpsc::Sender<Update>,
    requests: Mutex<mpsc::Receiver<AuthorizeRequest>>,
    token_status: &'s TokenStatus,
    worker: &'s Worker,
}

/// Threads that run the connections. Dropping them does not wait for a host name lookup.
struct Workers(Option<Runtime>);

impl Drop for Workers {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl<'s> Session<'s> {
    pub fn new(token_status: &'s TokenStatus, worker: &'s Worker) -> Self {
        let (updates, receiver) = mpsc::channel(1);
        let (agent, requests) = AgentAuthority::new();
        let proxy = Proxy::new(receiver, agent)
            .with_suspension(token_status.subscribe())
            .with_handover(Arc::clone(&worker.handover));
        proxy.counters().set_config_error(Some("waiting for the first configuration".to_owned()));
        Self { proxy, updates, requests, token_status, worker }
    }

    pub fn counters(&self) -> Arc<Counters> {
        self.proxy.counters()
    }

    /// Runs until `interrupted` returns, then drains open connections. `connect` creates agent
    /// clients. If `threads` is 1, the connections are served on the calling thread.
    pub async fn run(
        self,
        connect: ClientFactory<'_>,
        source: &ProxySource,
        threads: NonZeroUsize,
        mut interrupted: impl AsyncFnMut(),
    ) -> Result<(), SessionError> {
        let Self { proxy, updates, requests, token_status, worker } = self;
        let handover = &*worker.handover;
        let client = || AgentClient::new(connect);
        let (path, body) = match source {
            ProxySource::Registered(id) => (format!("{CONFIG_PATH}/{id}"), None),
            ProxySource::Flags(sidecar) => (CONFIG_PATH.into(), serde_json::to_value(sidecar).ok()),
        };
        let has_outdated_agent = Arc::clone(&worker.has_outdated_agent);
        let watch = ConfigWatch::new(client()?, path, body, proxy.counters(), has_outdated_agent);
        let [a, b, c, d] = [client()?, client()?, client()?, client()?]
            .map(|client| serve_requests(client, &requests, token_status));
        let position = Sender::new(Position::default());
        let counters = proxy.counters();
        let forwarded = position.subscribe();
        let acknowledging = async {
            if let ProxySource::Registered(id) = source {
                let reporting =
                    report_calls(connect, id, forwarded.clone(), || counters.take_calls());
                let others = worker.other_processes.subscribe();
                tokio::join!(
                    acknowledge_updates(connect, id, forwarded, others, &counters),
                    reporting
                );
            }
        };
        let withdraw = CancellationToken::new();
        let withdrawn = CancellationToken::new();
        let tunnelling = Box::pin(async {
            if let ProxySource::Registered(id) = source {
                let sites = counters.connected_sites();
                let reporting =
                    report_tunnels(connect, id, sites, || counters.tunnels(), &withdraw);
                handover.while_owner(reporting).await;
            }
            withdrawn.cancel();
        });
        let workers = (threads.get() > 1).then(|| {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder.worker_threads(threads.get()).enable_all().build()
        });
        let workers = Workers(workers.transpose().map_err(SessionError::Workers)?);
        let stop = CancellationToken::new();
        let mut running = Box::pin(async {
            let running = proxy.run(stop.clone());
            match &workers.0 {
                Some(runtime) => runtime.spawn(running).await.map_err(SessionError::Proxy),
                None => {
                    running.await;
                    Ok(())
                }
            }
        });
        // Updates and authorization continue while connections drain.
        let mut following = Box::pin(async {
            tokio::join!(
                follow(watch, &updates, token_status, &position, handover),
                acknowledging,
                tunnelling,
                a,
                b,
                c,
                d
            );
        });
        tokio::select! {
            result = &mut running => return result,
            () = &mut following => return Ok(()),
            () = interrupted() => {}
            () = wait_until_retired_and_cut_off(handover, &counters) => {}
        }
        withdraw.cancel();
        let leaving = Box::pin(async {
            if !handover.stage().is_owner() {
                return;
            }
            if let ProxySource::Registered(id) = source {
                let others = *worker.other_processes.borrow();
                announce_exit(connect, id, &position.subscribe(), others, &counters).await;
            }
            withdrawn.cancelled().await;
        });
        tokio::select! {
            result = &mut running => return result,
            () = &mut following => return Ok(()),
            _ = tokio::time::timeout(WITHDRAWAL_TIMEOUT, leaving) => {}
        }
        tracing::info!("stopping; draining the open connections");
        stop.cancel();
        tokio::select! {
            result = running => result,
            () = following => Ok(()),
            // A second interrupt exits without draining connections.
            () = interrupted() => Ok(()),
        }
    }
}

/// Waits until a retired process has had no stream for [`CUT_OFF_TIMEOUT`]. It would miss a denial,
/// and no status or check would show that.
async fn wait_until_retired_and_cut_off(handover: &Handover, counters: &Counters) {
    handover.retired().await;
    while tokio::time::timeout(CUT_OFF_TIMEOUT, counters.wait_until_configured()).await.is_ok() {
        tokio::time::sleep(CUT_OFF_INTERVAL).await;
    }
    tracing::warn!("this retired process gets no updates from the agent; closing its connections");
}

/// Passes each update to the proxy, and suspends the proxy while the agent rejects its token.
async fn follow(
    mut watch: ConfigWatch<'_>,
    updates: &mpsc::Sender<Update>,
    token: &TokenStatus,
    position: &Sender<Position>,
    handover: &Handover,
) {
    let mut total = 0;
    let mut removals_index = None;
    let mut plan: Option<Arc<Plan>> = None;
    let mut deregistered_at: Option<Instant> = None;
    loop {
        let event = tokio::select! {
            // Poll `recheck` first, so that an update from before the token was rejected cannot
            // resume the proxy.
            biased;
            () = token.recheck.notified() => {
                watch.restart();
                continue;
            }
            () = handover.retired(), if !watch.is_retired => {
                watch.is_retired = true;
                watch.restart();
                continue;
            }
            event = watch.next() => event,
        };
        // Sending fails only if the proxy has stopped, which ends the session.
        match event {
            Event::Update(update) => {
                deregistered_at = None;
                if let Some(next) = &update.plan {
                    if plan.as_ref().is_none_or(|plan| plan.service != next.service) {
                        tracing::info!("running as the proxy for {}", next.service);
                    }
                    plan = Some(Arc::clone(next));
                }
                removals_index =
                    update.removed_hosts.as_ref().map(|it| it.index).or(removals_index);
                let _ = updates.send(update).await;
                total += 1;
                let (stream, in_stream) = watch.position();
                position.send_replace(Position { stream, in_stream, total, removals_index });
                // Resume only now, so that no connection is checked against stale intentions.
                token.resume();
            }
            Event::TokenRejected => token.suspend(),
            // This event repeats with each attempt to reconnect.
            Event::NotRegistered => {
                let elapsed = deregistered_at.get_or_insert_with(Instant::now).elapsed();
                let Some(plan) = plan.take_if(|_| elapsed >= DEREGISTRATION_GRACE) else {
                    continue;
                };
                let plan = Some(Arc::new(without_http_intentions(Arc::unwrap_or_clone(plan))));
                let _ = updates.send(Update { plan, ..Update::default() }).await;
                total += 1;
            }
        }
    }
}

/// Closes the filter chains that would go on deciding by intentions that are no longer updated.
///
/// Everything else keeps working, because a scheduler deregisters an application before it stops
/// it, and the agent still authorizes each TCP connection.
fn without_http_intentions(mut plan: Plan) -> Plan {
    let chains = plan.listeners.iter_mut().flat_map(|listener| &mut listener.filter_chains);
    for FilterChain { authorization, forwarding, .. } in chains {
        if authorization.is_some() && matches!(forwarding, Forwarding::Http(_)) {
            let reason = "the proxy is no longer registered with the agent".to_owned();
            *forwarding = Forwarding::Closed { reason };
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use bytes::Bytes;
    use mesh::plan::{Acknowledgement, Message};
    use proxy::Stage;
    use tokio::process::Command;

    use super::*;
    use crate::reload::Supervisor;
    use crate::transport::{ApiRequest, Lines, Pending, Transport};

    /// An agent that sends one update on each stream, and collects the acknowledgements.
    struct FakeAgent(Sender<Vec<Acknowledgement>>);

    struct FakeStream(Option<Vec<u8>>);

    impl Transport for FakeAgent {
        fn send(&self, request: &ApiRequest<'_>) -> Pending<'_, Bytes> {
            if request.path.contains("proxy-ack") {
                let ack = serde_json::from_value(request.body.unwrap().clone()).unwrap();
                self.0.send_modify(|acks| acks.push(ack));
            }
            Box::pin(ready(Ok(Bytes::from_static(b"true"))))
        }

        fn open_stream(&self, _: &ApiRequest<'_>) -> Pending<'_, Box<dyn Lines>> {
            let line = Message::Update(Update::default()).encode_with_keys().unwrap();
            let stream: Box<dyn Lines> = Box::new(FakeStream(Some(line)));
            Box::pin(ready(Ok(stream)))
        }

        fn close_idle_connection(&self) {}
    }

    impl Lines for FakeStream {
        fn has_header(&self, _: &str) -> bool {
            true
        }

        fn next_line(&mut self, _: usize) -> Pending<'_, Option<Vec<u8>>> {
            let Some(line) = self.0.take() else { return Box::pin(pending()) };
            Box::pin(ready(Ok(Some(line))))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn retired_process_announces_no_exit() {
        for (stage, announces) in [(Stage::Active, true), (Stage::Retired, false)] {
            let (_supervisor, worker) = Supervisor::new(Command::new("false")).unwrap();
            worker.other_processes.send_replace(2);
            let acks = Sender::new(Vec::<Acknowledgement>::new());
            let connect = || -> Result<Box<dyn Transport>, SessionError> {
                Ok(Box::new(FakeAgent(acks.clone())))
            };
            let interrupted = async || {
                drop(acks.subscribe().wait_for(|acks| !acks.is_empty()).await.unwrap());
                worker.handover.enter(stage);
            };
            let token_status = TokenStatus::default();
            let source = ProxySource::Registered("web".to_owned());
            let session = Session::new(&token_status, &worker);
            let running = Box::pin(session.run(&connect, &source, NonZeroUsize::MIN, interrupted));
            tokio::time::timeout(Duration::from_secs(30), running).await.unwrap().unwrap();
            assert_eq!(acks.borrow().iter().any(|ack| ack.stopping), announces, "{stage:?}");
            assert!(acks.borrow().iter().all(|ack| ack.other_processes == 2));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_retired_process_stops_without_its_agent() {
        let handover = Handover::default();
        let counters = Counters::default();
        let mut cut_off = Box::pin(wait_until_retired_and_cut_off(&handover, &counters));
        for (stage, has_agent, seconds, stops) in [
            (Stage::Active, false, 600, false),
            (Stage::Retired, false, 50, false),
            (Stage::Retired, true, 600, false),
            (Stage::Retired, false, 63, true),
        ] {
            handover.enter(stage);
            counters.set_config_error((!has_agent).then(String::new));
            let result = tokio::time::timeout(Duration::from_secs(seconds), &mut cut_off).await;
            assert_eq!(result.is_ok(), stops, "{stage:?} for {seconds} s");
        }
    }
}
