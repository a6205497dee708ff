//! Replays the recorded steps in order against two agents of the binary under test.

use std::time::{Duration, Instant};

use product_tests::poll;

use crate::compare::compare;
use crate::difference::Difference;
use crate::names::NameSet;
use crate::pair::ClusterPair;
use crate::step::{Request, Response, Step};
use crate::table::KnownDifferences;
use crate::{barrier, token};

/// Maximum time to retry a read until it reflects the latest change.
const READ_RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for the whole replay, so that a hung agent does not time out separately at every step.
/// It is shorter than the ten-minute TTL of the scenario's health checks.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(500);

/// Result of one step.
#[derive(Debug)]
pub(crate) struct StepOutcome {
    pub(crate) id: String,
    pub(crate) chapter: String,
    /// All differences from the recording, including those listed as known.
    pub(crate) differences: Vec<Difference>,
}

/// Replays every step and returns the outcomes. A step is not retried for differences that `table`
/// lists as known.
pub(crate) fn replay(
    pair: &ClusterPair,
    names: NameSet,
    steps: &[Step],
    table: &KnownDifferences,
) -> Vec<StepOutcome> {
    let started = Instant::now();
    let mut replayer = Replayer { pair, names, table, tokens: Vec::new() };
    let run_step = |step: &Step| {
        let differences = if started.elapsed() > REPLAY_TIMEOUT {
            let error = format!("skipped: the replay exceeded {REPLAY_TIMEOUT:?}");
            vec![Difference::changed("answer", "one", &error)]
        } else {
            replayer.run_step(step)
        };
        StepOutcome { id: step.id.clone(), chapter: step.chapter().to_owned(), differences }
    };
    steps.iter().map(run_step).collect()
}

/// State of a replay in progress.
struct Replayer<'a> {
    pair: &'a ClusterPair,
    names: NameSet,
    table: &'a KnownDifferences,
    /// Each recorded peering token, paired with the corresponding token generated in this run.
    tokens: Vec<(String, String)>,
}

impl Replayer<'_> {
    /// Runs one step and returns its differences. A read-only step is retried until only known
    /// differences remain or the retries time out.
    fn run_step(&mut self, step: &Step) -> Vec<Difference> {
        let mut found = Vec::new();
        for barrier in barrier::barriers_before(&step.id) {
            if let Err(error) = barrier.wait(self.pair, self.names) {
                found.push(Difference::changed("waited for", "the expected state", &error));
            }
        }
        let request = substitute_tokens(&step.request, &self.tokens);
        let retry_timeout = if step.is_repeatable() { READ_RETRY_TIMEOUT } else { Duration::ZERO };
        let mut last = (None, Vec::new());
        // Ignore a poll timeout: the last attempt is reported whether or not it matches.
        let _ = poll::until(retry_timeout, || {
            last = self.attempt(step, &request);
            if self.table.unlisted(&step.id, &last.1).is_empty() { Ok(()) } else { Err(()) }
        });
        let (response, differences) = last;
        self.tokens
            .extend(response.iter().flat_map(|response| token_pairs(&step.response, response)));
        found.extend(differences);
        found
    }

    fn attempt(&self, step: &Step, request: &Request) -> (Option<Response>, Vec<Difference>) {
        match self.pair.execute(step.cluster, request) {
            Ok(response) => {
                let differences =
                    compare(&step.request, &step.response, &response, &self.pair.normalizer);
                let differences = differences
                    .into_iter()
                    .map(|difference| difference.translate_to_set_a(self.names));
                (Some(response), differences.collect())
            }
            Err(error) => (None, vec![Difference::changed("answer", "one", &error)]),
        }
    }
}

/// Pairs the tokens in a recorded response with those in the replayed response, by position.
pub(crate) fn token_pairs(golden: &Response, replayed: &Response) -> Vec<(String, String)> {
    let text = |response: &Response| match response {
        Response::Http { body, .. } => body.clone(),
        Response::Command { stdout, .. } => stdout.clone(),
        Response::Dig(_) => String::new(),
    };
    let (golden, replayed) = (text(golden), text(replayed));
    let pairs = token::find_all(&golden).into_iter().zip(token::find_all(&replayed));
    pairs.map(|(expected, actual)| (expected.to_owned(), actual.to_owned())).collect()
}

/// Returns `request` with the recorded tokens replaced by those generated in this run.
pub(crate) fn substitute_tokens(request: &Request, tokens: &[(String, String)]) -> Request {
    let substitute = |text: &String| {
        tokens.iter().fold(text.clone(), |text, (expected, actual)| text.replace(expected, actual))
    };
    match request {
        Request::Http { method, path, body } => {
            Request::Http { method: method.clone(), path: path.clone(), body: substitute(body) }
        }
        Request::Command(argv) => Request::Command(argv.iter().map(substitute).collect()),
        Request::Dig { .. } => request.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn substitutes_captured_token_in_later_steps() {
        let [expected, replayed] = ["a", "b"].map(|letter| format!("eyJ{}", letter.repeat(50)));
        let response = |token: &str| Response::Command {
            exit: 0,
            stdout: format!("{token}\n"),
            stderr: String::new(),
        };
        let tokens = token_pairs(&response(&expected), &response(&replayed));
        let argv = |token: &str| Request::Command(vec!["establish".into(), token.into()]);
        assert_eq!(substitute_tokens(&argv(&expected), &tokens), argv(&replayed));
    }
}
