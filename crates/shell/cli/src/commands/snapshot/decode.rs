//! `consul snapshot decode`.

use serde_json::json;

use super::{file_argument, source::open_archive};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::{self, Layout};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

/// Amount of output to buffer before printing, in bytes.
const BATCH_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Decode;

impl Subcommand for Decode {
    const PAGE: HelpPage = HelpPage {
        path: "snapshot decode",
        synopsis: "Print the contents of a snapshot as JSON",
        usage: &["FILE"],
        about: &[
            "Print each record in a snapshot file as one line of JSON. For records that contain \
             secrets, the record's data is omitted. KV values are printed, whatever they hold.",
            "$ consul snapshot decode backup.snap | jq 'select(.Type == \"kv\")'",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, _: &mut FlagSet<'a>) {}

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let archive = open_archive(call.environment, &file_argument(call)?)?;
        let line = |kind: &str, data| {
            go_json::to_text(&json!({"Data": data, "Type": kind}), Layout::Compact)
        };
        // Stop the progress line: the records may go to the same terminal.
        call.environment.console.terminal.close();
        let mut lines = vec![line("SnapshotHeader", json!(archive.meta()))];
        let mut size = 0;
        let mut is_stdout_open = true;
        let decoded = archive.each_record(|record| {
            if !is_stdout_open {
                return;
            }
            let text = line(record.kind, record.data);
            size += text.len();
            lines.push(text);
            if size >= BATCH_BYTES {
                is_stdout_open = call.print(&Report::lines(lines.drain(..)));
                size = 0;
            }
        });
        decoded.context("Error extracting snapshot data")?;
        Ok(Report::lines(lines))
    }
}
