//! `consul migrate status`.

use migration::{Phase, Progress, RollbackStep, Step, harm, progress};
use model::member::tag;
use serde_json::json;

use super::driver::Driver;
use super::rollback_step;
use super::view::{Member, Program, View, names};
use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

/// Maximum number of client agents that the text names for each program.
const MAX_NAMES: usize = 10;

#[derive(Default)]
pub(crate) struct Status {
    http: ClientFlags,
    format: Option<String>,
}

impl Subcommand for Status {
    const PAGE: HelpPage = HelpPage {
        path: "migrate status",
        synopsis: "Show the phase of a migration and the next step",
        usage: &["[options]"],
        about: &["Show which program each agent runs, and how to finish or abort a migration or \
                  rollback. A Proconsul server responds even while the cluster has no leader."],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.optional_string(&mut self.format, "format", "string", "Output format: pretty or json.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = self.format.as_deref().unwrap_or("pretty");
        if !matches!(format, "pretty" | "json") {
            return Err(Failure::new(format!("Invalid format {format:?}; use pretty or json")));
        }
        let client = call.client(&self.http)?;
        let view = View::read(&client).await?;
        let advice = Advice::read(&client, &view, Program::Proconsul).await;
        let clients = client_agents(&client).await;
        if format == "json" {
            let clients =
                clients.map(|[theirs, ours]| json!({"Consul": theirs, "Proconsul": ours}));
            let status = json!({
                "Phase": advice.phase, "Harm": advice.harm, "Next": advice.next, "Abort": advice.abort,
                "Servers": view.servers, "ClientAgents": clients,
            });
            return Ok(Report::json(&status, Layout::Indented("    ")));
        }
        let clients = match clients {
            Some([theirs, ours]) => {
                format!("{} on Consul, {} on Proconsul", summarize(&theirs), summarize(&ours))
            }
            None => "unknown; listing them needs a leader and node:read".to_owned(),
        };
        Ok(Report::text(format!("{}\n\nClient agents: {clients}\n{advice}", view.table())))
    }
}

/// Returns the names of Consul's client agents and of ours.
async fn client_agents(client: &Client) -> Option<[Vec<String>; 2]> {
    // Limit the wait, because without a leader the agent tries to resolve the token until the RPC
    // times out.
    let members = tokio::time::timeout(std::time::Duration::from_secs(2), Member::list(client));
    let mut members = members.await.ok()?.ok().filter(|members| !members.is_empty())?;
    members.retain(|member| !member.tags.contains_key(tag::RPC_PORT));
    Some([false, true].map(|is_ours| {
        let members = members.iter().filter(|member| member.is_proconsul() == is_ours);
        members.map(|member| member.name.clone()).collect()
    }))
}

fn summarize(names: &[String]) -> String {
    match names.len() {
        count @ 1..=MAX_NAMES => format!("{count} ({})", names.join(", ")),
        count => count.to_string(),
    }
}

/// Appends the current status to the failure of a migration or rollback.
pub(super) async fn append_status(driver: &Driver<'_, '_>, failure: Failure) -> Failure {
    failure.append(&match driver.view.reread(&driver.client).await {
        Ok(view) => {
            let advice = Advice::read(&driver.client, &view, driver.target).await;
            format!("\n\n{}\n\n{advice}", view.table())
        }
        Err(error) => format!("\n{error}\nNext:  start this agent, then run the command again"),
    })
}

struct Advice {
    /// The phase of the migration, or `None` if the agent cannot tell.
    phase: Option<Phase>,
    harm: Option<String>,
    next: String,
    abort: Option<String>,
}

impl Advice {
    /// `target` is the program that the operator wants, which the states do not show in an abort.
    async fn read(client: &Client, view: &View, target: Program) -> Self {
        if let Some(server) = &view.better_source {
            let next = format!("run `consul migrate status` on {server}, which knows the phase");
            return Self { phase: None, harm: None, next, abort: None };
        }
        let Progress { phase, next } = progress(&view.servers);
        let is_aborting = target == Program::Consul
            && matches!(phase, Phase::NotStarted | Phase::Standby | Phase::Fenced);
        let next = match (phase, next) {
            _ if is_aborting || phase == Phase::RollingBack => {
                match rollback_step::next(client, view).await {
                    step @ RollbackStep::Done => step.to_string(),
                    step => format!("{step}; `consul migrate rollback` continues"),
                }
            }
            (Phase::Committed, Step::Restart(servers)) => format!(
                "stop Consul on {} now, then start Proconsul there; `consul migrate run` does both",
                names(&servers, " and ")
            ),
            (Phase::NotStarted, Step::Restart(_)) => {
                "run `consul migrate run` on a follower".into()
            }
            (_, step @ Step::Restart(_)) => format!("{step}; `consul migrate run` continues"),
            (_, step) => step.to_string(),
        };
        let abort = match phase {
            _ if is_aborting => None,
            Phase::Standby | Phase::Fenced => {
                Some("run `consul migrate rollback`, which starts Consul on the standbys again")
            }
            Phase::Committing | Phase::Committed => {
                Some("finish the migration, then run `consul migrate rollback`")
            }
            Phase::RollingBack if rollback_step::can_cancel(view) => {
                Some("run `consul migrate rollback -cancel`")
            }
            Phase::NotStarted | Phase::Complete | Phase::RollingBack => None,
        };
        match super::single::abort_advice(client, view).await {
            None => {
                let harm = harm(&view.servers);
                Self { phase: Some(phase), harm, next, abort: abort.map(str::to_owned) }
            }
            abort => {
                let harm = Some("reads and writes have stopped".to_owned());
                Self { phase: Some(Phase::Fenced), harm, next, abort }
            }
        }
    }
}

impl std::fmt::Display for Advice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(phase) = self.phase {
            writeln!(f, "Phase: {phase}")?;
        }
        if let Some(harm) = &self.harm {
            writeln!(f, "Harm:  {harm}")?;
        }
        write!(f, "Next:  {}", self.next)?;
        self.abort.as_ref().map_or(Ok(()), |abort| write!(f, "\nAbort: {abort}"))
    }
}
