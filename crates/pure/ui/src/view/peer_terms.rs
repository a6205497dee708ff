//! The forms that change a peer's terms and group, and that suspend and resume the peering.

use askama::{Template, filters::HtmlSafe};
use model::peering::{PeeringTerms, referenced_group};
use serde_json::json;
use syntax::shell::quoted;

use super::{button::Button, form_error::FormError, peer_dialogs::NAME_PATTERN, prose::Prose};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{Peer, UiAction},
    url,
};

/// Both forms replace all terms, so they are sent with the index of the terms that they show.
#[derive(Clone, Debug, Template)]
#[template(path = "peer_terms.html")]
pub(super) struct TermsForm<'a> {
    name: &'a str,
    /// The peer's own terms. An inherited value in a field would be saved as the peer's own.
    terms: &'a PeeringTerms,
    group: Option<&'a PeeringTerms>,
    inherited: Vec<(&'static str, Prose)>,
    group_api_path: String,
    /// The CLI flags that select the group.
    group_flags: String,
    join: Button,
    leave: Button,
    may_set_group: bool,
    /// `true` for the form that only suspends or resumes.
    is_switch: bool,
    api_path: String,
    /// The part of the request's body that no field holds.
    entry: String,
    submit: Button,
    may_write: bool,
}

impl HtmlSafe for TermsForm<'_> {}

impl<'a> TermsForm<'a> {
    pub(super) fn new(
        context: &RenderContext<'_>,
        peer: &'a Peer,
        is_switch: bool,
    ) -> Option<Self> {
        let terms = peer.terms.as_ref()?;
        let (label, entry) = if is_switch {
            let switched = PeeringTerms { suspended: !terms.suspended, ..terms.clone() };
            (if terms.suspended { "Resume peering" } else { "Suspend peering" }, json!(switched))
        } else {
            ("Save terms", json!({"Suspended": terms.suspended}))
        };
        let missing_permission = context.missing_permission(UiAction::ManagePeerings);
        let path = format!("{}?cas={}", path(&peer.name), terms.modify_index);
        let group = peer.group.as_deref();
        let group_path = format!("/v1/operator/peering-group/{}", url::encode_segment(&peer.name));
        // A membership changes what is exported.
        let missing_for_group = missing_permission
            .clone()
            .or_else(|| context.missing_permission(UiAction::ExportServices));
        Some(Self {
            group,
            inherited: with_dates(context, group.map(PeeringTerms::describe).unwrap_or_default()),
            group_api_path: context.partition_api_path(&group_path),
            group_flags: group.map(|it| name_flags(context, &it.name)).unwrap_or_default(),
            may_set_group: missing_for_group.is_none(),
            join: Button::submit("Set group", missing_for_group.clone()).main(false),
            leave: Button::submit("Remove from group", missing_for_group).main(false),
            name: peer.name.as_str(),
            terms,
            is_switch,
            api_path: context.partition_api_path(&path),
            entry: entry.to_string(),
            may_write: missing_permission.is_none(),
            submit: Button::submit(label, missing_permission),
        })
    }

    fn group_name(&self) -> &str {
        self.group.and_then(|group| referenced_group(&group.name)).unwrap_or_default()
    }

    fn is_group_suspended(&self) -> bool {
        self.group.is_some_and(|group| group.suspended)
    }

    fn imports(&self) -> String {
        self.terms.imports.as_deref().unwrap_or_default().join("\n")
    }

    /// Returns the ID, name, label and value of each limit's field.
    fn limits(&self) -> [(&'static str, &'static str, &'static str, String); 2] {
        let text = |limit: Option<u32>| limit.map(|it| it.to_string()).unwrap_or_default();
        let PeeringTerms { max_rate, max_connections, .. } = self.terms;
        [
            ("terms-rate", "MaxRate", "Requests or connections per second", text(*max_rate)),
            ("terms-connections", "MaxConnections", "Open connections", text(*max_connections)),
        ]
    }
}

/// Gives each time among described terms as a date and as a relative time.
pub(super) fn with_dates(
    context: &RenderContext<'_>,
    terms: Vec<(&'static str, String)>,
) -> Vec<(&'static str, Prose)> {
    let value = |text: &str| Prose::new(text, context.now).with_dates();
    terms.into_iter().map(|(label, text)| (label, value(&text))).collect()
}

fn path(name: &str) -> String {
    format!("/v1/operator/peering-terms/{}", url::encode_segment(name))
}

fn name_flags(context: &RenderContext<'_>, name: &str) -> String {
    format!("-name {}{}", quoted(name), context.partition_flag())
}

pub(super) fn commands(context: &RenderContext<'_>, name: &str) -> Commands {
    let flags = name_flags(context, name);
    Commands::new(format!("consul peering terms read {flags}"))
        .add_curl_get(context, &context.partition_api_path(&path(name)))
        .with_note("To change them, use consul peering terms set, suspend and resume.")
}
