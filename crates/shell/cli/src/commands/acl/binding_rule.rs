//! `consul acl binding-rule create` and `update`, and the text format of binding rules.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use syntax::decoder::is_spelling_of;

use super::fields::{FieldWriter, text};
use super::json::BINDING_RULE as KIND;
use super::lookup::BINDING_RULE_KIND;
use super::read::format_entry_with_heading;
use super::style::OutputFlags;
use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// The `templated-policy` bind type, which is the only one that accepts variables.
const TEMPLATED_POLICY_BIND_TYPE: &str = "templated-policy";

/// Formats a binding rule as text.
pub(super) fn format_binding_rule(rule: &Value, meta: bool) -> String {
    let mut lines = FieldWriter::new("", 14);
    lines.field("ID", text(rule, "ID"));
    write_details(&mut lines, rule, meta);
    lines.finish()
}

/// Formats a binding rule as a list entry.
pub(super) fn format_list_entry(rule: &Value, meta: bool) -> String {
    format_entry_with_heading(text(rule, "ID"), |lines| write_details(lines, rule, meta))
}

fn write_details(lines: &mut FieldWriter, rule: &Value, meta: bool) {
    lines.write_tenancy(rule);
    for field in ["AuthMethod", "Description", "BindType", "BindName"] {
        lines.field(field, text(rule, field));
    }
    let name = text(&rule["BindVars"], "name");
    if !name.is_empty() {
        lines.field("BindVars", "");
        lines.line(&format!("     - Name: {name}"));
    }
    lines.field("Selector", text(rule, "Selector"));
    if meta {
        lines.write_meta(rule);
    }
}

/// Fetches a binding rule by ID or unique ID prefix.
pub(super) async fn fetch_by_id_prefix(client: &Client, id_prefix: &str) -> Result<Value, Failure> {
    let id = BINDING_RULE_KIND
        .id(client, id_prefix)
        .await
        .context("Error determining binding rule ID")?;
    let found = client.get(&format!("{}/{id}", BINDING_RULE_KIND.item_path)).send_optional().await;
    let found = found.and_then(|found| found.map(|found| found.value()).transpose());
    let found = found.context(&format!("Error reading binding rule {id:?}"))?;
    found.ok_or_else(|| Failure::new(format!("Binding rule not found with ID {id:?}")))
}

/// Flags shared by `create` and `update`.
#[derive(Default)]
struct BindingRuleFlags {
    description: String,
    selector: Option<String>,
    kind: Option<String>,
    name: String,
    variables: BTreeMap<String, String>,
}

impl BindingRuleFlags {
    fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.description, "description", "Description of the binding rule.");
        let doc = "Filter expression that the authenticated identity must match, such as \
             'value.team==shop'.";
        set.optional_string(&mut self.selector, "selector", "string", doc);
        let doc = "Type of object to link to the issued token: service (default), node, role, \
            policy or templated-policy.";
        set.optional_string(&mut self.kind, "bind-type", "string", doc);
        let doc = "Name of the role, policy or identity to link to the issued token. Use ${…} to \
             interpolate attributes of the authenticated user or application.";
        set.string(&mut self.name, "bind-name", doc);
        let doc = "Variable for the templated policy, in the form NAME=VALUE. Requires \
             -bind-type=templated-policy.";
        set.pairs(&mut self.variables, "bind-vars", doc);
    }

    /// Copies the flags that are set into `body`.
    fn apply_to(&self, body: &mut Value) -> Result<(), Failure> {
        for (field, value) in [("Description", &self.description), ("BindName", &self.name)] {
            if !value.is_empty() {
                body[field] = json!(value);
            }
        }
        for (field, value) in [("Selector", &self.selector), ("BindType", &self.kind)] {
            if let Some(value) = value {
                body[field] = json!(value);
            }
        }
        let is_template = body["BindType"] == TEMPLATED_POLICY_BIND_TYPE;
        if !self.variables.is_empty() {
            if !is_template {
                let text = "Cannot specify -bind-vars when -bind-type is not templated-policy";
                return Err(Failure::new(text));
            }
            let name = self.variables.iter().find(|(name, _)| is_spelling_of(name, "Name"));
            let name = name.map(|(_, value)| value);
            body["BindVars"] = json!({"Name": name});
        }
        if !is_template && let Some(fields) = body.as_object_mut() {
            fields.remove("BindVars");
        }
        Ok(())
    }
}

#[derive(Default)]
pub(crate) struct BindingRuleCreate {
    http: ClientFlags,
    style: OutputFlags,
    method: String,
    fields: BindingRuleFlags,
}

impl Subcommand for BindingRuleCreate {
    const PAGE: HelpPage = HelpPage {
        path: "acl binding-rule create",
        synopsis: "Create a binding rule",
        usage: &["-method <auth method> -bind-name <name> [options]"],
        about: &[
            "Create a binding rule. When a user or application logs in through the auth method \
             and matches the rule's selector, the issued token is linked to the specified role, \
             policy, service identity or node identity.",
            "$ consul acl binding-rule create -method ci -bind-name '${value.app}' -selector \
             'value.team==shop'",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(
            &mut self.method,
            "method",
            "(Required) Name of the auth method that the rule applies to.",
        );
        self.fields.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        for (value, flag) in [(&self.method, "method"), (&self.fields.name, "bind-name")] {
            if value.is_empty() {
                return Err(Failure::new(format!("Missing required '-{flag}' flag")));
            }
        }
        let mut body = json!({"AuthMethod": self.method, "BindType": "service"});
        self.fields.apply_to(&mut body)?;
        let client = call.client(&self.http)?;
        let created = client.put(BINDING_RULE_KIND.item_path).json(&body).fetch::<Value>().await;
        self.style.render(
            &created.context("Failed to create new binding rule")?,
            KIND,
            format_binding_rule,
        )
    }
}

#[derive(Default)]
pub(crate) struct BindingRuleUpdate {
    http: ClientFlags,
    style: OutputFlags,
    id: String,
    fields: BindingRuleFlags,
    no_merge: bool,
}

impl Subcommand for BindingRuleUpdate {
    const PAGE: HelpPage = HelpPage {
        path: "acl binding-rule update",
        synopsis: "Update a binding rule",
        usage: &["-id <id> [options]"],
        about: &[
            "Update a binding rule. Fields that you do not specify are unchanged, unless you set \
             -no-merge.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(
            &mut self.id,
            "id",
            "(Required) ID of the binding rule. A unique ID prefix is also accepted.",
        );
        self.fields.bind(set);
        set.switch(
            &mut self.no_merge,
            "no-merge",
            "Clear all fields that you do not specify, instead of keeping their current values.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.id.is_empty() {
            let text = "Cannot update a binding rule without specifying the -id parameter";
            return Err(Failure::new(text));
        }
        let client = call.client(&self.http)?;
        let mut body = fetch_by_id_prefix(&client, &self.id).await?;
        let id = text(&body, "ID").to_owned();
        if self.no_merge {
            if self.fields.name.is_empty() {
                return Err(Failure::new("Missing required '-bind-name' flag"));
            }
            body = json!({"ID": id, "AuthMethod": body["AuthMethod"], "BindType": "service"});
        }
        self.fields.apply_to(&mut body)?;
        let updated = client
            .put(&format!("{}/{id}", BINDING_RULE_KIND.item_path))
            .json(&body)
            .fetch::<Value>()
            .await;
        let updated = updated.context(&format!("Error updating binding rule {id:?}"))?;
        self.style.render(&updated, KIND, format_binding_rule)
    }
}
