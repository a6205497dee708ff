//! The linearizability check of one register's writes and consistent reads.

use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation};
use server::Consistency;

use crate::history::{Outcome, Read, Write};

/// Maximum real time for the search.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
struct RegisterModel;

#[derive(Clone, Debug)]
enum Step {
    Read(u64),
    Write(Write),
}

impl Model for RegisterModel {
    type State = u64;
    type Op = Step;
    type Metadata = ();

    fn init() -> u64 {
        0
    }

    fn step(state: &u64, step: &Step) -> (bool, u64) {
        match step {
            Step::Read(value) => (value == state, *state),
            Step::Write(write) => {
                let matches = write.expected.is_none_or(|expected| expected == *state);
                let is_legal = match write.outcome {
                    Outcome::Applied(_) => matches,
                    Outcome::Mismatch(_) => !matches,
                    Outcome::Unknown | Outcome::Failed => true,
                };
                (is_legal, if matches { write.value } else { *state })
            }
        }
    }
}

pub(crate) fn check(writes: &[Write], reads: &[Read]) -> CheckResult {
    let operation = |call_time, return_time, op| Operation::<RegisterModel> {
        client_id: None,
        call_time,
        return_time,
        op,
        metadata: None,
    };
    let writes = writes.iter().filter_map(|write| {
        let end = match write.outcome {
            Outcome::Applied(end) | Outcome::Mismatch(end) => end.order,
            // Ordered after all reads, the write is one that never took effect.
            Outcome::Unknown => i64::MAX,
            Outcome::Failed => return None,
        };
        Some(operation(write.call.order, end, Step::Write(*write)))
    });
    let reads = reads
        .iter()
        .filter(|read| read.consistency == Consistency::Consistent)
        .map(|read| operation(read.call.order, read.end.order, Step::Read(read.version.value)));
    porcupine_rs::check_operations_timeout(&writes.chain(reads).collect::<Vec<_>>(), TIMEOUT)
}
