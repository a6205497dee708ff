//! Records the failures that the agent's components raise, whatever the log level is, and reports
//! them as findings.

use std::{
    fmt::Write,
    sync::Arc,
    time::{Duration, Instant},
};

use failures::{Failure, FailureRecord, Signal};
use log_lines::line_from_event;
use parking_lot::Mutex;
use serde_json::Value;
use throttle::LogThrottle;
use tracing::Event;
use troubleshoot::{
    cluster::{failures::finding, one_line},
    report::{Code, Finding},
};

/// Minimum time between two requests that the failing components retry, in seconds.
const RETRY_SECONDS: u64 = 2;
/// Time for which a report waits for those retries.
const RETRY_WAIT: Duration = Duration::from_millis(300);

/// A shared record of the lasting failures of this process, for `consul doctor`.
#[derive(Clone, Debug)]
pub struct LoggedFailures {
    record: Arc<Mutex<FailureRecord>>,
    retries: Arc<LogThrottle<RETRY_SECONDS>>,
    epoch: Instant,
}

impl Default for LoggedFailures {
    fn default() -> Self {
        Self { record: Arc::default(), retries: Arc::default(), epoch: Instant::now() }
    }
}

impl LoggedFailures {
    /// The `tracing` target of the events that clear a failure. They are never printed.
    pub const CLEARED: &str = failures::CLEARED;

    /// Records a warning, an error, or an event that clears a failure.
    pub fn observe(&self, event: &Event<'_>) {
        match Signal::of(event) {
            Some(Signal::Raise { failure, subject }) => {
                let text = describe_event(event);
                self.record.lock().raise(failure, one_line(&subject), text, self.epoch.elapsed());
            }
            Some(Signal::Clear { failure, subject }) => {
                self.record.lock().clear(failure, subject.as_deref().map(one_line).as_deref());
            }
            None => {}
        }
    }

    /// Returns one finding for each kind of failure that the agent `node` has. The failing
    /// components try again first, so that a failure is not reported after its repair.
    pub(crate) async fn findings(&self, node: &str) -> Vec<Finding> {
        if self.awaits_retry() && self.retries.admit(Instant::now()).is_some() {
            failures::request_retry();
            tokio::time::sleep(RETRY_WAIT).await;
        }
        self.current_findings(node)
    }

    fn awaits_retry(&self) -> bool {
        let record = self.record.lock();
        let mut retried = Failure::ALL.iter().filter(|failure| failure.retries_on_request());
        retried.any(|failure| !record.current(*failure, self.epoch.elapsed()).is_empty())
    }

    fn current_findings(&self, node: &str) -> Vec<Finding> {
        let record = self.record.lock();
        let report = |failure: &Failure| {
            let (code, summary) = describe(*failure);
            let messages = record.current(*failure, self.epoch.elapsed());
            // Another agent causes these, and is where to repair them.
            let is_remote = matches!(
                failure,
                Failure::JoinRefused
                    | Failure::Gossip
                    | Failure::Rpc
                    | Failure::Membership
                    | Failure::ProxyToken
            );
            let found = finding(code, format!("{node} {summary}"), &messages)?;
            Some(if is_remote { found } else { found.on_host(node) })
        };
        Failure::ALL.iter().filter_map(report).collect()
    }
}

fn describe_event(event: &Event<'_>) -> String {
    let line = line_from_event(event);
    let mut text = line.message;
    // Omit the `output` field: the output of a program or an endpoint may hold secrets, and
    // `consul doctor` sends this text to other machines.
    for (name, value) in line.fields.iter().filter(|(name, _)| *name != "output") {
        let _ = match value {
            Value::String(value) => write!(text, "; {name}: {value}"),
            value => write!(text, "; {name}: {value}"),
        };
    }
    one_line(&text)
}

/// Returns the code of a failure, and the summary that follows the agent's name.
const fn describe(failure: Failure) -> (Code, &'static str) {
    match failure {
        Failure::Repeated => (Code::FailureRepeated, "keeps logging a failure"),
        Failure::Sync => (Code::FailureSync, "cannot sync its services and checks to the catalog"),
        Failure::Join => (Code::FailureJoin, "cannot join the addresses in its retry_join"),
        Failure::JoinRefused => (Code::JoinRefused, "refuses an agent that tries to join"),
        Failure::Gossip => (Code::FailureGossip, "has errors in gossip"),
        Failure::Rpc => (Code::FailureRpc, "rejects connections to its RPC port"),
        Failure::Membership => (Code::FailureMembership, "cannot add a member to the cluster"),
        Failure::AgentCa => (Code::FailureAgentCa, "cannot renew its certificate files"),
        Failure::TokenRotation => {
            (Code::FailureTokenRotation, "cannot finish the rotation of its host's ACL tokens")
        }
        Failure::Reload => {
            (Code::FailureReload, "could not reload, and runs with its previous configuration")
        }
        Failure::RestartNeeded => {
            (Code::FailureRestartNeeded, "has changed settings that are not in effect")
        }
        Failure::Definition => {
            (Code::FailureDefinition, "could not apply a definition from its configuration")
        }
        Failure::Startup => (Code::FailureStartup, "runs without a part of its configuration"),
        Failure::Check => (Code::FailureCheck, "cannot run a health check"),
        Failure::Recursors => (Code::FailureRecursors, "gets no result from its DNS recursors"),
        Failure::Watch => (Code::FailureWatch, "cannot read the data of a watch"),
        Failure::WatchHandler => (Code::FailureWatchHandler, "cannot run the handler of a watch"),
        Failure::Audit => (Code::FailureAudit, "drops lines of its audit log"),
        Failure::Telemetry => (Code::FailureTelemetry, "cannot send its metrics"),
        Failure::Storage => (Code::FailureStorage, "cannot write a file in its data_dir"),
        Failure::LostFile => (Code::FailureLostFile, "has lost a file that its next start needs"),
        Failure::AutoEncrypt => {
            (Code::FailureAutoEncrypt, "cannot obtain its certificate from the servers")
        }
        Failure::Leaf => (Code::FailureLeaf, "cannot renew the certificates of its services"),
        Failure::Proxy => (Code::FailureProxy, "cannot configure a proxy"),
        Failure::ProxyToken => (
            Code::FailureProxyToken,
            "rejects the token of an Envoy at a Consul agent, which may still admit callers \
                  that intentions deny",
        ),
        Failure::Connections => {
            (Code::FailureConnections, "rejects HTTP connections over its limit")
        }
        Failure::AuthMethod => {
            (Code::FailureAuthMethod, "cannot reach the provider of an auth method")
        }
    }
}

#[cfg(test)]
mod tests {
    use failures::{notice, raise};
    use tracing::Subscriber;
    use tracing_subscriber::{
        Layer,
        layer::{Context, SubscriberExt},
    };

    use super::*;

    struct Observer(LoggedFailures);

    impl<S: Subscriber> Layer<S> for Observer {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            if event.metadata().target() == LoggedFailures::CLEARED
                || *event.metadata().level() <= tracing::Level::WARN
            {
                self.0.observe(event);
            }
        }
    }

    fn observed() -> (LoggedFailures, tracing::subscriber::DefaultGuard) {
        // With a single subscriber, `tracing` lets another test's thread disable a shared log site.
        let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::default());
        let logged = LoggedFailures::default();
        let subscriber = tracing_subscriber::registry().with(Observer(logged.clone()));
        (logged, tracing::subscriber::set_default(subscriber))
    }

    #[test]
    fn type_decides_the_finding_whatever_the_module_and_the_wording() {
        let (logged, _guard) = observed();
        raise!(warn, target: "renamed::module", Failure::Storage, "a", "reworded");
        raise!(
            error,
            Failure::Storage,
            "b",
            output = "secret",
            path = "x",
            "{}",
            "\u{1b}".repeat(9)
        );
        notice!(error, "no failure");
        let findings = logged.current_findings("c1");
        assert_eq!(Vec::from_iter(findings.iter().map(|it| it.code.as_str())), ["failure.storage"]);
        assert!(findings[0].evidence[0].ends_with(" ago: reworded"), "{findings:?}");
        assert!(findings[0].evidence[1].ends_with("  ; path: x"), "{findings:?}");
        assert_eq!(findings[0].remedy.host, "c1");
        Failure::Storage.clear("a");
        assert_eq!(logged.current_findings("c1")[0].evidence.len(), 1);
        Failure::Storage.clear_all();
        assert!(logged.current_findings("c1").is_empty());
    }

    #[test]
    fn only_an_event_that_is_no_notice_falls_back_to_repetition() {
        let (logged, _guard) = observed();
        // Moving the epoch back advances the record's clock.
        for seconds in [0, 3, 6] {
            let epoch = logged.epoch.checked_sub(Duration::from_secs(seconds)).unwrap();
            let later = Observer(LoggedFailures { epoch, ..logged.clone() });
            tracing::subscriber::with_default(tracing_subscriber::registry().with(later), || {
                notice!(warn, "a notice");
                tracing::warn!("a new message");
            });
        }
        let findings = logged.current_findings("c1");
        assert_eq!((findings.len(), findings[0].evidence.len()), (1, 1));
        assert_eq!(findings[0].code, Code::FailureRepeated);
        assert!(findings[0].evidence[0].ends_with("a new message"));
    }

    #[tokio::test(start_paused = true)]
    async fn repaired_failure_is_retried_before_it_is_reported() {
        let (logged, _guard) = observed();
        raise!(warn, Failure::Leaf, "", "Vault is sealed");
        assert_eq!(logged.current_findings("c1").len(), 1);
        let component = async {
            failures::sleep_until_retry(Duration::from_secs(30)).await;
            Failure::Leaf.clear_all();
        };
        let ((), findings) = tokio::join!(biased; component, logged.findings("c1"));
        assert!(findings.is_empty());
    }
}
