//! `consul acl token update`: appends to or replaces a token's policies, roles and identities.

use serde_json::{Value, json};

use super::grants::{parse_node_identities, parse_service_identities, resolve_links};
use super::json::TOKEN as KIND;
use super::lookup::{ObjectKind, POLICY_KIND, ROLE_KIND, TOKEN_KIND};
use super::style::OutputFlags;
use super::templates;
use super::token::{ACCESSOR_HELP, LEGACY_ID_HELP, require_accessor};
use super::token_text::format_token;
use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// Flags that append or replace templated policies.
#[derive(Default)]
pub(super) struct TemplateUpdateFlags {
    append_name: String,
    append_file: String,
    replace_name: String,
    replace_file: String,
}

impl TemplateUpdateFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let doc = "Name of a templated policy to attach in addition to the existing templated \
             policies. Set its variables with -var.";
        set.string(&mut self.append_name, "append-templated-policy", doc);
        let doc = "Path to a file that lists templated policies to attach in addition to the \
            existing templated policies.";
        set.string(&mut self.append_file, "append-templated-policy-file", doc);
        let doc = "Name of a templated policy to attach in place of all existing templated \
            policies. Set its variables with -var.";
        set.string(&mut self.replace_name, "replace-templated-policy", doc);
        let doc = "Path to a file that lists templated policies to attach in place of all existing \
             templated policies.";
        set.string(&mut self.replace_file, "replace-templated-policy-file", doc);
    }

    /// Returns `true` if the existing templated policies are to be replaced.
    pub(super) const fn is_replacement(&self) -> bool {
        !self.replace_name.is_empty() || !self.replace_file.is_empty()
    }

    pub(super) fn load_policies(
        &self,
        environment: &Environment,
        variables: &[String],
    ) -> Result<Vec<Value>, Failure> {
        let adds = !self.append_name.is_empty() || !self.append_file.is_empty();
        match (adds, self.is_replacement()) {
            (true, true) => {
                Err(conflicting_flags_error("templated-policy", "replace-templated-policy"))
            }
            (_, true) => templates::load_policies(
                environment,
                &self.replace_name,
                &self.replace_file,
                variables,
            ),
            _ => templates::load_policies(
                environment,
                &self.append_name,
                &self.append_file,
                variables,
            ),
        }
    }
}

fn conflicting_flags_error(added: &str, replaced: &str) -> Failure {
    Failure::new(format!(
        "Cannot combine the use of -append-{added} with -{replaced}: the first appends to the existing list, the second replaces it"
    ))
}

/// Appends `new` to `list`, first clearing the list if `replaces` is `true`. Duplicates are not
/// added. Two items are duplicates if they match on any field in `key_fields`; if `key_fields` is
/// empty, they must be equal.
pub(super) fn replace_or_append(
    list: &mut Value,
    new: Vec<Value>,
    replaces: bool,
    key_fields: &[&str],
) {
    if replaces || !list.is_array() {
        *list = json!([]);
    }
    let Some(items) = list.as_array_mut() else { return };
    for item in new {
        let is_same = |other: &Value| match key_fields {
            [] => *other == item,
            fields => fields.iter().any(|field| {
                item.get(*field).is_some_and(|value| other.get(*field) == Some(value))
            }),
        };
        match items.iter_mut().find(|other| is_same(other)) {
            // A duplicate service identity replaces the existing entry, because its datacenters may
            // differ. Other duplicates are ignored.
            Some(other) if key_fields == ["ServiceName"] => *other = item,
            Some(_) => {}
            None => items.push(item),
        }
    }
}

/// Flags that append or replace policy or role links, by name or ID.
#[derive(Default)]
struct LinkUpdateFlags {
    ids: Vec<String>,
    names: Vec<String>,
    added_ids: Vec<String>,
    added_names: Vec<String>,
    /// Deprecated `-merge-…` flag: appends `ids` and `names` instead of replacing.
    merge: bool,
}

impl LinkUpdateFlags {
    async fn apply(
        &self,
        client: &Client,
        kind: ObjectKind,
        list: &mut Value,
    ) -> Result<(), Failure> {
        let replaces = !self.ids.is_empty() || !self.names.is_empty();
        let adds = !self.added_ids.is_empty() || !self.added_names.is_empty();
        if replaces && adds {
            return Err(conflicting_flags_error(
                &format!("{}-…", kind.label),
                &format!("{}-…", kind.label),
            ));
        }
        let (names, ids) =
            if replaces { (&self.names, &self.ids) } else { (&self.added_names, &self.added_ids) };
        let new = resolve_links(client, kind, names, ids).await?;
        replace_or_append(list, new, replaces && !self.merge, &["ID", "Name"]);
        Ok(())
    }
}

/// Flags that append or replace service or node identities.
#[derive(Default)]
struct IdentityUpdateFlags {
    names: Vec<String>,
    added: Vec<String>,
    merge: bool,
}

impl IdentityUpdateFlags {
    fn apply(
        &self,
        list: &mut Value,
        kind: &str,
        parse: fn(&[String]) -> Result<Vec<Value>, Failure>,
        key_fields: &[&str],
    ) -> Result<(), Failure> {
        let replaces = !self.names.is_empty();
        if replaces && !self.added.is_empty() {
            return Err(conflicting_flags_error(kind, kind));
        }
        let new = parse(if replaces { &self.names } else { &self.added })?;
        replace_or_append(list, new, replaces && !self.merge, key_fields);
        Ok(())
    }
}

#[derive(Default)]
pub(crate) struct TokenUpdate {
    http: ClientFlags,
    style: OutputFlags,
    accessor: String,
    legacy_id: String,
    description: String,
    policies: LinkUpdateFlags,
    roles: LinkUpdateFlags,
    services: IdentityUpdateFlags,
    nodes: IdentityUpdateFlags,
    templates: TemplateUpdateFlags,
    variables: Vec<String>,
}

impl Subcommand for TokenUpdate {
    const PAGE: HelpPage = HelpPage {
        path: "acl token update",
        synopsis: "Update a token",
        usage: &["-accessor-id <accessor> [options]"],
        about: &[
            "Update a token. Fields that you do not specify are unchanged. Flags that start with \
             -append add to the token's existing policies, roles or identities. The \
             corresponding flags without that prefix replace them.",
            "$ consul acl token update -accessor-id 4be56c77 -append-policy-name readers",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(&mut self.accessor, "accessor-id", ACCESSOR_HELP);
        set.string(&mut self.legacy_id, "id", LEGACY_ID_HELP);
        set.string(&mut self.description, "description", "Description of the token.");
        set.list(
            &mut self.policies.ids,
            "policy-id",
            "ID or unique ID prefix of a policy to attach in place of the token's existing \
             policies. Can be repeated.",
        );
        set.list(
            &mut self.policies.names,
            "policy-name",
            "Name of a policy to attach in place of the token's existing policies. Can be \
             repeated.",
        );
        set.list(
            &mut self.policies.added_ids,
            "append-policy-id",
            "ID or unique ID prefix of a policy to attach in addition to the token's existing \
             policies. Can be repeated.",
        );
        set.list(
            &mut self.policies.added_names,
            "append-policy-name",
            "Name of a policy to attach in addition to the token's existing policies. Can be \
             repeated.",
        );
        set.switch(
            &mut self.policies.merge,
            "merge-policies",
            "Add the specified policies to the token instead of replacing its existing policies. \
             Deprecated: use -append-policy-id or -append-policy-name.",
        );
        set.list(
            &mut self.roles.ids,
            "role-id",
            "ID or unique ID prefix of a role to attach in place of the token's existing roles. \
             Can be repeated.",
        );
        set.list(
            &mut self.roles.names,
            "role-name",
            "Name of a role to attach in place of the token's existing roles. Can be repeated.",
        );
        set.list(
            &mut self.roles.added_ids,
            "append-role-id",
            "ID or unique ID prefix of a role to attach in addition to the token's existing \
             roles. Can be repeated.",
        );
        set.list(
            &mut self.roles.added_names,
            "append-role-name",
            "Name of a role to attach in addition to the token's existing roles. Can be \
             repeated.",
        );
        set.switch(
            &mut self.roles.merge,
            "merge-roles",
            "Add the specified roles to the token instead of replacing its existing roles. \
             Deprecated: use -append-role-id or -append-role-name.",
        );
        set.list(
            &mut self.services.names,
            "service-identity",
            "Service identity to attach in place of the token's existing service identities. Use \
             the form NAME or NAME:DATACENTERS, where DATACENTERS is a comma-separated list. \
             Can be repeated.",
        );
        set.list(
            &mut self.services.added,
            "append-service-identity",
            "Service identity to attach in addition to the token's existing service identities. \
             Use the form NAME or NAME:DATACENTERS, where DATACENTERS is a comma-separated list. \
             Can be repeated.",
        );
        set.switch(
            &mut self.services.merge,
            "merge-service-identities",
            "Add the specified service identities to the token instead of replacing its existing \
             service identities. Deprecated: use -append-service-identity.",
        );
        set.list(
            &mut self.nodes.names,
            "node-identity",
            "Node identity to attach in place of the token's existing node identities. Use the \
             form NAME:DATACENTER. Can be repeated.",
        );
        set.list(
            &mut self.nodes.added,
            "append-node-identity",
            "Node identity to attach in addition to the token's existing node identities. Use \
             the form NAME:DATACENTER. Can be repeated.",
        );
        set.switch(
            &mut self.nodes.merge,
            "merge-node-identities",
            "Add the specified node identities to the token instead of replacing its existing \
             node identities. Deprecated: use -append-node-identity.",
        );
        self.templates.bind(set);
        set.list(
            &mut self.variables,
            "var",
            "Variable for the templated policy, in the form NAME:VALUE. Can be repeated.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let missing = "Cannot update a token without specifying the -accessor-id parameter";
        let accessor = require_accessor(&self.accessor, &self.legacy_id, missing)?;
        let client = call.client(&self.http)?;
        let id = TOKEN_KIND.id(&client, accessor).await.context("Error determining token ID")?;
        let path = format!("{}/{id}", TOKEN_KIND.item_path);
        let current = client.get(&path).fetch::<Value>().await;
        let mut body = current.context("Error when retrieving current token")?;
        // If the secret ID was redacted for this caller, send an empty one so that the other fields
        // can still be updated.
        if body["SecretID"] == model::acl::REDACTED {
            body["SecretID"] = json!("");
        }
        if !self.description.is_empty() {
            body["Description"] = json!(self.description);
        }
        self.policies.apply(&client, POLICY_KIND, &mut body["Policies"]).await?;
        self.roles.apply(&client, ROLE_KIND, &mut body["Roles"]).await?;
        let names = &mut body["ServiceIdentities"];
        self.services.apply(
            names,
            "service-identity",
            parse_service_identities,
            &["ServiceName"],
        )?;
        self.nodes.apply(
            &mut body["NodeIdentities"],
            "node-identity",
            parse_node_identities,
            &[],
        )?;
        let templates = self.templates.load_policies(call.environment, &self.variables)?;
        let replaces = self.templates.is_replacement();
        replace_or_append(&mut body["TemplatedPolicies"], templates, replaces, &[]);
        let updated = client.put(&path).json(&body).fetch::<Value>().await;
        let updated = updated.context(&format!("Failed to update token {id}"))?;
        self.style.render(&updated, KIND, format_token)
    }
}
