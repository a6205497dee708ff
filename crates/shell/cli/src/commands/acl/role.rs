//! `consul acl role create` and `update`, and the text format of roles.

use serde_json::{Value, json};

use super::fields::{FieldWriter, text};
use super::grants::{GrantFlags, TemplateFlags, parse_node_identities, parse_service_identities};
use super::json::ROLE as KIND;
use super::lookup::ROLE_KIND;
use super::read::format_entry_with_heading;
use super::style::OutputFlags;
use super::token_update::{TemplateUpdateFlags, replace_or_append};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// Formats a role as text.
pub(super) fn format_role(role: &Value, meta: bool) -> String {
    let mut lines = FieldWriter::new("", 14);
    lines.field("ID", text(role, "ID"));
    lines.field("Name", text(role, "Name"));
    write_details(&mut lines, role, meta);
    lines.finish()
}

/// Formats a role as a list entry.
pub(super) fn format_list_entry(role: &Value, meta: bool) -> String {
    format_entry_with_heading(text(role, "Name"), |lines| {
        lines.field("ID", text(role, "ID"));
        write_details(lines, role, meta);
    })
}

fn write_details(lines: &mut FieldWriter, role: &Value, meta: bool) {
    lines.write_tenancy(role);
    lines.field("Description", text(role, "Description"));
    if meta {
        lines.write_meta(role);
    }
    lines.write_grants(role);
}

#[derive(Default)]
pub(crate) struct RoleCreate {
    http: ClientFlags,
    style: OutputFlags,
    name: String,
    description: String,
    grants: GrantFlags,
    templates: TemplateFlags,
}

impl Subcommand for RoleCreate {
    const PAGE: HelpPage = HelpPage {
        path: "acl role create",
        synopsis: "Create a role",
        usage: &["-name <name> [options]"],
        about: &[
            "Create a role that groups policies, service identities and node identities:",
            "$ consul acl role create -name shop -policy-name readers -service-identity web",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(&mut self.name, "name", "(Required) Name of the role.");
        set.string(&mut self.description, "description", "Description of the role.");
        self.grants.bind(set);
        self.templates.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.name.is_empty() {
            return Err(Failure::new("Missing required '-name' flag"));
        }
        if self.grants.is_empty() && self.templates.is_empty() {
            return Err(Failure::new(
                "Cannot create a role without specifying -policy-name, -policy-id, -service-identity, -node-identity, -templated-policy-file or -templated-policy at least once",
            ));
        }
        self.templates.check_exclusive()?;
        let client = call.client(&self.http)?;
        let body = json!({
            "Name": self.name,
            "Description": self.description,
            "Policies": self.grants.resolve_policy_links(&client).await?,
            "ServiceIdentities": parse_service_identities(&self.grants.services)?,
            "NodeIdentities": parse_node_identities(&self.grants.nodes)?,
            "TemplatedPolicies": self.templates.load_policies(call.environment, &self.grants.variables)?,
        });
        let created = client.put(ROLE_KIND.item_path).json(&body).fetch::<Value>().await;
        self.style.render(&created.context("Failed to create new role")?, KIND, format_role)
    }
}

#[derive(Default)]
pub(crate) struct RoleUpdate {
    http: ClientFlags,
    style: OutputFlags,
    id: String,
    name: String,
    description: String,
    grants: GrantFlags,
    templates: TemplateUpdateFlags,
    no_merge: bool,
}

impl Subcommand for RoleUpdate {
    const PAGE: HelpPage = HelpPage {
        path: "acl role update",
        synopsis: "Update a role",
        usage: &["-id <id> [options]"],
        about: &[
            "Update a role. By default, fields that you do not specify are unchanged, and the \
             policies and identities that you specify are added to the role's existing ones. \
             With -no-merge, all unspecified fields are cleared.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(
            &mut self.id,
            "id",
            "(Required) ID of the role. A unique ID prefix is also accepted.",
        );
        set.string(&mut self.name, "name", "New name for the role.");
        set.string(&mut self.description, "description", "Description of the role.");
        self.grants.bind(set);
        self.templates.bind(set);
        set.switch(
            &mut self.no_merge,
            "no-merge",
            "Clear all fields that you do not specify, instead of keeping their current values.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.id.is_empty() {
            let text = "Cannot update a role without specifying the -id parameter";
            return Err(Failure::new(text));
        }
        let client = call.client(&self.http)?;
        let id = ROLE_KIND.id(&client, &self.id).await.context("Error determining role ID")?;
        let templates = self.templates.load_policies(call.environment, &self.grants.variables)?;
        let path = format!("{}/{id}", ROLE_KIND.item_path);
        let current = client
            .get(&path)
            .send_optional()
            .await
            .and_then(|found| found.map(|found| found.value()).transpose());
        let current = current.context("Error when retrieving current role")?;
        let not_found = || Failure::new(format!("Role not found with ID {id:?}"));
        let mut body = current.ok_or_else(not_found)?;
        if self.no_merge {
            body = json!({"ID": id, "Name": self.name, "Description": self.description});
        }
        for (field, value) in [("Name", &self.name), ("Description", &self.description)] {
            if !value.is_empty() {
                body[field] = json!(value);
            }
        }
        let policies = self.grants.resolve_policy_links(&client).await?;
        replace_or_append(&mut body["Policies"], policies, false, &["ID", "Name"]);
        let identities = parse_service_identities(&self.grants.services)?;
        replace_or_append(&mut body["ServiceIdentities"], identities, false, &["ServiceName"]);
        let identities = parse_node_identities(&self.grants.nodes)?;
        replace_or_append(&mut body["NodeIdentities"], identities, false, &[]);
        replace_or_append(
            &mut body["TemplatedPolicies"],
            templates,
            self.templates.is_replacement(),
            &[],
        );
        let updated = client.put(&path).json(&body).fetch::<Value>().await;
        let updated = updated.context(&format!("Error updating role {id:?}"))?;
        self.style.render(&updated, KIND, format_role)
    }
}
