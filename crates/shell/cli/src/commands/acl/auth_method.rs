//! `consul acl auth-method create` and `update`, and the text format of auth methods.

use serde_json::{Value, json};
use syntax::duration::GoDuration;

use super::fields::{FieldWriter, text};
use super::json::AUTH_METHOD as KIND;
use super::read::format_entry_with_heading;
use super::style::OutputFlags;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::output::go_json::{self, Layout};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// Formats an auth method as text.
pub(super) fn format_auth_method(method: &Value, meta: bool) -> String {
    let mut lines = FieldWriter::new("", 15);
    lines.field("Name", text(method, "Name"));
    lines.field("Type", text(method, "Type"));
    lines.write_tenancy(method);
    lines.field_if_set("DisplayName", text(method, "DisplayName"));
    lines.field("Description", text(method, "Description"));
    lines.field_if_set("MaxTokenTTL", text(method, "MaxTokenTTL"));
    lines.field_if_set("TokenLocality", text(method, "TokenLocality"));
    // `TokenNameFormat` is wider than the label column, so it is written as a plain line.
    match text(method, "TokenNameFormat") {
        "" => {}
        format => lines.line(&format!("TokenNameFormat: {format}")),
    }
    if let Some(rules) = method["NamespaceRules"].as_array() {
        lines.line("NamespaceRules:");
        for rule in rules {
            lines.line(&format!("   Selector:      {}", text(rule, "Selector")));
            lines.line(&format!("   BindNamespace: {}", text(rule, "BindNamespace")));
        }
    }
    if meta {
        lines.write_meta(method);
    }
    lines.line("Config:");
    lines.finish() + &go_json::to_text(&method["Config"], Layout::Indented("  "))
}

/// Formats an auth method as a list entry.
pub(super) fn format_list_entry(method: &Value, meta: bool) -> String {
    format_entry_with_heading(text(method, "Name"), |lines| {
        lines.field("Type", text(method, "Type"));
        lines.write_tenancy(method);
        lines.field_if_set("DisplayName", text(method, "DisplayName"));
        lines.field("Description", text(method, "Description"));
        if meta {
            lines.write_meta(method);
        }
    })
}

/// Fetches an auth method by name.
pub(super) async fn fetch_by_name(
    client: &Client,
    name: &str,
) -> Result<Option<Value>, ClientError> {
    let found = client.get(&format!("/v1/acl/auth-method/{name}")).send_optional().await?;
    found.map(|found| found.value()).transpose()
}

/// Flags shared by `create` and `update`.
#[derive(Default)]
struct AuthMethodFlags {
    name: String,
    display_name: String,
    description: String,
    ttl: GoDuration,
    locality: String,
    token_name_format: String,
    namespace_selector: String,
    bind_namespace: String,
    config: String,
    host: String,
    ca: String,
    jwt: String,
}

impl AuthMethodFlags {
    fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.name, "name", "(Required) Name of the auth method.");
        set.string(
            &mut self.display_name,
            "display-name",
            "Human-readable name of the auth method, shown in the UI.",
        );
        set.string(&mut self.description, "description", "Description of the auth method.");
        let doc = "Lifetime of the tokens issued at login, such as 10m. By default, the tokens do \
            not expire.";
        set.duration(&mut self.ttl, "max-token-ttl", doc);
        let doc = "Scope of the tokens issued at login: local (default) or global.";
        set.string(&mut self.locality, "token-locality", doc);
        let doc = "Template for the names of issued tokens, such as \
             ${auth_method_name}-${value.user}.";
        set.string(&mut self.token_name_format, "token-name-format", doc);
        let doc = "Namespace in which logins get their tokens, such as ${value.team}. Replaces the \
            namespace rules of the auth method, which must be in the default namespace.";
        set.string(&mut self.bind_namespace, "namespace-rule-bind-namespace", doc);
        let doc = "Expression that selects the logins to which -namespace-rule-bind-namespace \
            applies. By default, it applies to all.";
        set.string(&mut self.namespace_selector, "namespace-rule-selector", doc);
        let doc = "Configuration of the auth method, as JSON. Use @FILE to read the value from a \
            file, or - to read it from standard input.";
        set.string(&mut self.config, "config", doc);
        let doc =
            "URL of the Kubernetes API server. Applies only to auth methods of type kubernetes.";
        set.string(&mut self.host, "kubernetes-host", doc);
        let doc = "PEM-encoded CA certificate used to verify the Kubernetes API server. Use @FILE \
            to read it from a file. Applies only to auth methods of type kubernetes.";
        set.string(&mut self.ca, "kubernetes-ca-cert", doc);
        let doc = "Service account JWT used to authenticate to the Kubernetes API server. Applies \
            only to auth methods of type kubernetes.";
        set.string(&mut self.jwt, "kubernetes-service-account-jwt", doc);
    }

    /// Copies the flags that are set into `body`.
    fn apply_to(&self, body: &mut Value, environment: &mut Environment) -> Result<(), Failure> {
        for (field, value) in [
            ("DisplayName", &self.display_name),
            ("Description", &self.description),
            ("TokenLocality", &self.locality),
            ("TokenNameFormat", &self.token_name_format),
        ] {
            if !value.is_empty() {
                body[field] = json!(value);
            }
        }
        if self.ttl > GoDuration::ZERO {
            body["MaxTokenTTL"] = json!(self.ttl.to_string());
        }
        if !self.bind_namespace.is_empty() {
            body["NamespaceRules"] = json!([
                {"Selector": self.namespace_selector, "BindNamespace": self.bind_namespace}
            ]);
        } else if !self.namespace_selector.is_empty() {
            let text = "'-namespace-rule-selector' requires '-namespace-rule-bind-namespace'";
            return Err(Failure::new(text));
        }
        let has_flags = [&self.host, &self.ca, &self.jwt].iter().any(|value| !value.is_empty());
        if !self.config.is_empty() {
            if has_flags {
                let text = "Cannot use command line arguments with '-config' flags";
                return Err(Failure::new(text));
            }
            let config = input::decode_text(input::read_data_arg(environment, &self.config));
            let config = config.context("Error loading configuration file")?;
            body["Config"] =
                serde_json::from_str(&config).context("Error parsing JSON configuration file")?;
        }
        let ca = input::decode_text(input::read_data_arg(environment, &self.ca));
        let ca = ca.context("Invalid '-kubernetes-ca-cert' value")?;
        for (field, value) in
            [("Host", &self.host), ("CACert", &ca), ("ServiceAccountJWT", &self.jwt)]
        {
            if !value.is_empty() {
                body["Config"][field] = json!(value);
            }
        }
        Ok(())
    }
}

#[derive(Default)]
pub(crate) struct AuthMethodCreate {
    http: ClientFlags,
    style: OutputFlags,
    kind: String,
    details: AuthMethodFlags,
}

impl Subcommand for AuthMethodCreate {
    const PAGE: HelpPage = HelpPage {
        path: "acl auth-method create",
        synopsis: "Create an auth method",
        usage: &["-name <name> -type <type> [options]"],
        about: &[
            "Create an auth method of type jwt, oidc, kubernetes or aws-iam. The server \
             validates the configuration when the auth method is created. If the configuration \
             contains the URL of an identity provider, validation includes connecting to that \
             URL.",
            "$ consul acl auth-method create -name ci -type jwt -max-token-ttl 10m -config @ci.json",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(
            &mut self.kind,
            "type",
            "(Required) Type of the auth method: jwt, oidc, kubernetes or aws-iam.",
        );
        self.details.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        for (value, flag) in [(&self.kind, "type"), (&self.details.name, "name")] {
            if value.is_empty() {
                return Err(Failure::new(format!("Missing required '-{flag}' flag")));
            }
        }
        let client = call.client(&self.http)?;
        let mut body = json!({"Name": self.details.name, "Type": self.kind});
        self.details.apply_to(&mut body, call.environment)?;
        let context = "Failed to create new auth method";
        let response = client.put("/v1/acl/auth-method").json(&body).send_ok().await;
        let response = response.context(context)?;
        let report =
            self.style.render(&response.value().context(context)?, KIND, format_auth_method)?;
        Ok(report.warnings(response.warnings()))
    }
}

#[derive(Default)]
pub(crate) struct AuthMethodUpdate {
    http: ClientFlags,
    style: OutputFlags,
    details: AuthMethodFlags,
    no_merge: bool,
}

impl Subcommand for AuthMethodUpdate {
    const PAGE: HelpPage = HelpPage {
        path: "acl auth-method update",
        synopsis: "Update an auth method",
        usage: &["-name <name> [options]"],
        about: &[
            "Update an auth method. Fields that you do not specify are unchanged, unless you set \
             -no-merge. If you specify -config, it replaces the entire existing configuration.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        self.details.bind(set);
        set.switch(
            &mut self.no_merge,
            "no-merge",
            "Clear all fields that you do not specify, instead of keeping their current values.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = &self.details.name;
        if name.is_empty() {
            let text = "Cannot update an auth method without specifying the -name parameter";
            return Err(Failure::new(text));
        }
        let client = call.client(&self.http)?;
        let current = fetch_by_name(&client, name).await;
        let current = current.context("Error when retrieving current auth method")?;
        let not_found = || Failure::new(format!("Auth method not found with name {name:?}"));
        let mut body = current.ok_or_else(not_found)?;
        if self.no_merge {
            body = json!({"Name": body["Name"], "Type": body["Type"]});
        }
        self.details.apply_to(&mut body, call.environment)?;
        let path = format!("/v1/acl/auth-method/{name}");
        let context = format!("Error updating auth method {name:?}");
        let response = client.put(&path).json(&body).send_ok().await.context(&context)?;
        let report =
            self.style.render(&response.value().context(&context)?, KIND, format_auth_method)?;
        Ok(report.warnings(response.warnings()))
    }
}
