//! The "Can A call B?" page: a form, and the hops and the last hour of the call that it names.

use askama::Template;
use model::{PeerName, Str};
use syntax::shell::quoted;

use super::{
    ICONS,
    last_hour::LastHourSection,
    panel::ReportPanel,
    prose::{Prose, sentence},
    service_mesh::pair_state,
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext, Tone},
    data::{CallChoices, PairRow},
    page::CallDraft,
    report::ReportKind,
};

#[derive(Template)]
#[template(path = "call.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    draft: &'a CallDraft,
    choices: &'a CallChoices,
    source_peers: Vec<PeerChoice<'a>>,
    destination_peers: Vec<PeerChoice<'a>>,
    has_namespaces: bool,
    has_partitions: bool,
    recent: Option<RecentCalls>,
    last_hour: Option<LastHourSection<'a>>,
    result: Option<ReportPanel>,
    commands: Commands,
}

/// The state of the pair's calls, which is known before the trace has finished.
struct RecentCalls {
    /// Only a fault has a status. Otherwise the trace gives the page's verdict, because it checks
    /// more than successful calls can show.
    mark: Option<Badge>,
    text: Prose,
}

impl RecentCalls {
    fn new(context: &RenderContext<'_>, pair: &PairRow) -> Self {
        let (mark, cause) = pair_state(context, pair);
        let observed = if pair.recent.is_some() { &*pair.summary } else { "no recent calls" };
        let parts = Vec::from_iter(cause.into_iter().chain([sentence(observed)]));
        Self {
            mark: matches!(mark.tone, Tone::Warn | Tone::Bad).then_some(mark),
            text: Prose::new(&parts.join(" "), context.now),
        }
    }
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
        let tenancies = &context.data.tenancies;
        Self {
            context,
            icons: ICONS,
            draft,
            choices,
            source_peers: peer_choices(context, &draft.source_peer),
            destination_peers: peer_choices(context, &draft.peer),
            has_namespaces: tenancies.namespaces.len() > 1
                || !draft.namespace.is_empty()
                || !draft.source_namespace.is_empty(),
            has_partitions: tenancies.partitions.len() > 1 || !draft.partition.is_empty(),
            recent: choices.last_hour.as_deref().map(|it| RecentCalls::new(context, &it.pair)),
            last_hour: choices.last_hour.as_deref().map(|it| LastHourSection::new(context, it)),
            result: draft.is_complete().then(|| ReportPanel::new(context, ReportKind::Call)),
            commands: if draft.is_complete() {
                Commands::new(command(context, draft))
            } else {
                Commands::default()
            },
        }
    }
}

fn peer_choices<'a>(context: &'a RenderContext<'a>, chosen: &'a Str) -> Vec<PeerChoice<'a>> {
    let mut names: Vec<&Str> =
        context.data.peers.iter().map(|peer| peer.name.as_shared()).collect();
    // The form must show the call that was checked, also if its peer is unknown or hidden.
    if !chosen.is_empty() && context.data.peer(chosen).is_none() {
        names.push(chosen);
    }
    let choice = |name: &'a Str| PeerChoice { name, is_chosen: PeerName::of(name).matches(chosen) };
    names.into_iter().map(choice).collect()
}

/// Formats the equivalent command, with names in the form that `consul intention` also takes.
fn command(context: &RenderContext<'_>, draft: &CallDraft) -> String {
    let own = &context.data.page.location.tenancy.namespace;
    let qualified = |peer: &str, partition: &str, namespace: &str, service: &str| {
        let namespace = if namespace.is_empty() { &**own } else { namespace };
        model::FullName { peer, partition, namespace, name: service }.to_string()
    };
    let source = qualified(&draft.source_peer, "", &draft.source_namespace, &draft.source);
    let destination =
        qualified(&draft.peer, &draft.partition, &draft.namespace, &draft.destination);
    // A name that starts with a dash would be read as a flag.
    let end_of_flags = if source.starts_with('-') { " --" } else { "" };
    let (flags, source) = (context.partition_flag(), quoted(&source));
    let port = if draft.port.is_empty() {
        String::new()
    } else {
        format!(" -port={}", quoted(&draft.port))
    };
    format!("consul troubleshoot call{flags}{port}{end_of_flags} {source} {}", quoted(&destination))
}
