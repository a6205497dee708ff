//! `consul migrate rollback`.

use std::time::Duration;

use migration::{RollbackStep, State};
use model::member::tag;
use serde_json::Value;

use super::driver::{Driver, DriverFlags, run_elsewhere};
use super::lock;
use super::rollback_step::{self, ROLLBACK_PATH};
use super::status::append_status;
use super::view::{Member, Program, for_existing_agent};
use crate::client::{Client, Request};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

/// Delay before the other servers are restarted, in which they send Consul's agents to the last
/// one. An idle agent takes up to 3 s to make a call, and 1 s more for its retries.
const DRAIN_TIME: Duration = Duration::from_secs(5);
/// Delay before the last server is restarted, so that it can relay the session renewals that it has
/// held.
const RELAY_TIME: Duration = Duration::from_secs(2);
const PAUSE: &str = "Writes will pause for one restart, plus about 15 s until Consul has a leader";

#[derive(Default)]
pub(crate) struct Rollback {
    driver: DriverFlags,
    consul_version: Option<String>,
    omit_unsupported: bool,
    cancel: bool,
    dry_run: bool,
}

impl Subcommand for Rollback {
    const PAGE: HelpPage = HelpPage {
        path: "migrate rollback",
        synopsis: "Return the servers to Consul with their current data",
        usage: &["[options]"],
        about: &[
            "Stop all writes, write the current state to each server in Consul's format, and \
             restart the servers as Consul. If the migration has not been committed, only restart \
             the standbys as Consul.",
            "Return all client agents to Consul first. Run the command on a Proconsul server, \
             which is restarted last. If the command is interrupted, run it again.",
            "$ consul migrate rollback -install ./install-consul -exec ./restart",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.driver.bind(set);
        set.optional_string(
            &mut self.consul_version,
            "consul-version",
            "X.Y",
            "Release of Consul that the servers will run. Default: that of the oldest Consul \
             client agent.",
        );
        set.switch(
            &mut self.omit_unsupported,
            "omit-unsupported",
            "Omit the data that the target release of Consul cannot store, and list it, instead of \
             failing.",
        );
        set.switch(
            &mut self.cancel,
            "cancel",
            "Accept writes again. This is possible until all servers have written their export.",
        );
        set.switch(
            &mut self.dry_run,
            "dry-run",
            "Check the data, the members and the servers' settings, and change nothing.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.cancel && self.dry_run {
            return Err(Failure::new("-cancel has no dry run; omit one of the two flags"));
        }
        if self.dry_run {
            let client = call.client(&self.driver.http)?;
            return self.run_dry(&client).await.map_err(for_existing_agent);
        }
        if self.cancel {
            let client = call.client(&self.driver.http)?;
            client
                .delete(ROLLBACK_PATH)
                .send_ok()
                .await
                .context("Error cancelling the rollback")
                .map_err(for_existing_agent)?;
            return Ok(Report::text("No rollback is in progress; the servers accept writes."));
        }
        let mut driver = Driver::start(call, &self.driver, Program::Consul).await?;
        let outcome = self.drive(&mut driver).await;
        lock::release_if_idle(&mut driver).await;
        match outcome {
            Ok(()) => Ok(driver.view.conclude(&driver.client, "\nAll servers run Consul.").await),
            Err(failure) => Err(append_status(&driver, failure).await),
        }
    }
}

impl Rollback {
    async fn run_dry(&self, client: &Client) -> Result<Report, Failure> {
        let version = self.version(client).await?;
        let reply = self.rehearse(client, &version).await?;
        if reply.get("Warnings").is_none() {
            return Err(Failure::new("This server's release has no dry run; upgrade it"));
        }
        let text = format!("Nothing prevents a rollback to Consul {version}.\n{PAUSE}.");
        Ok(Report::text(text).warnings(warnings(&reply)))
    }

    async fn drive(&self, driver: &mut Driver<'_, '_>) -> Result<(), Failure> {
        let mut has_begun = false;
        loop {
            driver.refresh().await?;
            let step = rollback_step::next(&driver.client, &driver.view).await;
            let text = format!("Next: {step}");
            match step {
                RollbackStep::Done => {
                    driver.install().await?;
                    let advice = super::single::abort_advice(&driver.client, &driver.view).await;
                    return advice.map_or(Ok(()), |advice| Err(Failure::new(advice)));
                }
                // Do not freeze a second time, because that would undo another operator's
                // `-cancel`.
                RollbackStep::Freeze if has_begun => {
                    let problem = "Proconsul accepts writes; run the command again to roll back";
                    driver.wait_for_fix(problem).await?;
                }
                RollbackStep::Freeze => self.freeze(driver).await?,
                RollbackStep::Restart(servers) => {
                    if driver.view.servers.len() > 1
                        && servers.iter().all(|server| server.state == State::RolledBack)
                    {
                        let is_last = servers.iter().any(|it| it.node == driver.view.node);
                        tokio::time::sleep(if is_last { RELAY_TIME } else { DRAIN_TIME }).await;
                        let last = rollback_step::other_last_server(&driver.client, &driver.view);
                        if let Some(last) = last.await {
                            return Err(run_elsewhere(
                                "The rollback began on another server",
                                &last,
                            ));
                        }
                    }
                    driver.restart(&text, &servers).await?;
                }
                RollbackStep::Export(_) | RollbackStep::Elect => driver.wait(&text).await?,
                RollbackStep::Blocked(_) => driver.wait_for_fix(&text).await?,
            }
            has_begun = true;
        }
    }

    async fn freeze(&self, driver: &mut Driver<'_, '_>) -> Result<(), Failure> {
        let version = self.version(&driver.client).await?;
        // Rehearse before the installation too, so that a rejected rollback changes no host.
        if driver.has_install_hook() {
            self.rehearse(&driver.client, &version).await?;
            driver.install().await?;
        }
        driver.print(PAUSE);
        driver
            .print(&format!("Next: rehearse the export for Consul {version}, and stop all writes"));
        let request = self.with_options(driver.client.put(ROLLBACK_PATH), &version);
        let reply: Value = request.fetch().await.context("Error starting the rollback")?;
        driver.call.print(&Report::silent().warnings(warnings(&reply)));
        Ok(())
    }

    async fn rehearse(&self, client: &Client, version: &str) -> Result<Value, Failure> {
        let request = self.with_options(client.get(ROLLBACK_PATH).query("dry-run", ""), version);
        request.fetch().await.context("Error rehearsing the rollback")
    }

    fn with_options<'c>(&self, request: Request<'c>, version: &str) -> Request<'c> {
        let request = request.query("consul-version", version);
        if self.omit_unsupported { request.query("omit-unsupported", "") } else { request }
    }

    async fn version(&self, client: &Client) -> Result<String, Failure> {
        match &self.consul_version {
            Some(version) => Ok(version.clone()),
            None => oldest_consul_version(client).await,
        }
    }
}

fn warnings(reply: &Value) -> impl Iterator<Item = &str> {
    reply["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Returns the oldest release among the Consul agents in the gossip pool. The restored servers can
/// read an export for that release, because servers are upgraded before client agents.
async fn oldest_consul_version(client: &Client) -> Result<String, Failure> {
    let members = Member::list(client).await?;
    let versions = members.iter().filter(|member| !member.is_proconsul()).filter_map(|member| {
        let mut numbers = member.tags.get(tag::BUILD)?.split('.').map(str::parse::<u32>);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    });
    versions.min().map(|(major, minor)| format!("{major}.{minor}")).ok_or_else(|| {
        Failure::new("No Consul agent shows which release to export for; set -consul-version=X.Y")
    })
}
