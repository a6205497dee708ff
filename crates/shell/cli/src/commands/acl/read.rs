//! The `list` and `read` subcommands for policies, roles, tokens, auth methods and binding rules.

use serde_json::Value;

use super::fields::FieldWriter;
use super::lookup::{BINDING_RULE_KIND, POLICY_KIND, ROLE_KIND};
use super::style::OutputFlags;
use super::{auth_method, binding_rule, json, policy, role, token_text};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::terminal;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// Defines a subcommand that lists all objects of one kind.
macro_rules! list {
    ($verb:ident, $word:literal, $words:literal, $path:literal, $kind:expr, $entry:path) => {
        #[derive(Default)]
        pub(crate) struct $verb {
            http: ClientFlags,
            style: OutputFlags,
        }

        impl Subcommand for $verb {
            const PAGE: HelpPage = HelpPage {
                path: concat!("acl ", $word, " list"),
                synopsis: concat!("List all ", $words),
                usage: &[""],
                about: &[concat!("List all ", $words, ".")],
            };

            fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
                self.http.bind(set, FlagGroups::SERVER_TENANCY);
                self.style.bind(set);
            }

            async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
                let client = call.client(&self.http)?;
                let rows = client.get($path).fetch::<Value>().await;
                let rows = rows.context(concat!("Failed to retrieve the ", $word, " list"))?;
                self.style.render(&rows, $kind, |rows, meta| entries(rows, meta, $entry))
            }
        }
    };
}

list!(
    PolicyList,
    "policy",
    "policies",
    "/v1/acl/policies",
    json::POLICY,
    policy::format_list_entry
);
list!(RoleList, "role", "roles", "/v1/acl/roles", json::ROLE, role::format_list_entry);
list!(TokenList, "token", "tokens", "/v1/acl/tokens", json::TOKEN, token_text::format_token);
list!(
    AuthMethodList,
    "auth-method",
    "auth methods",
    "/v1/acl/auth-methods",
    json::AUTH_METHOD,
    auth_method::format_list_entry
);

fn entries(rows: &Value, meta: bool, entry: fn(&Value, bool) -> String) -> String {
    let rows = rows.as_array().into_iter().flatten();
    let entries: Vec<String> = rows.map(|row| entry(row, meta)).collect();
    // Separate token entries with a blank line, because they have no heading.
    let has_headings = entries.iter().all(|entry| !entry.starts_with("AccessorID"));
    entries.join(if has_headings { "" } else { "\n" })
}

#[derive(Default)]
pub(crate) struct BindingRuleList {
    http: ClientFlags,
    style: OutputFlags,
    method: String,
}

impl Subcommand for BindingRuleList {
    const PAGE: HelpPage = HelpPage {
        path: "acl binding-rule list",
        synopsis: "List binding rules",
        usage: &["[-method <auth method>]"],
        about: &["List all binding rules. Use -method to list only the rules of a specific auth \
             method."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(&mut self.method, "method", "List only the rules of this auth method.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        let rows = client.get(BINDING_RULE_KIND.list_path).query_if_set("authmethod", &self.method);
        let rows = rows.fetch::<Value>().await;
        let rows = rows.context("Failed to retrieve the binding rule list")?;
        self.style.render(&rows, json::BINDING_RULE, |rows, meta| {
            entries(rows, meta, binding_rule::format_list_entry)
        })
    }
}

/// Defines a subcommand that shows the object selected by `-id` or `-name`.
macro_rules! read_named {
    ($verb:ident, $object:expr, $word:literal, $kind:expr, $text:path) => {
        #[derive(Default)]
        pub(crate) struct $verb {
            http: ClientFlags,
            style: OutputFlags,
            id: String,
            name: String,
        }

        impl Subcommand for $verb {
            const PAGE: HelpPage = HelpPage {
                path: concat!("acl ", $word, " read"),
                synopsis: concat!("Show a ", $word),
                usage: &["-name <name>", "-id <id>"],
                about: &[concat!(
                    "Show a ",
                    $word,
                    ". Identify it by name, ID or unique ID prefix."
                )],
            };

            fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
                self.http.bind(set, FlagGroups::SERVER_TENANCY);
                self.style.bind(set);
                let doc = concat!("ID or unique ID prefix of the ", $word, " to read.");
                set.string(&mut self.id, "id", doc);
                let doc = concat!("Name of the ", $word, " to read, as an alternative to -id.");
                set.string(&mut self.name, "name", doc);
            }

            async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
                let Self { id, name, .. } = &self;
                if id.is_empty() && name.is_empty() {
                    let text = "Must specify either the -id or -name parameters";
                    return Err(Failure::new(text));
                }
                let client = call.client(&self.http)?;
                let (path, shown) = if id.is_empty() {
                    (format!("{}/name/{name}", $object.item_path), format!("name:{name}"))
                } else {
                    let id = $object.id(&client, id).await;
                    let id = id.context(concat!("Error determining ", $word, " ID"))?;
                    (format!("{}/{id}", $object.item_path), format!("id:{id}"))
                };
                let reading = format!("Error reading {} {shown:?}", $word);
                let found = client.get(&path).send_optional().await.context(&reading)?;
                let Some(found) = found else {
                    let meant = if id.is_empty() { name } else { id };
                    return Err(Failure::new(format!("Error {} not found: {meant}", $word)));
                };
                let report = self.style.render(&found.value().context(&reading)?, $kind, $text)?;
                Ok(report.warnings(found.warnings()))
            }
        }
    };
}

read_named!(PolicyRead, POLICY_KIND, "policy", json::POLICY, policy::format_policy);
read_named!(RoleRead, ROLE_KIND, "role", json::ROLE, role::format_role);

#[derive(Default)]
pub(crate) struct AuthMethodRead {
    http: ClientFlags,
    style: OutputFlags,
    name: String,
}

impl Subcommand for AuthMethodRead {
    const PAGE: HelpPage = HelpPage {
        path: "acl auth-method read",
        synopsis: "Show an auth method",
        usage: &["-name <name>"],
        about: &["Show an auth method, including its configuration."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(&mut self.name, "name", "(Required) Name of the auth method.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = &self.name;
        if name.is_empty() {
            return Err(Failure::new("Must specify the -name parameter"));
        }
        let client = call.client(&self.http)?;
        let found = auth_method::fetch_by_name(&client, name).await;
        let found = found.context(&format!("Error reading auth method {name:?}"))?;
        let not_found = || Failure::new(format!("Auth method not found with name {name:?}"));
        self.style.render(
            &found.ok_or_else(not_found)?,
            json::AUTH_METHOD,
            auth_method::format_auth_method,
        )
    }
}

#[derive(Default)]
pub(crate) struct BindingRuleRead {
    http: ClientFlags,
    style: OutputFlags,
    id: String,
}

impl Subcommand for BindingRuleRead {
    const PAGE: HelpPage = HelpPage {
        path: "acl binding-rule read",
        synopsis: "Show a binding rule",
        usage: &["-id <id>"],
        about: &["Show the details of a binding rule."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(
            &mut self.id,
            "id",
            "(Required) ID of the binding rule. A unique ID prefix is also accepted.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.id.is_empty() {
            return Err(Failure::new("Must specify the -id parameter."));
        }
        let client = call.client(&self.http)?;
        let found = binding_rule::fetch_by_id_prefix(&client, &self.id).await?;
        self.style.render(&found, json::BINDING_RULE, binding_rule::format_binding_rule)
    }
}

/// Formats a list entry: a heading followed by indented fields.
pub(super) fn format_entry_with_heading(
    heading: &str,
    fields: impl FnOnce(&mut FieldWriter),
) -> String {
    let mut lines = FieldWriter::new("   ", 14);
    fields(&mut lines);
    format!("{}:\n{}", terminal::escape_cell(heading), lines.finish())
}
