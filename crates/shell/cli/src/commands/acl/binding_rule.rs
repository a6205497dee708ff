//! `consul acl binding-rule create` and `update`, and the text format of binding rules.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use syntax::decoder::is_spelling_of;

use super::fields::{Lines, text};
use super::json::BINDING_RULE as KIND;
use super::lookup::RULE;
use super::read::headed;
use super::style::Style;
use crate::client::Client;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

/// The only bind type that accepts variables.
const TEMPLATE: &str = "templated-policy";

/// Formats a binding rule as text.
pub(super) fn rule(rule: &Value, meta: bool) -> String {
    let mut lines = Lines::new("", 14);
    lines.field("ID", text(rule, "ID"));
    details(&mut lines, rule, meta);
    lines.finish()
}

/// Formats a binding rule as a list entry.
pub(super) fn entry(rule: &Value, meta: bool) -> String {
    headed(text(rule, "ID"), |lines| details(lines, rule, meta))
}

fn details(lines: &mut Lines, rule: &Value, meta: bool) {
    lines.place(rule);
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
        lines.meta(rule);
    }
}

/// Fetches a binding rule by ID or unique ID prefix.
pub(super) async fn find(client: &Client, begin: &str) -> Result<Value, Failure> {
    let id = RULE.id(client, begin).await.doing("Error determining binding rule ID")?;
    let found = client.get(&format!("{}/{id}", RULE.one)).find().await;
    let found = found.and_then(|found| found.map(|found| found.value()).transpose());
    let found = found.doing(&format!("Error reading binding rule {id:?}"))?;
    found.ok_or_else(|| Failure::new(format!("Binding rule not found with ID {id:?}")))
}

/// Flags shared by `create` and `update`.
#[derive(Default)]
struct Details {
    description: String,
    selector: Option<String>,
    kind: Option<String>,
    name: String,
    variables: BTreeMap<String, String>,
}

impl Details {
    fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.description, "description", "Description of the binding rule.");
        let doc = "Filter expression that the authenticated identity must match, such as \
             'value.team==shop'.";
        set.optional(&mut self.selector, "selector", "string", doc);
        let doc = "Type of object bound to the token: service (default), node, role, policy or \
             templated-policy.";
        set.optional(&mut self.kind, "bind-type", "string", doc);
        let doc = "Name of the object bound to the token. Use ${…} to interpolate attributes of the \
             authenticated identity.";
        set.string(&mut self.name, "bind-name", doc);
        let doc = "Variable for the templated policy, as NAME=VALUE.";
        set.pairs(&mut self.variables, "bind-vars", doc);
    }

    /// Copies the flags that are set into `body`.
    fn fill(&self, body: &mut Value) -> Result<(), Failure> {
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
        let is_template = body["BindType"] == TEMPLATE;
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
    style: Style,
    method: String,
    details: Details,
}

impl Verb for BindingRuleCreate {
    const PAGE: Page = Page {
        path: "acl binding-rule create",
        synopsis: "Create a binding rule",
        usage: &["-method <auth method> -bind-name <name> [options]"],
        about: &[
            "Create a binding rule. When an identity that matches the selector logs in through \
             the auth method, its token receives the given role, policy or identity:",
            "$ consul acl binding-rule create -method ci -bind-name '${value.app}' -selector \
             'value.team==shop'",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        self.style.bind(set);
        set.string(
            &mut self.method,
            "method",
            "(Required) Name of the auth method that the rule applies to.",
        );
        self.details.bind(set);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        for (value, flag) in [(&self.method, "method"), (&self.details.name, "bind-name")] {
            if value.is_empty() {
                return Err(Failure::new(format!("Missing required '-{flag}' flag")));
            }
        }
        let mut body = json!({"AuthMethod": self.method, "BindType": "service"});
        self.details.fill(&mut body)?;
        let client = call.client(&self.http)?;
        let created = client.put(RULE.one).json(&body).fetch::<Value>().await;
        self.style.print(&created.doing("Failed to create new binding rule")?, KIND, rule)
    }
}

#[derive(Default)]
pub(crate) struct BindingRuleUpdate {
    http: ClientFlags,
    style: Style,
    id: String,
    details: Details,
    no_merge: bool,
}

impl Verb for BindingRuleUpdate {
    const PAGE: Page = Page {
        path: "acl binding-rule update",
        synopsis: "Update a binding rule",
        usage: &["-id <id> [options]"],
        about: &["Update the fields given as flags and keep the others, or clear the others with \
             -no-merge."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        self.style.bind(set);
        set.string(
            &mut self.id,
            "id",
            "(Required) ID of the binding rule, or a unique prefix of it.",
        );
        self.details.bind(set);
        set.switch(
            &mut self.no_merge,
            "no-merge",
            "Clear all fields that are not given as flags, instead of keeping their current \
             values.",
        );
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        if self.id.is_empty() {
            let text = "Cannot update a binding rule without specifying the -id parameter";
            return Err(Failure::new(text));
        }
        let client = call.client(&self.http)?;
        let mut body = find(&client, &self.id).await?;
        let id = text(&body, "ID").to_owned();
        if self.no_merge {
            if self.details.name.is_empty() {
                return Err(Failure::new("Missing required '-bind-name' flag"));
            }
            body = json!({"ID": id, "AuthMethod": body["AuthMethod"], "BindType": "service"});
        }
        self.details.fill(&mut body)?;
        let updated = client.put(&format!("{}/{id}", RULE.one)).json(&body).fetch::<Value>().await;
        let updated = updated.doing(&format!("Error updating binding rule {id:?}"))?;
        self.style.print(&updated, KIND, rule)
    }
}
