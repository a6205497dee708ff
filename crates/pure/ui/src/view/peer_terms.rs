//! The forms that change a peer's terms, and that suspend and resume the peering.

use askama::{Template, filters::HtmlSafe};
use model::peering::PeeringTerms;
use serde_json::json;
use syntax::shell::quoted;

use super::{button::Button, form_error::FormError};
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
    terms: &'a PeeringTerms,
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
        Some(Self {
            name: peer.name.as_str(),
            terms,
            is_switch,
            api_path: context.partition_api_path(&path),
            entry: entry.to_string(),
            may_write: missing_permission.is_none(),
            submit: Button::submit(label, missing_permission),
        })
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

fn path(name: &str) -> String {
    format!("/v1/operator/peering-terms/{}", url::encode_segment(name))
}

pub(super) fn commands(context: &RenderContext<'_>, name: &str) -> Commands {
    let flags = format!("-name {}{}", quoted(name), context.partition_flag());
    Commands::new(format!("consul peering terms read {flags}"))
        .add_curl_get(context, &context.partition_api_path(&path(name)))
        .with_note("To change them, use consul peering terms set, suspend and resume.")
}
