//! `consul acl token create`, `clone` and `read`.

use serde_json::{Value, json};
use syntax::duration::GoDuration;

use super::grants::{
    GrantFlags, TemplateFlags, parse_node_identities, parse_service_identities, resolve_links,
};
use super::json::TOKEN as KIND;
use super::lookup::{ROLE_KIND, TOKEN_KIND};
use super::style::OutputFlags;
use super::token_expanded::format_expanded_token;
use super::token_text::format_token;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

pub(super) const ACCESSOR_HELP: &str =
    "Accessor ID of the token. A unique ID prefix is also accepted.";
pub(super) const LEGACY_ID_HELP: &str = "Deprecated alias for -accessor-id.";

#[derive(Default)]
pub(crate) struct TokenCreate {
    http: ClientFlags,
    style: OutputFlags,
    accessor: String,
    secret: String,
    local: bool,
    description: String,
    role_ids: Vec<String>,
    role_names: Vec<String>,
    grants: GrantFlags,
    templates: TemplateFlags,
    ttl: GoDuration,
}

impl Subcommand for TokenCreate {
    const PAGE: HelpPage = HelpPage {
        path: "acl token create",
        synopsis: "Create a token",
        usage: &["[options]"],
        about: &[
            "Create a token and print it, including its secret ID. At least one policy, role or \
             identity is required:",
            "$ consul acl token create -service-identity web -expires-ttl 24h",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(
            &mut self.accessor,
            "accessor",
            "UUID to use as the accessor ID. By default, a random UUID is generated.",
        );
        set.string(
            &mut self.secret,
            "secret",
            "UUID to use as the secret ID. By default, a random UUID is generated.",
        );
        set.switch(
            &mut self.local,
            "local",
            "Create a local token, which is valid only in this datacenter.",
        );
        set.string(&mut self.description, "description", "Description of the token.");
        set.list(
            &mut self.role_ids,
            "role-id",
            "ID or unique ID prefix of a role to attach. Can be repeated.",
        );
        set.list(&mut self.role_names, "role-name", "Name of a role to attach. Can be repeated.");
        set.duration(&mut self.ttl, "expires-ttl", "Time until the token expires, such as 24h.");
        self.grants.bind(set);
        self.templates.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let has_roles = !self.role_ids.is_empty() || !self.role_names.is_empty();
        if self.grants.is_empty() && self.templates.is_empty() && !has_roles {
            return Err(Failure::new(
                "Cannot create a token without specifying -policy-name, -policy-id, -role-name, -role-id, -service-identity, -node-identity, -templated-policy, or -templated-policy-file at least once",
            ));
        }
        self.templates.check_exclusive()?;
        let client = call.client(&self.http)?;
        let mut body = json!({
            "AccessorID": self.accessor,
            "SecretID": self.secret,
            "Description": self.description,
            "Local": self.local,
            "Policies": self.grants.resolve_policy_links(&client).await?,
            "Roles": resolve_links(&client, ROLE_KIND, &self.role_names, &self.role_ids).await?,
            "ServiceIdentities": parse_service_identities(&self.grants.services)?,
            "NodeIdentities": parse_node_identities(&self.grants.nodes)?,
            "TemplatedPolicies": self.templates.load_policies(call.environment, &self.grants.variables)?,
        });
        if self.ttl > GoDuration::ZERO {
            body["ExpirationTTL"] = json!(self.ttl.0);
        }
        let created = client.put(TOKEN_KIND.item_path).json(&body).fetch::<Value>().await;
        self.style.render(&created.context("Failed to create new token")?, KIND, format_token)
    }
}

#[derive(Default)]
pub(crate) struct TokenClone {
    http: ClientFlags,
    style: OutputFlags,
    accessor: String,
    legacy_id: String,
    description: String,
}

impl Subcommand for TokenClone {
    const PAGE: HelpPage = HelpPage {
        path: "acl token clone",
        synopsis: "Clone a token",
        usage: &["-accessor-id <accessor> [options]"],
        about: &["Create a token with the same permissions as an existing one, but with a new \
             accessor ID and secret ID."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind_format(set);
        set.string(&mut self.accessor, "accessor-id", ACCESSOR_HELP);
        set.string(&mut self.legacy_id, "id", LEGACY_ID_HELP);
        set.string(&mut self.description, "description", "Description of the new token.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let accessor = require_accessor(
            &self.accessor,
            &self.legacy_id,
            "Cannot update a token without specifying the -accessor-id parameter",
        )?;
        let client = call.client(&self.http)?;
        let id = TOKEN_KIND
            .id(&client, accessor)
            .await
            .context("Error determining token Accessor ID")?;
        let body = json!({"Description": self.description});
        let path = format!("{}/{id}/clone", TOKEN_KIND.item_path);
        let copy = client.put(&path).json(&body).fetch::<Value>().await;
        self.style.render(&copy.context("Error cloning token")?, KIND, format_token)
    }
}

#[derive(Default)]
pub(crate) struct TokenRead {
    http: ClientFlags,
    style: OutputFlags,
    accessor: String,
    legacy_id: String,
    read_self: bool,
    expanded: bool,
}

impl Subcommand for TokenRead {
    const PAGE: HelpPage = HelpPage {
        path: "acl token read",
        synopsis: "Show a token",
        usage: &["-accessor-id <accessor> [options]", "-self"],
        about: &[
            "Show a token and the policies, roles and identities linked to it. To include their \
             rules, add -expanded. To show the token that you are currently using, specify \
             -self.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind(set);
        set.string(&mut self.accessor, "accessor-id", ACCESSOR_HELP);
        set.string(&mut self.legacy_id, "id", LEGACY_ID_HELP);
        set.switch(
            &mut self.read_self,
            "self",
            "Show the token used to make this request, instead of looking up a token by accessor \
             ID.",
        );
        set.switch(
            &mut self.expanded,
            "expanded",
            "Include the rules of all linked policies, roles and identities.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        if self.read_self {
            if self.expanded {
                return Err(Failure::new(
                    "Cannot use both -expanded and -self. Instead, use -expanded and -accessor-id=<accessor id>.",
                ));
            }
            let self_token = client.get("/v1/acl/token/self").fetch::<Value>().await;
            return self.style.render(
                &self_token.context("Error reading token")?,
                KIND,
                format_token,
            );
        }
        let text = "Must specify the -accessor-id parameter";
        let accessor = require_accessor(&self.accessor, &self.legacy_id, text)?;
        let id = TOKEN_KIND.id(&client, accessor).await.context("Error determining token ID")?;
        let mut request = client.get(&format!("{}/{id}", TOKEN_KIND.item_path));
        if self.expanded {
            request = request.query("expanded", "true");
        }
        let found = request.fetch::<Value>().await;
        let found = found.context(&format!("Error reading token {id:?}"))?;
        self.style.render(
            &found,
            KIND,
            if self.expanded { format_expanded_token } else { format_token },
        )
    }
}

/// Returns `-accessor-id`, falling back to the deprecated `-id`. Fails with the message `missing`
/// if neither is set.
pub(super) fn require_accessor<'f>(
    accessor: &'f str,
    legacy_id: &'f str,
    missing: &str,
) -> Result<&'f str, Failure> {
    match (accessor, legacy_id) {
        ("", "") => Err(Failure::new(missing)),
        ("", legacy_id) => Ok(legacy_id),
        (accessor, _) => Ok(accessor),
    }
}
