//! The page that creates or edits a policy.

use askama::Template;
use model::{acl::Policy, tenancy::DEFAULT};
use syntax::shell::quoted;

use super::{
    dialogs::{delete, to_dialog},
    to_list, to_object,
    used_by::UsedByList,
};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{UiAction, UsedBy},
    page::{AclKind, Dialog},
    url,
    view::{ICONS, button::Button, delete::DeleteDialog, form_error::FormError, joined},
};

/// Initial rules in the form for a new policy.
const EXAMPLE: &str = "key_prefix \"app/\" {\n  policy = \"read\"\n}\n";

#[derive(Template)]
#[template(path = "acl_policy.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// The policy being edited; `None` when creating one.
    policy: Option<&'a Policy>,
    title: &'a str,
    back: String,
    delete: Option<Button>,
    /// `true` for a built-in policy, whose rules are read-only.
    is_builtin: bool,
    rules: &'a str,
    datacenters: String,
    call: String,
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
        let (call, command) = match policy {
            Some(_) => (
                context.call(&format!("/v1/acl/policy/{}", url::segment(id))),
                format!("consul acl policy update -no-merge -id {}", quoted(id)),
            ),
            None => (context.call("/v1/acl/policy"), "consul acl policy create".to_owned()),
        };
        let editable = policy.filter(|policy| !policy.is_builtin());
        let dialog = match (context.dialog(), editable) {
            (Some(Dialog::Delete(_)), Some(policy)) => {
                let back = to_object(context, AclKind::Policies, id);
                let confirmation = delete(context, AclKind::Policies, id, &policy.name, back);
                DeleteDialog { consequences: used_by.consequences(), ..confirmation }.to_string()
            }
            _ => String::new(),
        };
        Self {
            context,
            icons: ICONS,
            title: policy.map_or("Create policy", |policy| &policy.name),
            back: to_list(context, AclKind::Policies),
            delete: editable.map(|_| {
                let to = to_dialog(context, AclKind::Policies, id, &Dialog::Delete(id.into()));
                Button::dialog("Delete", to, missing_permission())
            }),
            is_builtin: policy.is_some_and(Policy::is_builtin),
            rules: policy.map_or(EXAMPLE, |policy| &policy.rules),
            datacenters: policy.map(|policy| joined(&policy.datacenters)).unwrap_or_default(),
            then: match policy {
                Some(_) => "stay".to_owned(),
                None => context.to("acls/policies/{ID}"),
            },
            save: Button::submit(
                if policy.is_some() { "Save" } else { "Create policy" },
                missing_permission(),
            ),
            used_by,
            commands: Commands::new(command)
                .append_bound("flags", "")
                .then(format!(" -rules @rules.hcl{}", context.flags()))
                .and(context.curl("--request PUT --data "))
                .append_bound("body", "'{}'")
                .then(format!(" {}", quoted(&context.url(&call))))
                .with_note("Save the rules as rules.hcl, then run:"),
            dialog,
            call,
            policy,
        }
    }

    /// Returns `true` in the default namespace. The form offers the datacenters field only there.
    fn is_in_default_namespace(&self) -> bool {
        &*self.context.data.page.location.tenancy.namespace == DEFAULT
    }
}
