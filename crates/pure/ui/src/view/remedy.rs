//! The buttons that lead from a remedy's command to the form that does the same.
//!
//! Commands cross RPC as lines. A line gets a button only if it is exactly what a [`Command`]
//! writes, and the button is built from that command. Summaries and evidence, which can quote a
//! peer, are never read. Except for a retry, a button only opens a form or a confirmation.

use std::fmt;

use askama::filters::HtmlSafe;
use model::{FullName, tenancy::DEFAULT};
use troubleshoot::commands::{Command, PeeringVerb, Scope};

use super::{button::Button, retry::RetryButton};
use crate::{
    context::RenderContext,
    page::{Dialog, IntentionDraft, PageKind, Tab},
    url::encode_segment,
};

#[derive(Clone, Debug)]
pub(super) enum RemedyButton {
    Form(Button),
    Retry(RetryButton),
}

impl fmt::Display for RemedyButton {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Form(button) => button.fmt(f),
            Self::Retry(button) => button.fmt(f),
        }
    }
}

impl HtmlSafe for RemedyButton {}

impl RemedyButton {
    /// Returns the button for a command of this cluster, if the reader may apply it. Permissions
    /// are known only for the page's tenancy, so a command for another one has no button.
    pub(super) fn for_line(context: &RenderContext<'_>, line: &str) -> Option<Self> {
        let tenancy = &context.data.page.location.tenancy;
        let may = &context.data.permissions.remedies;
        let is_here = |scope: Scope<'_>| scope.partition.unwrap_or(DEFAULT) == &*tenancy.partition;
        match recognize(line)? {
            Command::Peering { verb, scope, name } if is_here(scope) => {
                Self::for_peering(context, verb, name)
            }
            Command::AddImport { scope, peer, .. } if is_here(scope) => {
                Self::for_peering(context, PeeringVerb::SetTerms, peer)
            }
            Command::ExportToPeer { scope, peer, .. } if is_here(scope) && may.export => {
                let name = encode_segment(&context.data.peer(peer)?.name);
                Some(Self::link("Change exports…", context.href(&format!("peers/{name}/export"))))
            }
            Command::Allow { source, destination } => {
                let is_local = |name: FullName<'_>| name.partition == &*tenancy.partition;
                let is_offered = is_local(destination)
                    && destination.namespace == &*tenancy.namespace
                    && (is_local(source) || !source.peer.is_empty())
                    && may.allow_calls_to(destination.name);
                let is_short = [source.namespace, destination.namespace] == [DEFAULT; 2];
                let namespace = if is_short { "" } else { source.namespace };
                let draft = IntentionDraft {
                    peer: source.peer.into(),
                    source: FullName::in_namespace(namespace, source.name).to_string().into(),
                    destination: destination.name.into(),
                    allows: true,
                };
                let href = context.href("intentions") + &draft.query("?");
                is_offered.then(|| Self::link("Allow this call…", href))
            }
            _ => None,
        }
    }

    pub(super) fn for_peering(
        context: &RenderContext<'_>,
        verb: PeeringVerb,
        name: &str,
    ) -> Option<Self> {
        let may = &context.data.permissions.remedies;
        let peer = context.data.peer(name).filter(|_| may.manage_peerings)?;
        let tab = |tab| context.peer_url(name, tab);
        let dialog = |dialog: Dialog| context.href("peers") + &dialog.query();
        Some(match verb {
            // A peer's own page has this button in its notice.
            PeeringVerb::Retry if !matches!(context.data.page.topic, PageKind::Peer { .. }) => {
                Self::Retry(RetryButton::for_peer(context, peer)?)
            }
            PeeringVerb::Resume => Self::link("Resume…", tab(Tab::Overview) + "#terms-summary"),
            PeeringVerb::SetTerms => Self::link("Change terms…", tab(Tab::Terms)),
            PeeringVerb::EndAt(_) => Self::link("Change end date…", tab(Tab::Terms)),
            PeeringVerb::GenerateToken if !peer.is_dialer => {
                Self::link("New token…", dialog(Dialog::Generate { name: name.into() }))
            }
            PeeringVerb::Delete => {
                Self::link("Delete peering…", dialog(Dialog::Delete(name.into())))
            }
            _ => return None,
        })
    }

    fn link(text: &'static str, href: String) -> Self {
        Self::Form(Button::link(text, href, None))
    }
}

/// Returns the command that writes `line`, among those with a form. A quoted name matches none.
fn recognize(line: &str) -> Option<Command<'_>> {
    let flag = |name: &str| line.split(' ').skip_while(|it| *it != name).nth(1);
    let scope = Scope { partition: flag("-partition"), namespace: flag("-namespace") };
    let name = flag("-name").unwrap_or_default();
    let (_, last) = line.rsplit_once(' ')?;
    let end = syntax::gotime::parse_rfc3339(last).ok().map(model::Timestamp);
    let verbs =
        [PeeringVerb::Retry, PeeringVerb::Resume, PeeringVerb::Delete, PeeringVerb::GenerateToken];
    let source = flag("-replace").and_then(|it| FullName::parse(it).ok());
    let pair = source.zip(FullName::parse(last).ok());
    verbs
        .into_iter()
        .chain(end.map(PeeringVerb::EndAt))
        .map(|verb| Command::Peering { verb, scope, name })
        .chain([
            Command::AddImport { scope, peer: name, service: last },
            Command::ExportToPeer { scope, service: name, peer: last },
        ])
        .chain(pair.map(|(source, destination)| Command::Allow { source, destination }))
        .find(|command| command.to_string() == line)
}
