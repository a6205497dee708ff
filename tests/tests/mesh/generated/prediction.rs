//! Compares the preview of a write with the effect that the write then has on the calls.

use std::fmt;
use std::time::{Duration, Instant};

use product_tests::mesh::{self, MANAGEMENT_TOKEN, MeshCluster};
use product_tests::poll;
use serde_json::{Value, json};

use super::agreement::{LOOKBACK, Outcome};
use super::caller::Caller;
use crate::preview::{REJECTED_REQUEST, Write, preview};

/// The kinds of unknown that can concern the test's pair. It has sidecars, its token reads
/// everything, and it has been calling, so a short history is no excuse either.
const EXCUSES: [&str; 3] = ["requests", "settings", "not-reporting"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Accuracy {
    /// The preview listed the pair, and its calls fail.
    Predicted,
    /// The calls ended, and the preview said that it could not evaluate them.
    Excused,
    /// The calls continue, and the preview's verdict was that none would end.
    Harmless,
    /// The calls continue, and the preview's verdict was another one.
    Doubted,
    /// The calls failed before the write too.
    AlreadyFailing,
    /// The preview and the calls differ during a fault that is not in the store. A proxy without
    /// its token, for example, misses the write or fails later.
    Masked,
    Missed,
    FalseAlarm,
}

impl Accuracy {
    pub(super) const fn is_wrong(self) -> bool {
        matches!(self, Self::Missed | Self::FalseAlarm)
    }
}

/// The preview of a write that has since been made.
pub(super) struct Prediction {
    /// The source and the destination, as the cluster of the write names them.
    ends: [&'static str; 2],
    preview: Value,
    before: Outcome,
}

impl Prediction {
    /// Previews a write and makes it. Panics unless both are accepted, or rejected alike.
    pub(super) fn write(
        cluster: &MeshCluster,
        write: &Write,
        caller: &Caller,
    ) -> Result<Self, String> {
        let previewed = mesh::wait("the preview gets a result", || {
            let reply = preview(cluster, MANAGEMENT_TOKEN, std::slice::from_ref(write));
            let is_result = reply.status == 200 || reply.header(REJECTED_REQUEST).is_some();
            if is_result { Ok(reply) } else { Err(format!("{write:?}: {reply:?}")) }
        });
        let before = current_outcome(caller);
        let real = write.send(cluster, MANAGEMENT_TOKEN)?;
        assert_eq!(previewed.status, real.status, "{write:?}: {previewed:?}, but {real:?}");
        if real.status != 200 {
            assert_eq!(previewed.body, real.body, "{write:?}");
            return Err(format!("{} {}", real.status, real.body));
        }
        let is_caller = cluster.name == "west";
        let ends = if is_caller { ["web", "peer:east/api"] } else { ["peer:west/web", "api"] };
        Ok(Self { ends, preview: previewed.json(), before })
    }

    /// Evaluates the preview by `after`. If they differ, the calls have `timeout` to follow the
    /// write, or to recover from a failure that does not last.
    pub(super) fn check(&self, after: Outcome, caller: &Caller, timeout: Duration) -> Accuracy {
        let mut first = Some(after);
        let result = poll::until(timeout, || {
            let accuracy = self.accuracy(first.take().unwrap_or_else(|| current_outcome(caller)));
            if accuracy.is_wrong() { Err(accuracy) } else { Ok(accuracy) }
        });
        result.unwrap_or_else(|wrong| wrong)
    }

    fn accuracy(&self, after: Outcome) -> Accuracy {
        let [source, destination] = self.ends;
        let rows = |list: &str| self.preview[list].as_array().unwrap().iter();
        let is_listed =
            rows("EndedCalls").any(|it| it["Source"] == source && it["Destination"] == destination);
        let is_excused = rows("Unknowns").any(|unknown| {
            EXCUSES.iter().any(|kind| unknown["Kind"] == *kind)
                && unknown["Destination"].as_str().is_none_or(|name| self.ends.contains(&name))
        });
        let verdict = &self.preview["Verdict"];
        match (self.before, after) {
            (_, Outcome::AllSucceed | Outcome::SomeFail) if is_listed => Accuracy::FalseAlarm,
            (Outcome::SomeFail, Outcome::SomeFail) | (Outcome::AllFail, _) => {
                Accuracy::AlreadyFailing
            }
            (_, Outcome::AllSucceed) if verdict == "ends-no-calls" => Accuracy::Harmless,
            (_, Outcome::AllSucceed) => Accuracy::Doubted,
            _ if is_listed && verdict == "ends-calls" => Accuracy::Predicted,
            _ if is_excused && verdict != "ends-no-calls" => Accuracy::Excused,
            _ => Accuracy::Missed,
        }
    }
}

impl fmt::Display for Prediction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "calls before: {:?}\npreview: {:#}", self.before, self.preview)
    }
}

fn current_outcome(caller: &Caller) -> Outcome {
    let now = Instant::now();
    Outcome::of(&caller.wait_for_call_after(now), now - LOOKBACK).0
}

#[test]
fn only_an_unknown_about_the_pair_excuses_ended_calls() {
    let result = |verdict: &str, ended: Value, unknowns: Value| json!({"Verdict": verdict, "EndedCalls": ended, "Unknowns": unknowns});
    let unknown = |kind: &str, name: Option<&str>| {
        result("unknown", json!([]), json!([{"Kind": kind, "Destination": name}]))
    };
    let ends = |source: &str| {
        result("ends-calls", json!([{"Source": source, "Destination": "api"}]), json!([]))
    };
    let safe = || result("ends-no-calls", json!([]), json!([]));
    for (preview, after, expected) in [
        (ends("peer:west/web"), Outcome::AllFail, Accuracy::Predicted),
        (ends("peer:west/web"), Outcome::AllSucceed, Accuracy::FalseAlarm),
        (ends("web"), Outcome::AllFail, Accuracy::Missed),
        (safe(), Outcome::AllSucceed, Accuracy::Harmless),
        (safe(), Outcome::SomeFail, Accuracy::Missed),
        (unknown("requests", Some("api")), Outcome::SomeFail, Accuracy::Excused),
        (unknown("settings", None), Outcome::AllFail, Accuracy::Excused),
        (unknown("settings", None), Outcome::AllSucceed, Accuracy::Doubted),
        (unknown("settings", Some("spare")), Outcome::AllFail, Accuracy::Missed),
        (unknown("short-history", None), Outcome::AllFail, Accuracy::Missed),
    ] {
        let before = Outcome::AllSucceed;
        let prediction = Prediction { ends: ["peer:west/web", "api"], preview, before };
        assert_eq!(prediction.accuracy(after), expected, "{prediction}");
    }
}
