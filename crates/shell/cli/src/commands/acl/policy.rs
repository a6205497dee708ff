//! `consul acl policy create` and `update`, and the text format of policies.

use serde_json::{Value, json};

use super::fields::{FieldWriter, format_datacenters, text};
use super::json::POLICY as KIND;
use super::lookup::POLICY_KIND;
use super::read::format_entry_with_heading;
use super::style::OutputFlags;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

const NAME_HELP: &str = "Name of the policy.";
const DESCRIPTION_HELP: &str = "Description of the policy.";
const DATACENTER_HELP: &str = "Datacenter in which the policy applies. Can be repeated. By \
    default, the policy applies in all datacenters.";
const RULES_HELP: &str = "ACL rules of the policy. Use @FILE to read the value from a file, or - \
    to read it from standard input.";

/// Formats a policy as text.
pub(super) fn format_policy(policy: &Value, meta: bool) -> String {
    let mut lines = FieldWriter::new("", 14);
    lines.field("ID", text(policy, "ID"));
    lines.field("Name", text(policy, "Name"));
    lines.write_tenancy(policy);
    lines.field("Description", text(policy, "Description"));
    lines.field("Datacenters", &format_datacenters(policy));
    if meta {
        lines.write_meta(policy);
    }
    lines.line("Rules:");
    lines.finish() + text(policy, "Rules")
}

/// Formats a policy as a list entry.
pub(super) fn format_list_entry(policy: &Value, meta: bool) -> String {
    format_entry_with_heading(text(policy, "Name"), |lines| {
        lines.field("ID", text(policy, "ID"));
        lines.write_tenancy(policy);
        lines.field("Description", text(policy, "Description"));
        lines.field("Datacenters", &format_datacenters(policy));
        if meta {
            lines.write_meta(policy);
        }
    })
}

#[derive(Default)]
pub(crate) struct PolicyCreate {
    http: ClientFlags,
    style: OutputFlags,
    name: String,
    description: String,
    datacenters: Vec<String>,
    rules: String,
}

impl Subcommand for PolicyCreate {
    const PAGE: HelpPage = HelpPage {
        path: "acl policy create",
        synopsis: "Create a policy",
        usage: &["-name <name> [options]"],
        about: &[
            "Create a policy from a set of ACL rules:",
            "$ consul acl policy create -name readers -rules @readers.hcl",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(&mut self.name, "name", "(Required) Name of the policy.");
        set.string(&mut self.description, "description", DESCRIPTION_HELP);
        set.list(&mut self.datacenters, "valid-datacenter", DATACENTER_HELP);
        set.string(&mut self.rules, "rules", RULES_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.name.is_empty() {
            return Err(Failure::new("Missing required '-name' flag"));
        }
        let client = call.client(&self.http)?;
        let rules = input::decode_text(input::read_data_arg(call.environment, &self.rules));
        let body = json!({
            "Name": self.name,
            "Description": self.description,
            "Datacenters": self.datacenters,
            "Rules": rules.context("Error loading rules")?,
        });
        let context = "Failed to create new policy";
        let created =
            client.put(POLICY_KIND.item_path).json(&body).send_ok().await.context(context)?;
        let report = self.style.render(&created.value().context(context)?, KIND, format_policy)?;
        Ok(report.warnings(created.warnings()))
    }
}

#[derive(Default)]
pub(crate) struct PolicyUpdate {
    http: ClientFlags,
    style: OutputFlags,
    id: String,
    name: Option<String>,
    description: Option<String>,
    datacenters: Vec<String>,
    rules: Option<String>,
    no_merge: bool,
}

impl Subcommand for PolicyUpdate {
    const PAGE: HelpPage = HelpPage {
        path: "acl policy update",
        synopsis: "Update a policy",
        usage: &["-name <name> [options]", "-id <id> [options]"],
        about: &["Update a policy. Fields that you do not specify are unchanged, unless you set \
             -no-merge. To rename a policy, identify it with -id and specify the new name with \
             -name."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(&mut self.id, "id", "ID of the policy. A unique ID prefix is also accepted.");
        set.optional_string(&mut self.name, "name", "string", NAME_HELP);
        set.optional_string(&mut self.description, "description", "string", DESCRIPTION_HELP);
        set.list(&mut self.datacenters, "valid-datacenter", DATACENTER_HELP);
        set.optional_string(&mut self.rules, "rules", "string", RULES_HELP);
        set.switch(
            &mut self.no_merge,
            "no-merge",
            "Clear all fields that you do not specify, instead of keeping their current values.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = self.name.as_deref().unwrap_or_default();
        if self.id.is_empty() && name.is_empty() {
            return Err(Failure::new("Must specify either the -id or -name parameters"));
        }
        let client = call.client(&self.http)?;
        let id = POLICY_KIND
            .resolve_id_or_name(&client, &self.id, name)
            .await
            .context("Error determining policy ID")?;
        let path = format!("{}/{id}", POLICY_KIND.item_path);
        let mut body = if self.no_merge {
            json!({"ID": id})
        } else {
            let current = client.get(&path).fetch::<Value>().await;
            current.context(&format!("Error reading policy {id:?}"))?
        };
        if let Some(rules) = &self.rules {
            let rules = input::decode_text(input::read_data_arg(call.environment, rules));
            body["Rules"] = json!(rules.context("Error loading data source")?);
        }
        for (field, value) in [("Name", &self.name), ("Description", &self.description)] {
            if let Some(value) = value {
                body[field] = json!(value);
            }
        }
        if !self.datacenters.is_empty() {
            body["Datacenters"] = json!(self.datacenters);
        }
        let context = format!("Error updating policy {id:?}");
        let updated = client.put(&path).json(&body).send_ok().await.context(&context)?;
        let report = self.style.render(&updated.value().context(&context)?, KIND, format_policy)?;
        Ok(report.warnings(updated.warnings()))
    }
}
