//! The page of a peer group: its members, their calls, and the configuration that they share.

use std::collections::BTreeMap;

use askama::Template;
use model::{
    PeerName, QualifiedName,
    peering::{PeeringTerms, referenced_group},
};
use syntax::shell::quoted;
use troubleshoot::report::Status;

use super::{
    ICONS,
    bar::FilterBar,
    figures::Figures,
    findings::status_badge,
    footer::ListFooter,
    note::Note,
    panel::ReportPanel,
    peer_terms::with_dates,
    peer_traffic::{Meter, PeerTrafficSection, no_calls},
    peers,
    prose::Prose,
    rule::rule_badge,
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext, Tone},
    data::{Group, LimitUse, MemberCalls, PeerRow, Rule},
    location::full_name,
    page::{MEMBERS_SEGMENT, PAGE_SIZE, PageKind, Sort, Tab},
    url::{element_id, encode_segment},
};

/// Maximum number of members on the details tab.
const MAX_PREVIEW_ROWS: usize = 5;

const NO_PEERING: Badge = Badge::wide(Tone::None, "link-pending", "No peering");

#[derive(Template)]
#[template(path = "group.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    group: &'a Group,
    /// The name without its prefix.
    name: &'a str,
    lists_members: bool,
    details_url: String,
    members_url: String,
    diagnosis: Option<ReportPanel>,
    bar: Option<FilterBar>,
    rows: Vec<Member<'a>>,
    has_limits: bool,
    footer: ListFooter,
    traffic: Option<PeerTrafficSection<'a>>,
    exports: &'a [QualifiedName],
    rules: &'a [Rule],
    terms: Vec<(&'static str, Prose)>,
    /// The CLI flags that select the group.
    flags: String,
    commands: Commands,
}

struct Member<'a> {
    id: String,
    name: &'a PeerName,
    peer: Option<&'a PeerRow>,
    state: Badge,
    calls: Option<&'a MemberCalls>,
    verdict: Badge,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, group: &'a Group) -> Self {
        let lists_members =
            matches!(context.data.page.topic, PageKind::Group { lists_members: true, .. });
        let members_path = format!("peers/{}/{MEMBERS_SEGMENT}", encode_segment(&group.name));
        let mut rows = members(context, group);
        let has_limits = rows.iter().any(|row| row.limit().is_some());
        let list = &context.data.page.list;
        if !lists_members || list.sort == Sort::Severity {
            rows.sort_by_cached_key(Member::sort_key);
        }
        let mut bar = None;
        let mut footer = ListFooter::default();
        if lists_members {
            rows.retain(|row| list.matches("", [row.name.as_str()]));
            let marks = rows.iter().map(Member::overall);
            let statuses: Vec<_> = marks.map(|mark| (mark.word, mark.tone)).collect();
            rows.retain(|row| list.matches_status(row.overall().word));
            bar = Some(FilterBar::new(context, &members_path, "Search name", &statuses));
            footer = ListFooter::paginate(context, &mut rows);
        } else {
            rows.truncate(MAX_PREVIEW_ROWS);
        }
        let flags = format!("-name {}{}", quoted(&group.name), context.partition_flag());
        let terms = group.terms.as_ref().map(PeeringTerms::describe).unwrap_or_default();
        Self {
            context,
            icons: ICONS,
            group,
            name: referenced_group(&group.name).unwrap_or_default(),
            lists_members,
            details_url: context.peer_url(&group.name, Tab::Overview),
            members_url: context.href(&members_path),
            diagnosis: ReportPanel::peerings(context).filter(|_| !group.members.is_empty()),
            bar,
            rows,
            has_limits,
            footer,
            traffic: PeerTrafficSection::new(context, "the members"),
            exports: first_page(group.exports.as_deref().unwrap_or_default()),
            rules: first_page(&group.rules),
            terms: with_dates(context, terms),
            commands: Commands::new(format!("consul peering list{}", context.partition_flag()))
                .add_command(format!("consul peering terms read {flags}"))
                .add_command(format!("consul troubleshoot traffic{}", context.partition_flag())),
            flags,
        }
    }

    fn is_suspended(&self) -> bool {
        self.group.terms.as_ref().is_some_and(|terms| terms.suspended)
    }

    fn omitted_exports(&self) -> usize {
        self.group.exports.as_ref().map_or(0, Vec::len) - self.exports.len()
    }

    fn exports_url(&self) -> String {
        let partition = &self.context.data.page.location.tenancy.partition;
        self.context.href(&format!("config/exported-services/{}", encode_segment(partition)))
    }

    fn export_id(&self, service: &QualifiedName) -> String {
        element_id("e", &[&service.namespace, &service.name])
    }

    fn export_name(&self, service: &QualifiedName) -> String {
        full_name(&service.namespace, &service.name)
    }

    /// Returns the figures of the members' calls to an export.
    fn export_figures(&self, service: &QualifiedName) -> Option<Figures> {
        let folded = service.case_folded();
        let services = &self.context.data.peer_traffic.as_deref()?.services;
        let (_, calls) = services.iter().find(|(name, _)| *name == folded)?;
        Some(Figures::of_calls(*calls))
    }

    fn rule_mark(&self, rule: &Rule) -> Badge {
        rule_badge(rule)
    }

    /// Describes the member's worst problem.
    fn note(&self, row: &Member<'_>) -> Note {
        let of_peering = row.peer.map(|peer| peers::note(self.context, peer));
        let problem = row.calls.map(|it| it.problem.as_str()).filter(|text| !text.is_empty());
        match (of_peering.filter(|note| !note.text.is_empty()), problem) {
            (Some(note), None) => note,
            (Some(note), _) if row.state.tone.sort_key() <= row.verdict.tone.sort_key() => note,
            (_, Some(problem)) => {
                Note::new(format!("{}.", problem.trim_end_matches('.'))).at(self.context.now)
            }
            (None, None) => Note::default(),
        }
    }
}

fn first_page<T>(rows: &[T]) -> &[T] {
    rows.get(..PAGE_SIZE).unwrap_or(rows)
}

/// Returns the members in the order of their names.
fn members<'a>(context: &RenderContext<'a>, group: &'a Group) -> Vec<Member<'a>> {
    let peers: BTreeMap<PeerName, &PeerRow> =
        context.data.peers.iter().map(|peer| (peer.name.folded(), peer)).collect();
    let traffic = context.data.peer_traffic.as_deref();
    let all = traffic.into_iter().flat_map(|it| &it.members);
    let all: BTreeMap<&PeerName, &MemberCalls> = all.map(|it| (&it.name, it)).collect();
    let is_partial = traffic.is_none_or(|it| it.is_partial);
    let member = |name: &'a PeerName| {
        let folded = name.folded();
        let peer = peers.get(&folded).copied();
        let calls = all.get(&folded).copied();
        let is_unreported = calls.is_none_or(|it| it.is_unreported);
        // The calls that are not reported may be the failing ones.
        let status =
            calls.and_then(|it| it.status).filter(|it| *it != Status::Ok || !is_unreported);
        let verdict = match status {
            Some(status) => status_badge(status),
            None => Badge::small(Tone::None, "unknown", no_calls(is_partial || is_unreported)),
        };
        let state = peer.map_or(NO_PEERING, Badge::peer);
        Member { id: element_id("m", &[name]), name, peer, state, calls, verdict }
    };
    group.members.iter().map(member).collect()
}

impl Member<'_> {
    /// Returns the worse of the two statuses. Calls that are OK never hide the peering's state.
    fn overall(&self) -> Badge {
        let is_calls_worse = self.verdict.tone.sort_key() < self.state.tone.sort_key();
        if is_calls_worse || self.state.tone == Tone::Ok { self.verdict } else { self.state }
    }

    /// Puts faults first, and members without calls last. It uses no figures, so that rows stay in
    /// place between updates.
    fn sort_key(&self) -> u8 {
        let status = self.calls.and_then(|it| it.status);
        match self.overall().tone {
            Tone::Bad => 0,
            Tone::Warn => 1,
            _ if self.limit().is_some_and(LimitUse::is_refusing) => 2,
            _ if self.peer.is_some_and(|peer| peer.condition.is_some()) => 3,
            _ if status == Some(Status::Unknown) => 4,
            _ if self.state.tone != Tone::Ok => 5,
            _ if status.is_some() => 6,
            _ => 7,
        }
    }

    fn limit(&self) -> Option<&LimitUse> {
        self.calls?.limit.as_ref()
    }

    fn meter(&self) -> Option<Meter> {
        self.limit().map(Meter::new)
    }

    /// Returns the label and the figures of each direction.
    fn figures(&self) -> [(&'static str, Option<Figures>); 2] {
        let inbound = self.calls.and_then(|it| it.inbound);
        let outbound = self.calls.and_then(|it| it.outbound);
        [("From it", inbound), ("To it", outbound)]
            .map(|(label, calls)| (label, calls.map(Figures::of_calls)))
    }
}
