//! `consul acl token create`, `clone` and `read`.

use serde_json::{Value, json};
use syntax::duration::GoDuration;

use super::grants::{GrantFlags, TemplateFlags, links, nodes, services};
use super::json::TOKEN as KIND;
use super::lookup::{ROLE, TOKEN};
use super::style::Style;
use super::token_expanded::expanded;
use super::token_text::token;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

pub(super) const ACCESSOR: &str = "Its accessor, or the beginning of it.";
pub(super) const OLD_ID: &str = "The old name of -accessor-id.";

#[derive(Default)]
pub(crate) struct TokenCreate {
    http: ClientFlags,
    style: Style,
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

impl Verb for TokenCreate {
    const PAGE: Page = Page {
        path: "acl token create",
        synopsis: "Creates a token",
        usage: &["[options]"],
        about: &[
            "Creates a token and prints its secret:",
            "$ consul acl token create -service-identity web -expires-ttl 24h",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        self.style.bind(set);
        set.string(&mut self.accessor, "accessor", "The UUID that it is known by.");
        set.string(&mut self.secret, "secret", "The UUID that is its secret.");
        set.switch(&mut self.local, "local", "Let it hold in this datacenter only.");
        set.string(&mut self.description, "description", "What it is for.");
        set.list(&mut self.role_ids, "role-id", "The ID of a role, or its beginning.");
        set.list(&mut self.role_names, "role-name", "The name of a role.");
        set.duration(&mut self.ttl, "expires-ttl", "For how long it is good, such as 24h.");
        self.grants.bind(set);
        self.templates.bind(set);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let has_roles = !self.role_ids.is_empty() || !self.role_names.is_empty();
        if self.grants.is_empty() && self.templates.is_empty() && !has_roles {
            return Err(Failure::new(
                "Cannot create a token without specifying -policy-name, -policy-id, -role-name, -role-id, -service-identity, -node-identity, -templated-policy, or -templated-policy-file at least once",
            ));
        }
        self.templates.require_one()?;
        let client = call.client(&self.http)?;
        let mut body = json!({
            "AccessorID": self.accessor,
            "SecretID": self.secret,
            "Description": self.description,
            "Local": self.local,
            "Policies": self.grants.policies(&client).await?,
            "Roles": links(&client, ROLE, &self.role_names, &self.role_ids).await?,
            "ServiceIdentities": services(&self.grants.services)?,
            "NodeIdentities": nodes(&self.grants.nodes)?,
            "TemplatedPolicies": self.templates.policies(call.environment, &self.grants.variables)?,
        });
        if self.ttl > GoDuration::ZERO {
            body["ExpirationTTL"] = json!(self.ttl.0);
        }
        let created = client.put(TOKEN.one).json(&body).fetch::<Value>().await;
        self.style.print(&created.doing("Failed to create new token")?, KIND, token)
    }
}

#[derive(Default)]
pub(crate) struct TokenClone {
    http: ClientFlags,
    style: Style,
    accessor: String,
    old_id: String,
    description: String,
}

impl Verb for TokenClone {
    const PAGE: Page = Page {
        path: "acl token clone",
        synopsis: "Creates a token with the rights of another",
        usage: &["-accessor-id <accessor> [options]"],
        about: &["Creates a token with the rights of another, and a secret of its own."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        self.style.bind_format(set);
        set.string(&mut self.accessor, "accessor-id", ACCESSOR);
        set.string(&mut self.old_id, "id", OLD_ID);
        set.string(&mut self.description, "description", "What the new one is for.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let accessor = meant(
            &self.accessor,
            &self.old_id,
            "Cannot update a token without specifying the -accessor-id parameter",
        )?;
        let client = call.client(&self.http)?;
        let id = TOKEN.id(&client, accessor).await.doing("Error determining token Accessor ID")?;
        let body = json!({"Description": self.description});
        let path = format!("{}/{id}/clone", TOKEN.one);
        let copy = client.put(&path).json(&body).fetch::<Value>().await;
        self.style.print(&copy.doing("Error cloning token")?, KIND, token)
    }
}

#[derive(Default)]
pub(crate) struct TokenRead {
    http: ClientFlags,
    style: Style,
    accessor: String,
    old_id: String,
    own: bool,
    expanded: bool,
}

impl Verb for TokenRead {
    const PAGE: Page = Page {
        path: "acl token read",
        synopsis: "Shows a token",
        usage: &["-accessor-id <accessor> [options]", "-self"],
        about: &[
            "Shows a token and what it links to; with -expanded also the rules. The token that the \
             command itself uses is shown by -self.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        self.style.bind(set);
        set.string(&mut self.accessor, "accessor-id", ACCESSOR);
        set.string(&mut self.old_id, "id", OLD_ID);
        set.switch(&mut self.own, "self", "Show the token that this command uses.");
        set.switch(&mut self.expanded, "expanded", "Show the rules of all that it links to.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        if self.own {
            if self.expanded {
                return Err(Failure::new(
                    "Cannot use both -expanded and -self. Instead, use -expanded and -accessor-id=<accessor id>.",
                ));
            }
            let own = client.get("/v1/acl/token/self").fetch::<Value>().await;
            return self.style.print(&own.doing("Error reading token")?, KIND, token);
        }
        let text = "Must specify the -accessor-id parameter";
        let accessor = meant(&self.accessor, &self.old_id, text)?;
        let id = TOKEN.id(&client, accessor).await.doing("Error determining token ID")?;
        let mut request = client.get(&format!("{}/{id}", TOKEN.one));
        if self.expanded {
            request = request.query("expanded", "true");
        }
        let found = request.fetch::<Value>().await;
        let found = found.doing(&format!("Error reading token {id:?}"))?;
        self.style.print(&found, KIND, if self.expanded { expanded } else { token })
    }
}

/// The accessor by its new flag or its old one.
pub(super) fn meant<'f>(
    accessor: &'f str,
    old_id: &'f str,
    missing: &str,
) -> Result<&'f str, Failure> {
    match (accessor, old_id) {
        ("", "") => Err(Failure::new(missing)),
        ("", old_id) => Ok(old_id),
        (accessor, _) => Ok(accessor),
    }
}
