//! `consul migrate rollback`.

use std::time::Duration;

use migration::RollbackStep;
use model::member::tag;
use serde_json::Value;

use super::driver::{Driver, DriverFlags};
use super::rollback_step::{self, ROLLBACK_PATH};
use super::status::append_status;
use super::view::{Member, Program};
use crate::client::Client;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

/// Delay before the last Proconsul server is restarted, so that it can relay the session renewals
/// that it has held.
const RELAY_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Rollback {
    driver: DriverFlags,
    consul_version: Option<String>,
    omit_unsupported: bool,
    cancel: bool,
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
            "$ consul migrate rollback -exec ./to-consul",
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
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.cancel {
            let client = call.client(&self.driver.http)?;
            client
                .delete(ROLLBACK_PATH)
                .send_ok()
                .await
                .context("Error cancelling the rollback")?;
            return Ok(Report::text("No rollback is in progress; the servers accept writes."));
        }
        let mut driver = Driver::start(call, &self.driver, Program::Consul).await?;
        match self.drive(&mut driver).await {
            Ok(()) => Ok(driver.view.conclude(&driver.client, "\nAll servers run Consul.").await),
            Err(failure) => Err(append_status(&driver.client, failure).await),
        }
    }
}

impl Rollback {
    async fn drive(&self, driver: &mut Driver<'_, '_>) -> Result<(), Failure> {
        let mut has_begun = false;
        loop {
            driver.refresh().await?;
            let step = rollback_step::next(&driver.client, &driver.view).await;
            let text = format!("Next: {step}");
            match step {
                RollbackStep::Done => {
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
                    if servers.len() < driver.view.servers.len()
                        && servers.iter().any(|server| server.node == driver.view.node)
                    {
                        tokio::time::sleep(RELAY_TIME).await;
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
        let version = match &self.consul_version {
            Some(version) => version.clone(),
            None => oldest_consul_version(&driver.client).await?,
        };
        driver
            .print(&format!("Next: rehearse the export for Consul {version}, and stop all writes"));
        let mut request = driver.client.put(ROLLBACK_PATH).query("consul-version", version);
        if self.omit_unsupported {
            request = request.query("omit-unsupported", "");
        }
        let reply: Value = request.fetch().await.context("Error starting the rollback")?;
        let warnings = reply["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
        driver.call.print(&Report::silent().warnings(warnings));
        Ok(())
    }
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
