//! `consul snapshot restore`.

use model::peering::OMITTED_DIALERS_NOTICE;
use state::restore_report::SUMMARY_PREFIX;
use syntax::duration::GoDuration;

use super::{file_argument, source};
use crate::client::Upload;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Restore {
    http: ClientFlags,
    node_grace: Option<GoDuration>,
    omits_dialers: bool,
    is_dry_run: bool,
}

impl Subcommand for Restore {
    const PAGE: HelpPage = HelpPage {
        path: "snapshot restore",
        synopsis: "Restore the cluster state from a snapshot",
        usage: &["[options] FILE"],
        about: &[
            "Replace the entire state of the cluster, including ACL tokens and certificates, \
             with the contents of a snapshot file. If the snapshot is invalid, nothing is \
             changed. FILE can also be a Raft snapshot file from a server's data directory.",
            "$ consul snapshot restore -dry-run backup.snap",
            "$ consul snapshot restore backup.snap",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        let doc = "Grace period for the agents of restored nodes to join this cluster, such as \
            72h. Nodes whose agents have not joined by the end of this period are removed from \
            the catalog. Default: 24h.";
        set.duration_with_days(&mut self.node_grace, "node-grace", doc);
        let doc = "Leave out the peerings that this cluster would dial, and their imported \
            services. Use this for a test restore while the original cluster is running.";
        set.switch(&mut self.omits_dialers, "omit-dialing-peerings", doc);
        let doc = "Change nothing, and show the snapshot's cluster, datacenter and date, and each \
            peer whose access would change.";
        set.switch(&mut self.is_dry_run, "dry-run", doc);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let (file, size) = source::open(call.environment, &file_argument(call)?)?;
        let client = call.client(&self.http)?;
        let progress = call.environment.console.terminal.start("Uploading snapshot", size);
        let (path, done_message) = if self.is_dry_run {
            ("/v1/snapshot/dry-run", "The server is verifying the snapshot")
        } else {
            ("/v1/snapshot", "The server is verifying and restoring the snapshot")
        };
        let request = client.put(path).query("summary", "true");
        let grace = self.node_grace.map(|it| it.to_string()).unwrap_or_default();
        let request = request.query_if_set("node-grace", &grace);
        let omit = if self.omits_dialers { "true" } else { "" };
        let request = request.query_if_set("omit-dialing-peerings", omit);
        let request = request.upload(Upload { file, remaining: size, progress, done_message });
        if self.is_dry_run {
            let checked = request.send_optional().await.context("Error checking snapshot")?;
            let checked = checked.ok_or_else(|| {
                Failure::new("Nothing was restored: the agent has no dry run; upgrade it first")
            })?;
            let title = "Dry run: nothing was changed. A restore would report:";
            return Ok(Report::lines([title].into_iter().chain(printable(&checked.body).lines())));
        }
        let restored = request.send_ok().await.context("Error restoring snapshot")?;
        let body = printable(&restored.body);
        if self.omits_dialers && !body.lines().any(|it| it.starts_with(OMITTED_DIALERS_NOTICE)) {
            return Err(Failure::new(
                "The snapshot was restored with its peerings, because an agent does not support \
                 -omit-dialing-peerings; stop this cluster or isolate it from its peers",
            ));
        }
        let mut report = Report::text("Restored snapshot");
        // Prefer the warnings in the response body, because the headers carry only the first few.
        // Older agents send only the headers.
        if restored.body.is_empty() {
            return Ok(report.warnings(restored.warnings()));
        }
        let mut lines = body.lines().peekable();
        if let Some(summary) = lines.next_if(|line| line.starts_with(SUMMARY_PREFIX)) {
            report = report.notice(summary);
        }
        Ok(report.warnings(lines))
    }
}

fn printable(body: &[u8]) -> String {
    String::from_utf8_lossy(body).replace(|c: char| c.is_control() && c != '\n', "\u{fffd}")
}
