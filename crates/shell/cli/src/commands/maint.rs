//! `consul maint`: toggles maintenance mode for the node or a service.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, Request};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::terminal;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Maint {
    http: ClientFlags,
    enable: bool,
    disable: bool,
    reason: String,
    service: String,
}

/// An entry of `/v1/agent/checks`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[derive(Default)]
struct Check {
    #[serde(rename = "CheckID")]
    check_id: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    notes: String,
}

impl Subcommand for Maint {
    const PAGE: HelpPage = HelpPage {
        path: "maint",
        synopsis: "Enable or disable maintenance mode for a node or service",
        usage: &["[options]"],
        about: &[
            "Put the agent's node, or one of its services, into maintenance mode. This registers \
             a critical health check, which excludes the node or service from DNS results and \
             from queries for healthy instances. Maintenance mode persists across agent restarts \
             until it is disabled.",
            "$ consul maint -enable -reason \"new disks\"",
            "$ consul maint -enable -service web-1",
            "$ consul maint -disable",
            "If you specify neither -enable nor -disable, the command shows the current \
             maintenance status of the node and its services.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.switch(&mut self.enable, "enable", "Enable maintenance mode.");
        set.switch(&mut self.disable, "disable", "Disable maintenance mode.");
        set.string(
            &mut self.reason,
            "reason",
            "Reason for the maintenance, shown in the health check's notes. Requires -enable.",
        );
        set.string(
            &mut self.service,
            "service",
            "ID of the service for which to enable or disable maintenance mode. If omitted, the \
             change applies to the entire node.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let invalid = |text: &str| Err(Failure::new(text));
        let is_toggle = self.enable || self.disable;
        if self.enable && self.disable {
            return invalid("Only one of -enable or -disable may be provided");
        }
        if !self.enable && !self.reason.is_empty() {
            return invalid("Reason may only be provided with -enable");
        }
        if !is_toggle && !self.service.is_empty() {
            return invalid("Service requires either -enable or -disable");
        }
        if !is_toggle {
            return list_maintenance(&call.client(&self.http)?).await;
        }
        let client =
            call.client_or(&self.http, |flags, environment| match self.service.as_str() {
                "" => flags.as_node(environment),
                service => flags.as_instance(environment, service),
            })?;
        let changes_nothing = self.disable && self.is_in_maintenance(&client).await == Some(false);
        let (action, new_state) =
            if self.enable { ("enabling", "enabled") } else { ("disabling", "disabled") };
        let (target, service_suffix) = match self.service.as_str() {
            "" => ("node", String::new()),
            service => ("service", format!(" for {service:?}")),
        };
        let request = self.maintenance_request(&client).query("enable", self.enable.to_string());
        let request = if self.enable { request.query("reason", &*self.reason) } else { request };
        request.send_ok().await.context(&format!("Error {action} {target} maintenance"))?;
        // Scripts rely on the output and the exit code of a repeated command, so only warn.
        let warning = changes_nothing.then(|| {
            format!(
                "nothing was changed, because this agent's {target} was not in maintenance. Run \
                 the command on the affected node; `consul maint` there lists what to disable."
            )
        });
        let target = if target == "node" { "Node" } else { "Service" };
        Ok(Report::text(format!("{target} maintenance is now {new_state}{service_suffix}"))
            .warnings(warning.as_deref().into_iter()))
    }
}

impl Maint {
    /// Returns `None` if the checks cannot be read. A token that may end the maintenance may also
    /// read its check.
    async fn is_in_maintenance(&self, client: &Client) -> Option<bool> {
        let request = client.get("/v1/agent/checks");
        let (request, id) = match self.service.as_str() {
            "" => (request.override_query("ns", "default"), "_node_maintenance".to_owned()),
            service => (request, format!("_service_maintenance:{service}")),
        };
        let checks: BTreeMap<String, Check> = request.fetch().await.ok()?;
        Some(checks.values().any(|check| check.check_id.eq_ignore_ascii_case(&id)))
    }

    fn maintenance_request<'a>(&self, client: &'a Client) -> Request<'a> {
        match self.service.as_str() {
            "" => client.put("/v1/agent/maintenance"),
            service => client.put(&format!("/v1/agent/service/maintenance/{service}")),
        }
    }
}

async fn list_maintenance(client: &Client) -> Result<Report, Failure> {
    let agent_self: Value =
        client.get("/v1/agent/self").fetch().await.context("Error querying Consul agent")?;
    let checks: BTreeMap<String, Check> =
        client.get("/v1/agent/checks").fetch().await.context("Error getting checks")?;
    let node = agent_self["Config"]["NodeName"].as_str().unwrap_or_default();
    let blocks = checks.values().filter_map(|check| {
        let (kind, label, name) = if check.check_id == "_node_maintenance" {
            ("Node", "Name: ", node)
        } else if check.check_id.starts_with("_service_maintenance:") {
            ("Service", "ID:   ", &*check.service_id)
        } else {
            return None;
        };
        let name = terminal::escape_cell(name);
        let reason = terminal::escape_cell(&check.notes);
        Some(format!("{kind}:\n  {label}  {name}\n  Reason: {reason}\n"))
    });
    Ok(Report::blocks(blocks))
}
