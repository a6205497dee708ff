//! `consul acl role create` and `update`, and the text format of roles.

use serde_json::{Value, json};

use super::fields::{Lines, text};
use super::grants::{GrantFlags, TemplateFlags, nodes, services};
use super::json::ROLE as KIND;
use super::lookup::ROLE;
use super::read::headed;
use super::style::Style;
use super::token_update::{TemplateChange, replace_or_add};
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

/// Formats a role as text.
pub(super) fn role(role: &Value, meta: bool) -> String {
    let mut lines = Lines::new("", 14);
    lines.field("ID", text(role, "ID"));
    lines.field("Name", text(role, "Name"));
    details(&mut lines, role, meta);
    lines.finish()
}

/// Formats a role as a list entry.
pub(super) fn entry(role: &Value, meta: bool) -> String {
    headed(text(role, "Name"), |lines| {
        lines.field("ID", text(role, "ID"));
        details(lines, role, meta);
    })
}

fn details(lines: &mut Lines, role: &Value, meta: bool) {
    lines.place(role);
    lines.field("Description", text(role, "Description"));
    if meta {
        lines.meta(role);
    }
    lines.grants(role);
}

#[derive(Default)]
pub(crate) struct RoleCreate {
    http: ClientFlags,
    style: Style,
    name: String,
    description: String,
    grants: GrantFlags,
    templates: TemplateFlags,
}

impl Verb for RoleCreate {
    const PAGE: Page = Page {
        path: "acl role create",
        synopsis: "Create a role",
        usage: &["-name <name> [options]"],
        about: &[
            "Create a role that groups policies, service identities and node identities:",
            "$ consul acl role create -name shop -policy-name readers -service-identity web",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        self.style.bind(set);
        set.string(&mut self.name, "name", "(Required) Name of the role.");
        set.string(&mut self.description, "description", "Description of the role.");
        self.grants.bind(set);
        self.templates.bind(set);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        if self.name.is_empty() {
            return Err(Failure::new("Missing required '-name' flag"));
        }
        if self.grants.is_empty() && self.templates.is_empty() {
            return Err(Failure::new(
                "Cannot create a role without specifying -policy-name, -policy-id, -service-identity, -node-identity, -templated-policy-file or -templated-policy at least once",
            ));
        }
        self.templates.require_one()?;
        let client = call.client(&self.http)?;
        let body = json!({
            "Name": self.name,
            "Description": self.description,
            "Policies": self.grants.policies(&client).await?,
            "ServiceIdentities": services(&self.grants.services)?,
            "NodeIdentities": nodes(&self.grants.nodes)?,
            "TemplatedPolicies": self.templates.policies(call.environment, &self.grants.variables)?,
        });
        let created = client.put(ROLE.one).json(&body).fetch::<Value>().await;
        self.style.print(&created.doing("Failed to create new role")?, KIND, role)
    }
}

#[derive(Default)]
pub(crate) struct RoleUpdate {
    http: ClientFlags,
    style: Style,
    id: String,
    name: String,
    description: String,
    grants: GrantFlags,
    templates: TemplateChange,
    no_merge: bool,
}

impl Verb for RoleUpdate {
    const PAGE: Page = Page {
        path: "acl role update",
        synopsis: "Update a role",
        usage: &["-id <id> [options]"],
        about: &[
            "Update the fields given as flags and keep the others. Policies and identities are \
             added to the existing ones. With -no-merge, anything not given as a flag is \
             cleared.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        self.style.bind(set);
        set.string(&mut self.id, "id", "(Required) ID of the role, or a unique prefix of it.");
        set.string(&mut self.name, "name", "New name for the role.");
        set.string(&mut self.description, "description", "Description of the role.");
        self.grants.bind(set);
        self.templates.bind(set);
        set.switch(
            &mut self.no_merge,
            "no-merge",
            "Clear all fields that are not given as flags, instead of keeping their current \
             values.",
        );
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        if self.id.is_empty() {
            let text = "Cannot update a role without specifying the -id parameter";
            return Err(Failure::new(text));
        }
        let client = call.client(&self.http)?;
        let id = ROLE.id(&client, &self.id).await.doing("Error determining role ID")?;
        let templates = self.templates.read(call.environment, &self.grants.variables)?;
        let path = format!("{}/{id}", ROLE.one);
        let stored = client
            .get(&path)
            .find()
            .await
            .and_then(|found| found.map(|found| found.value()).transpose());
        let stored = stored.doing("Error when retrieving current role")?;
        let absent = || Failure::new(format!("Role not found with ID {id:?}"));
        let mut body = stored.ok_or_else(absent)?;
        if self.no_merge {
            body = json!({"ID": id, "Name": self.name, "Description": self.description});
        }
        for (field, value) in [("Name", &self.name), ("Description", &self.description)] {
            if !value.is_empty() {
                body[field] = json!(value);
            }
        }
        let policies = self.grants.policies(&client).await?;
        replace_or_add(&mut body["Policies"], policies, false, &["ID", "Name"]);
        let names = services(&self.grants.services)?;
        replace_or_add(&mut body["ServiceIdentities"], names, false, &["ServiceName"]);
        let names = nodes(&self.grants.nodes)?;
        replace_or_add(&mut body["NodeIdentities"], names, false, &[]);
        replace_or_add(&mut body["TemplatedPolicies"], templates, self.templates.replaces(), &[]);
        let updated = client.put(&path).json(&body).fetch::<Value>().await;
        let updated = updated.doing(&format!("Error updating role {id:?}"))?;
        self.style.print(&updated, KIND, role)
    }
}
