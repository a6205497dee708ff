//! Replays the recorded steps in order against two agents of the binary under test.

use std::time::{Duration, Instant};

use product_tests::poll;

use crate::compare::compare;
use crate::difference::Difference;
use crate::names::Names;
use crate::pair::Pair;
use crate::step::{Answer, Request, Step};
use crate::table::Table;
use crate::{barrier, token};

/// Time for which a read is retried until it reflects the latest change.
const SETTLING: Duration = Duration::from_secs(60);

/// Timeout for the whole replay, so that a hung agent does not time out at every step. It is below
/// the ten-minute TTL of the scenario's checks.
const STORY: Duration = Duration::from_secs(500);

/// Result of one step.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) id: String,
    pub(crate) chapter: String,
    /// All differences, including known ones.
    pub(crate) found: Vec<Difference>,
}

/// Runs every step. Differences listed in `table` do not cause retries.
pub(crate) fn replay(pair: &Pair, names: Names, steps: &[Step], table: &Table) -> Vec<Outcome> {
    let begun = Instant::now();
    let mut story = Story { pair, names, table, tokens: Vec::new() };
    let tell = |step: &Step| {
        let found = if begun.elapsed() > STORY {
            let why = format!("skipped: the replay exceeded {STORY:?}");
            vec![Difference::new("answer", "one", &why)]
        } else {
            story.tell(step)
        };
        Outcome { id: step.id.clone(), chapter: step.chapter().to_owned(), found }
    };
    steps.iter().map(tell).collect()
}

/// State of a replay in progress.
struct Story<'a> {
    pair: &'a Pair,
    names: Names,
    table: &'a Table,
    /// Recorded peering tokens paired with ours.
    tokens: Vec<(String, String)>,
}

impl Story<'_> {
    /// Runs one step, retrying a read until it has no unlisted differences.
    fn tell(&mut self, step: &Step) -> Vec<Difference> {
        let mut found = Vec::new();
        for barrier in barrier::before(&step.id) {
            if let Err(why) = barrier.wait(self.pair, self.names) {
                found.push(Difference::new("waited for", "a state", &why));
            }
        }
        let request = with_tokens(&step.request, &self.tokens);
        let window = if step.is_repeatable() { SETTLING } else { Duration::ZERO };
        let mut last = (None, Vec::new());
        // Use the last attempt, whether it matched or timed out.
        let _ = poll::until(window, || {
            last = self.attempt(step, &request);
            if self.table.unlisted(&step.id, &last.1).is_empty() { Ok(()) } else { Err(()) }
        });
        let (answer, differences) = last;
        self.tokens.extend(answer.iter().flat_map(|answer| captured(&step.answer, answer)));
        found.extend(differences);
        found
    }

    fn attempt(&self, step: &Step, request: &Request) -> (Option<Answer>, Vec<Difference>) {
        match self.pair.ask(step.cluster, request) {
            Ok(answer) => {
                let found = compare(&step.request, &step.answer, &answer, &self.pair.view);
                let found = found.into_iter().map(|one| one.in_words_of_a(self.names));
                (Some(answer), found.collect())
            }
            Err(why) => (None, vec![Difference::new("answer", "one", &why)]),
        }
    }
}

/// Pairs the tokens in a recorded response with ours, by position.
fn captured(golden: &Answer, ours: &Answer) -> Vec<(String, String)> {
    let text = |answer: &Answer| match answer {
        Answer::Http { body, .. } => body.clone(),
        Answer::Command { stdout, .. } => stdout.clone(),
        Answer::Dig(_) => String::new(),
    };
    let (golden, ours) = (text(golden), text(ours));
    let pairs = token::all(&golden).into_iter().zip(token::all(&ours));
    pairs.map(|(theirs, own)| (theirs.to_owned(), own.to_owned())).collect()
}

/// Returns `request` with the recorded tokens replaced by ours.
fn with_tokens(request: &Request, tokens: &[(String, String)]) -> Request {
    let say = |text: &String| {
        tokens.iter().fold(text.clone(), |text, (theirs, own)| text.replace(theirs, own))
    };
    match request {
        Request::Http { method, path, body } => {
            Request::Http { method: method.clone(), path: path.clone(), body: say(body) }
        }
        Request::Command(argv) => Request::Command(argv.iter().map(say).collect()),
        Request::Dig { .. } => request.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn substitutes_captured_token_in_later_steps() {
        let [theirs, ours] = ["a", "b"].map(|letter| format!("eyJ{}", letter.repeat(50)));
        let answer = |token: &str| Answer::Command {
            exit: 0,
            stdout: format!("{token}\n"),
            stderr: String::new(),
        };
        let tokens = captured(&answer(&theirs), &answer(&ours));
        let argv = |token: &str| Request::Command(vec!["establish".into(), token.into()]);
        assert_eq!(with_tokens(&argv(&theirs), &tokens), argv(&ours));
    }
}
