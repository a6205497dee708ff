//! The "Can A call B?" page: a form, and the hops of the call that it names.

use askama::Template;
use model::Str;
use syntax::shell::quoted;

use super::{ICONS, panel::ReportPanel};
use crate::{
    command::Commands, context::RenderContext, data::CallChoices, page::CallDraft,
    report::ReportKind,
};

#[derive(Template)]
#[template(path = "call.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    draft: &'a CallDraft,
    choices: &'a CallChoices,
    peers: Vec<PeerChoice<'a>>,
    has_namespaces: bool,
    has_partitions: bool,
    result: Option<ReportPanel>,
    commands: Commands,
}

struct PeerChoice<'a> {
    name: &'a Str,
    is_chosen: bool,
}

impl<'a> View<'a> {
    pub(super) fn new(
        context: &'a RenderContext<'a>,
        choices: &'a CallChoices,
        draft: &'a CallDraft,
    ) -> Self {
        let mut names: Vec<&Str> = context.data.peers.iter().map(|peer| &peer.name).collect();
        // The form must show the call that was checked, also if its peer is unknown or hidden.
        if !draft.peer.is_empty() && context.data.peer(&draft.peer).is_none() {
            names.push(&draft.peer);
        }
        let choice =
            |name: &'a Str| PeerChoice { name, is_chosen: name.eq_ignore_ascii_case(&draft.peer) };
        let tenancies = &context.data.tenancies;
        Self {
            context,
            icons: ICONS,
            draft,
            choices,
            peers: names.into_iter().map(choice).collect(),
            has_namespaces: tenancies.namespaces.len() > 1 || !draft.namespace.is_empty(),
            has_partitions: tenancies.partitions.len() > 1 || !draft.partition.is_empty(),
            result: draft.is_complete().then(|| ReportPanel::new(context, ReportKind::Call)),
            commands: match draft.is_complete() {
                true => Commands::new(command(context, draft)),
                false => Commands::default(),
            },
        }
    }
}

/// Formats the equivalent command, with names in the form that `consul intention` also takes.
fn command(context: &RenderContext<'_>, draft: &CallDraft) -> String {
    let own = &context.data.page.location.tenancy;
    let namespace = if draft.namespace.is_empty() { &own.namespace } else { &draft.namespace };
    let service = &draft.destination;
    let destination = match (&*draft.peer, &*draft.partition, &*draft.namespace) {
        ("", "", "") => service.to_string(),
        ("", "", _) => format!("{namespace}/{service}"),
        ("", partition, _) => format!("{partition}/{namespace}/{service}"),
        (peer, _, "") => format!("peer:{peer}/{service}"),
        (peer, ..) => format!("peer:{peer}/{namespace}/{service}"),
    };
    // A name that starts with a dash would be read as a flag.
    let end_of_flags = if draft.source.starts_with('-') { " --" } else { "" };
    let (flags, source) = (context.flags(), quoted(&draft.source));
    format!("consul troubleshoot call{flags}{end_of_flags} {source} {}", quoted(&destination))
}
