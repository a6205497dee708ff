//! The page that creates or edits a policy.

use askama::Template;
use model::{acl::Policy, tenancy::DEFAULT};
use syntax::shell::quoted;

use super::{
    dialogs::{delete_dialog, dialog_url},
    list_url, object_url,
    used_by::UsedByList,
};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{UiAction, UsedBy},
    page::{AclKind, Dialog},
    url,
    view::{
        ICONS, button::Button, code_field::CodeField, delete::DeleteDialog, form_error::FormError,
        joined,
    },
};

/// Initial rules in the form for a new policy.
const EXAMPLE_RULES: &str = "key_prefix \"app/\" {\n  policy = \"read\"\n}\n";

#[derive(Template)]
#[template(path = "acl_policy.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// The policy being edited; `None` when creating one.
    policy: Option<&'a Policy>,
    title: &'a str,
    back_url: String,
    delete: Option<Button>,
    /// `true` for a built-in policy, whose rules are read-only.
    is_builtin: bool,
    rules: CodeField,
    datacenters: String,
    api_path: String,
    then: String,
    save: Button,
    used_by: UsedByList,
    commands: Commands,
    dialog: String,
}

impl<'a> View<'a> {
    pub(super) fn new(
        context: &'a RenderContext<'a>,
        policy: Option<&'a Policy>,
        holders: &UsedBy,
    ) -> Self {
        let missing_permission = || context.missing_permission(UiAction::ManageAcls);
        let used_by = UsedByList::links(context, holders);
        let id = policy.map_or("", |policy| &policy.id);
        let (api_path, command) = match policy {
            Some(_) => (
                context.api_path(&format!("/v1/acl/policy/{}", url::encode_segment(id))),
                format!("consul acl policy update -no-merge -id {}", quoted(id)),
            ),
            None => (context.api_path("/v1/acl/policy"), "consul acl policy create".to_owned()),
        };
        let is_builtin = policy.is_some_and(Policy::is_builtin);
        let editable = policy.filter(|policy| !policy.is_builtin());
        let dialog = match (context.dialog(), editable) {
            (Some(Dialog::Delete(_)), Some(policy)) => {
                let back_url = object_url(context, AclKind::Policies, id);
                let confirmation =
                    delete_dialog(context, AclKind::Policies, id, &policy.name, back_url);
                DeleteDialog { consequences: used_by.consequences(), ..confirmation }.to_string()
            }
            _ => String::new(),
        };
        Self {
            context,
            icons: ICONS,
            title: policy.map_or("Create policy", |policy| &policy.name),
            back_url: list_url(context, AclKind::Policies),
            delete: editable.map(|_| {
                let href = dialog_url(context, AclKind::Policies, id, &Dialog::Delete(id.into()));
                Button::dialog("Delete", href, missing_permission())
            }),
            is_builtin,
            rules: CodeField {
                label: "Rules",
                text: policy.map_or(EXAMPLE_RULES, |policy| &policy.rules).to_owned(),
                hint: if is_builtin {
                    "The rules of a built-in policy cannot be changed."
                } else {
                    "HCL or JSON. The default policy applies to requests that no rule matches."
                }
                .to_owned(),
                syntax: "hcl",
                is_rules: true,
                is_read_only: is_builtin || missing_permission().is_some(),
                ..CodeField::default()
            },
            datacenters: policy.map(|policy| joined(&policy.datacenters)).unwrap_or_default(),
            then: match policy {
                Some(_) => "stay".to_owned(),
                None => context.href("acls/policies/{ID}"),
            },
            save: Button::submit(
                if policy.is_some() { "Save" } else { "Create policy" },
                missing_permission(),
            ),
            used_by,
            commands: Commands::new(command)
                .append_bound("flags", "")
                .append(format!(" -rules @rules.hcl{}", context.flags()))
                .add_command(context.curl_prefix("--request PUT --data "))
                .append_bound("body", "'{}'")
                .append(format!(" {}", quoted(&context.url(&api_path))))
                .with_note("Save the rules as rules.hcl, then run:"),
            dialog,
            api_path,
            policy,
        }
    }

    /// Returns `true` if the page is in the default namespace. The form offers the datacenters
    /// field only in that namespace.
    fn is_in_default_namespace(&self) -> bool {
        &*self.context.data.page.location.tenancy.namespace == DEFAULT
    }
}
