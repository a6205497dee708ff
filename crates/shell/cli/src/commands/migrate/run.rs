//! `consul migrate run`.

use std::time::Duration;

use migration::{PREPARE_PATH, Phase, Progress, State, Step, harm, progress};
use serde_json::{Map, Value};
use syntax::duration::GoDuration;
use tokio::time::Instant;

use super::check;
use super::driver::{Driver, DriverFlags, run_elsewhere};
use super::lock;
use super::pause::Pause;
use super::single;
use super::status::append_status;
use super::view::{Program, View, names};
use crate::client::ClientError;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Run {
    driver: DriverFlags,
    inputs: check::Inputs,
    max_pause: Option<GoDuration>,
}

impl Subcommand for Run {
    const PAGE: HelpPage = HelpPage {
        path: "migrate run",
        synopsis: "Replace the servers of a running Consul cluster",
        usage: &["[options]"],
        about: &[
            "Check the cluster, then restart its servers as Proconsul, the leader last. Writes \
             pause for the restart of one server and a few seconds more, and no acknowledged \
             write is lost.",
            "Run the command on a follower, which is restarted first. If the command is \
             interrupted, run it there again.",
            "$ consul migrate run -config-dir /etc/consul.d -install ./install-proconsul -exec ./restart",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.driver.bind(set);
        self.inputs.bind(set);
        set.duration_with_days(
            &mut self.max_pause,
            "max-pause",
            "Stop while Consul still accepts writes, if the first restart shows that they would \
             pause for longer than this. It also stops a command that has timed no restart, as \
             with a single server. Default: no limit.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let mut pause = Pause::new(self.max_pause)?;
        let mut driver = Driver::start(call, &self.driver, Program::Proconsul).await?;
        let phase = progress(&driver.view.servers).phase;
        if phase == Phase::Standby {
            driver.print("Resuming without `consul migrate check`, which needs a Consul agent");
        } else if single::has_fence(&driver, &self.inputs.config_dirs)
            && single::abort_advice(&driver.client, &driver.view).await.is_some()
        {
            driver.print("Resuming without `consul migrate check`, because Consul rejects reads");
        } else if phase == Phase::NotStarted {
            require_follower(&driver.view)?;
            driver.print("Checking the cluster");
            let readiness = check::inspect(driver.call, &self.driver.http, &self.inputs).await?;
            driver.call.print(&Report::text(check::format(&readiness)));
            if readiness.has_blockers() {
                return Err(Failure::new(
                    "Nothing was changed; fix the blockers, and run this again",
                ));
            }
            lock::acquire(&mut driver).await?;
        }
        let outcome = async {
            if phase == Phase::NotStarted && driver.view.servers.len() > 1 {
                keep_voters(&mut driver).await?;
            }
            self.drive(&mut driver, &mut pause).await
        };
        let outcome = outcome.await;
        lock::release_if_idle(&mut driver).await;
        match outcome {
            Ok(()) => Ok(driver
                .view
                .conclude(
                    &driver.client,
                    "\nAll servers run Proconsul.\nNext: run `consul doctor`. Client agents can be \
                 replaced at any time.",
                )
                .await),
            Err(failure) => Err(append_status(&driver, failure).await),
        }
    }
}

impl Run {
    async fn drive(&self, driver: &mut Driver<'_, '_>, pause: &mut Pause) -> Result<(), Failure> {
        loop {
            driver.refresh().await?;
            require_follower(&driver.view)?;
            let Progress { phase, next } = progress(&driver.view.servers);
            let harm = harm(&driver.view.servers).map(|it| format!(" ({it})")).unwrap_or_default();
            let text = format!("Phase: {phase}{harm}. Next: {next}");
            match next {
                Step::Done => return single::clean_up(driver, &self.inputs.config_dirs),
                Step::Restart(servers) => {
                    if is_before_fence(&driver.view) {
                        pause.announce(driver)?;
                    }
                    driver.restart(&text, &servers).await?;
                }
                Step::Prepare(server) if server.node != driver.view.node => {
                    return Err(run_elsewhere("This server cannot copy the state", &server.node));
                }
                Step::Prepare(_) => pause.rehearsal = prepare(driver, phase).await?,
                Step::ReplaceSingle(server) => {
                    pause.announce(driver)?;
                    single::replace(driver, server, &self.inputs.config_dirs).await?
                }
                Step::Blocked(fix) if phase == Phase::RollingBack => return Err(Failure::new(fix)),
                Step::Wait(_) => driver.wait(&text).await?,
                Step::Admit(_) | Step::Blocked(_) => driver.wait_for_fix(&text).await?,
            }
        }
    }
}

/// Returns `true` if one more standby ends Consul's majority.
fn is_before_fence(view: &View) -> bool {
    let consul = view.select(|state| matches!(state, State::Consul { .. })).len();
    consul == view.servers.len() / 2 + 1
}

/// Fails if the command's agent is Consul's leader and has followers, because the leader must be
/// restarted last, but the command reaches the standbys only through its own agent.
fn require_follower(view: &View) -> Result<(), Failure> {
    let followers = view.select(|state| *state == State::Consul { is_leader: false });
    let is_leader = view.local().is_some_and(|it| it.state == State::Consul { is_leader: true });
    if is_leader && !followers.is_empty() {
        let cause = format!("{} is Consul's leader, which must be restarted last", view.node);
        return Err(run_elsewhere(&cause, &names(&followers, " or ")));
    }
    Ok(())
}

/// Raises autopilot's `MinQuorum`. Consul would otherwise remove a server whose restart takes more
/// than a few seconds, and a standby cannot become a voter again.
async fn keep_voters(driver: &mut Driver<'_, '_>) -> Result<(), Failure> {
    const PATH: &str = "/v1/operator/autopilot/configuration";
    const ERROR: &str = "Error raising autopilot's MinQuorum";
    let servers = driver.view.servers.len() as u64;
    let mut config: Map<String, Value> = driver.client.get(PATH).fetch().await.context(ERROR)?;
    let [previous, index] = ["MinQuorum", "ModifyIndex"]
        .map(|name| config.get(name).and_then(Value::as_u64).unwrap_or(0));
    if previous >= servers {
        return Ok(());
    }
    config.insert("MinQuorum".to_owned(), servers.into());
    let request =
        driver.client.put(PATH).query("cas", index.to_string()).json(&Value::Object(config));
    let is_written: bool = request.fetch().await.context(ERROR)?;
    if !is_written {
        return Err(Failure::new(format!("{ERROR}: its settings changed; run this again")));
    }
    driver.print(&format!(
        "Raised autopilot's MinQuorum to {servers}, so that restarting servers stay voters. To undo \
         that afterwards: consul operator autopilot set-config -min-quorum={previous}"
    ));
    Ok(())
}

/// Returns the duration of the rehearsal, or `None` if it has to be repeated.
async fn prepare(driver: &mut Driver<'_, '_>, phase: Phase) -> Result<Option<Duration>, Failure> {
    let text = format!("Phase: {phase}. Next: rehearse the import on {}", driver.view.node);
    driver.print(&text);
    let start = Instant::now();
    let response = driver.client.put(PREPARE_PATH).send_ok().await;
    let duration = Instant::now() - start;
    match response {
        Ok(_) => driver.wait(&text).await.map(|()| Some(duration)),
        Err(error @ ClientError::Transport { .. }) => {
            driver.wait_for_fix(&error.to_string()).await.map(|()| None)
        }
        Err(error) => Err(Failure::new(format!("Error rehearsing the import: {error}"))),
    }
}
