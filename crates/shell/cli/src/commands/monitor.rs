//! `consul monitor`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};
use crate::system::interrupt::Interrupt;

pub(crate) struct Monitor {
    http: ClientFlags,
    log_level: String,
    log_json: bool,
}

impl Default for Monitor {
    fn default() -> Self {
        Self { http: ClientFlags::default(), log_level: "INFO".to_owned(), log_json: false }
    }
}

impl Subcommand for Monitor {
    const PAGE: HelpPage = HelpPage {
        path: "monitor",
        synopsis: "Stream an agent's logs",
        usage: &["[options]"],
        about: &["Stream the agent's log messages until interrupted. The -log-level flag is \
             independent of the agent's configured log level, so you can view debug messages \
             without restarting the agent."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.string(
            &mut self.log_level,
            "log-level",
            "Minimum log level to show: trace, debug, info, warn or err. Default: info.",
        );
        set.switch(&mut self.log_json, "log-json", "Print each log message as JSON.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let context =
            if self.log_json { "Error starting JSON monitor" } else { "Error starting monitor" };
        let mut interrupt = Interrupt::listen().context(context)?;
        let client = call.client(&self.http)?;
        let mut request = client.get("/v1/agent/monitor").query_if_set("loglevel", &self.log_level);
        if self.log_json {
            request = request.query("logjson", "true");
        }
        let mut lines = tokio::select! {
            lines = request.send_lines() => lines.context(context)?,
            () = interrupt.wait() => return Ok(Report::silent()),
        };
        loop {
            tokio::select! {
                () = interrupt.wait() => return Ok(Report::silent()),
                line = lines.next() => match line {
                    Some(line) if call.print(&Report::text(&line)) => {}
                    Some(_) => return Ok(Report::silent()),
                    None => return Ok(stream_ended_report()),
                },
            }
        }
    }
}

fn stream_ended_report() -> Report {
    let text = "\nRemote side ended the monitor! This usually means that the\n\
                remote side has exited or crashed.";
    Report::text(text).exit(1)
}
