//! The page that creates or edits a policy.

use askama::Template;
use model::{acl::Policy, tenancy::DEFAULT};
use syntax::shell::quoted;

use super::{
    dialogs::{delete, to_dialog},
    holders::Had,
    to_list, to_one,
};
use crate::{
    command::Commands,
    facts::{Act, Holders},
    look::Look,
    page::{Dialog, Noun},
    url,
    view::{ICONS, answer::Answer, button::Button, delete::Delete, joined},
};

/// Initial rules in the form for a new policy.
const EXAMPLE: &str = "key_prefix \"app/\" {\n  policy = \"read\"\n}\n";

#[derive(Template)]
#[template(path = "acl_policy.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    /// `None` when creating a policy.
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
    had: Had,
    commands: Commands,
    dialog: String,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, policy: Option<&'a Policy>, holders: &Holders) -> Self {
        let lacking = || look.lacking(Act::Administer);
        let had = Had::by(look, holders);
        let id = policy.map_or("", |policy| &policy.id);
        let (call, command) = match policy {
            Some(_) => (
                look.call(&format!("/v1/acl/policy/{}", url::segment(id))),
                format!("consul acl policy update -no-merge -id {}", quoted(id)),
            ),
            None => (look.call("/v1/acl/policy"), "consul acl policy create".to_owned()),
        };
        let changeable = policy.filter(|policy| !policy.is_builtin());
        let dialog = match (look.dialog(), changeable) {
            (Some(Dialog::Delete(_)), Some(policy)) => {
                let back = to_one(look, Noun::Policies, id);
                let question = delete(look, Noun::Policies, id, &policy.name, back);
                Delete { losses: had.losses(), ..question }.to_string()
            }
            _ => String::new(),
        };
        Self {
            look,
            icons: ICONS,
            title: policy.map_or("Create policy", |policy| &policy.name),
            back: to_list(look, Noun::Policies),
            delete: changeable.map(|_| {
                let to = to_dialog(look, Noun::Policies, id, &Dialog::Delete(id.into()));
                Button::dialog("Delete", to, lacking())
            }),
            is_builtin: policy.is_some_and(Policy::is_builtin),
            rules: policy.map_or(EXAMPLE, |policy| &policy.rules),
            datacenters: policy.map(|policy| joined(&policy.datacenters)).unwrap_or_default(),
            then: match policy {
                Some(_) => "stay".to_owned(),
                None => look.to("acls/policies/{ID}"),
            },
            save: Button::send(if policy.is_some() { "Save" } else { "Create policy" }, lacking()),
            had,
            commands: Commands::new(command)
                .follow("flags", "")
                .then(format!(" -rules @rules.hcl{}", look.flags()))
                .and(look.curl("--request PUT --data "))
                .follow("body", "'{}'")
                .then(format!(" {}", quoted(&look.url(&call))))
                .with_note("Save the rules as rules.hcl, then run:"),
            dialog,
            call,
            policy,
        }
    }

    /// Returns `true` in the default namespace. The form offers the datacenters field only there.
    fn is_of_default(&self) -> bool {
        &*self.look.facts.page.place.tenancy.namespace == DEFAULT
    }
}
