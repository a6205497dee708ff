//! The `delete` subcommands for policies, roles, tokens, auth methods and binding rules.

use super::lookup::{BINDING_RULE_KIND, POLICY_KIND, ROLE_KIND, TOKEN_KIND};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

const MISSING_ID_OR_NAME: &str = "Must specify either the -id or -name parameters";

/// Defines a subcommand that deletes the object selected by `-id` or `-name`.
macro_rules! delete_named {
    ($verb:ident, $kind:expr, $word:literal, $label:literal) => {
        #[derive(Default)]
        pub(crate) struct $verb {
            http: ClientFlags,
            id: String,
            name: String,
        }

        impl Subcommand for $verb {
            const PAGE: HelpPage = HelpPage {
                path: concat!("acl ", $word, " delete"),
                synopsis: concat!("Delete a ", $word),
                usage: &["-name <name>", "-id <id>"],
                about: &[concat!(
                    "Delete a ",
                    $word,
                    " by name, ID or unique ID prefix. Tokens that are linked to it lose the \
                     permissions that it granted."
                )],
            };

            fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
                self.http.bind(set, FlagGroups::SERVER_TENANCY);
                let doc = concat!("ID or unique ID prefix of the ", $word, " to delete.");
                set.string(&mut self.id, "id", doc);
                let doc = concat!("Name of the ", $word, " to delete, as an alternative to -id.");
                set.string(&mut self.name, "name", doc);
            }

            async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
                if self.id.is_empty() && self.name.is_empty() {
                    return Err(Failure::new(MISSING_ID_OR_NAME));
                }
                let client = call.client(&self.http)?;
                let id = $kind.resolve_id_or_name(&client, &self.id, &self.name).await;
                let id = id.context(concat!("Error determining ", $word, " ID"))?;
                let deleted = client.delete(&format!("{}/{id}", $kind.item_path)).send_ok().await;
                deleted.context(&format!("Error deleting {} {id:?}", $word))?;
                Ok(Report::text(format!("{} {id:?} deleted successfully", $label)))
            }
        }
    };
}

delete_named!(PolicyDelete, POLICY_KIND, "policy", "Policy");
delete_named!(RoleDelete, ROLE_KIND, "role", "Role");

#[derive(Default)]
pub(crate) struct TokenDelete {
    http: ClientFlags,
    accessor: String,
    legacy_id: String,
}

impl Subcommand for TokenDelete {
    const PAGE: HelpPage = HelpPage {
        path: "acl token delete",
        synopsis: "Delete a token",
        usage: &["-accessor-id <accessor>"],
        about: &["Delete a token. Subsequent requests that use the token are rejected."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(
            &mut self.accessor,
            "accessor-id",
            "Accessor ID of the token. A unique ID prefix is also accepted.",
        );
        set.string(&mut self.legacy_id, "id", "Deprecated alias for -accessor-id.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let accessor = if self.accessor.is_empty() { &self.legacy_id } else { &self.accessor };
        if accessor.is_empty() {
            return Err(Failure::new("Must specify the -accessor-id parameter"));
        }
        let client = call.client(&self.http)?;
        let id = TOKEN_KIND.id(&client, accessor).await.context("Error determining token ID")?;
        let deleted = client.delete(&format!("{}/{id}", TOKEN_KIND.item_path)).send_ok().await;
        let response = deleted.context(&format!("Error deleting token {id:?}"))?;
        Ok(Report::text(format!("Token {id:?} deleted successfully")).warnings(response.warnings()))
    }
}

#[derive(Default)]
pub(crate) struct AuthMethodDelete {
    http: ClientFlags,
    name: String,
}

impl Subcommand for AuthMethodDelete {
    const PAGE: HelpPage = HelpPage {
        path: "acl auth-method delete",
        synopsis: "Delete an auth method and its tokens",
        usage: &["-name <name>"],
        about: &["Delete an auth method, its binding rules, and all tokens issued through it."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.name, "name", "(Required) Name of the auth method.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = &self.name;
        if name.is_empty() {
            return Err(Failure::new("Must specify the -name parameter"));
        }
        let client = call.client(&self.http)?;
        let deleted = client.delete(&format!("/v1/acl/auth-method/{name}")).send_ok().await;
        deleted.context(&format!("Error deleting auth method {name:?}"))?;
        Ok(Report::text(format!("Auth method {name:?} deleted successfully")))
    }
}

#[derive(Default)]
pub(crate) struct BindingRuleDelete {
    http: ClientFlags,
    id: String,
}

impl Subcommand for BindingRuleDelete {
    const PAGE: HelpPage = HelpPage {
        path: "acl binding-rule delete",
        synopsis: "Delete a binding rule",
        usage: &["-id <id>"],
        about: &["Delete a binding rule. Tokens that were already issued keep their permissions."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(
            &mut self.id,
            "id",
            "(Required) ID of the binding rule. A unique ID prefix is also accepted.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.id.is_empty() {
            return Err(Failure::new("Must specify the -id parameter"));
        }
        let client = call.client(&self.http)?;
        let id = BINDING_RULE_KIND
            .id(&client, &self.id)
            .await
            .context("Error determining binding rule ID")?;
        let deleted =
            client.delete(&format!("{}/{id}", BINDING_RULE_KIND.item_path)).send_ok().await;
        deleted.context(&format!("Error deleting binding rule {id:?}"))?;
        Ok(Report::text(format!("Binding rule {id:?} deleted successfully")))
    }
}
