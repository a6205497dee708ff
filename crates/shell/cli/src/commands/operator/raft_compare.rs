//! `consul operator raft compare`.

use model::comparison::{ComparedServer, Comparison, ComparisonStatus, StateStatus};
use troubleshoot::report::{EXIT_COULD_NOT_RUN, Status};

use crate::client::ClientError;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct RaftCompare {
    http: ClientFlags,
    format: String,
}

impl Subcommand for RaftCompare {
    const PAGE: HelpPage = HelpPage {
        path: "operator raft compare",
        synopsis: "Check that all servers have the same state",
        usage: &["[options]"],
        about: &[
            "Compare the state of all servers now, as the leader also does every hour. A server \
             that differs from the majority stops serving reads until it has repaired itself. The \
             command needs operator:write, and waits up to a minute for a slow server.",
            "$ consul operator raft compare",
            "The exit code is 0 if all servers are equal, 1 if some differ, 2 if the comparison \
             could not be run, and 3 if none differs but some server was not compared. A single \
             server has no other to be compared with.",
        ],
    };
    const FLAG_ERROR_EXIT: u8 = EXIT_COULD_NOT_RUN;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        set.string(&mut self.format, "format", "Output format: pretty or json. Default: pretty.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let could_not_run = |failure: Failure| failure.exit(EXIT_COULD_NOT_RUN);
        if !matches!(self.format.as_str(), "" | "pretty" | "json") {
            let failure = Failure::new("Invalid format, valid formats are {pretty|json}");
            return Err(could_not_run(failure));
        }
        let client = call.client(&self.http).map_err(could_not_run)?;
        let failed = |error: ClientError| {
            let cause = match error {
                ClientError::Status { code: 404, .. } => {
                    "the agent runs Consul or a release before 0.5.0; upgrade it, or ask another \
                     agent with -http-addr"
                        .to_owned()
                }
                error => error.to_string(),
            };
            could_not_run(Failure::new(format!("Error comparing the servers' state: {cause}")))
        };
        let response = client.put("/v1/operator/raft/compare").send_ok().await.map_err(failed)?;
        let comparison: Comparison = response.json().map_err(failed)?;
        let report = if self.format == "json" {
            Report::json(&response.value().map_err(failed)?, Layout::Indented("    "))
        } else {
            Report::text(format_comparison(&comparison))
        };
        let status = match comparison.status {
            ComparisonStatus::Equal => Status::Ok,
            ComparisonStatus::Different => Status::Broken,
            ComparisonStatus::Incomplete => Status::Unknown,
        };
        Ok(report.exit(status.exit_code()))
    }
}

fn format_comparison(comparison: &Comparison) -> String {
    let row = |server: &ComparedServer| {
        let (state, details) = match server.status {
            StateStatus::Equal => ("equal", "-".to_owned()),
            StateStatus::Different => {
                ("different", format!("tables: {}", server.tables.join(", ")))
            }
            StateStatus::Unknown => ("unknown", server.reason.clone()),
        };
        [server.name.to_string(), state.to_owned(), details]
    };
    let heading = ["Node", "State", "Details"].map(str::to_owned);
    let table = columns::table(std::iter::once(heading).chain(comparison.servers.iter().map(row)));
    let verdict = match comparison.status {
        ComparisonStatus::Equal => {
            format!("All servers have the same state at index {}.", comparison.index)
        }
        ComparisonStatus::Different if comparison.has_majority => {
            "A server that differs serves no reads until it has repaired itself. Run consul doctor."
                .to_owned()
        }
        ComparisonStatus::Different => {
            "No state has a majority, so no server is repaired. Run consul doctor.".to_owned()
        }
        ComparisonStatus::Incomplete => {
            "No difference was found, but not all servers could be compared.".to_owned()
        }
    };
    format!("{table}\n\n{verdict}")
}
