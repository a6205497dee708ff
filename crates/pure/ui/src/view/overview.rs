//! The cluster overview: the doctor's findings, then counts by health, traffic, servers and hosts.

use std::collections::BTreeMap;

use askama::Template;
use troubleshoot::topology::Health;

use super::{ICONS, panel::ReportPanel, traffic::TrafficSection};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::Overview,
    page::{LOCAL_CLUSTER, ListOptions},
    report::ReportKind,
};

/// Width of the `viewBox` of a tile's bar.
const BAR_LENGTH: usize = 1_000;
const MIN_SEGMENT_LENGTH: usize = 20;

#[derive(Template)]
#[template(path = "overview.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// The reason why the store could not be read; empty if it was.
    error: &'a str,
    tiles: Vec<Tile>,
    traffic: TrafficSection,
    servers: ReportPanel,
    hosts: ReportPanel,
    doctor: ReportPanel,
    peerings: Option<ReportPanel>,
    commands: Commands,
}

struct Tile {
    title: &'static str,
    href: String,
    total: usize,
    /// Number of rows imported from peers, which the linked list shows in addition to `total`.
    imported: usize,
    /// The permission without which the counts are unknown; empty if the caller has it.
    missing_permission: &'static str,
    counts: Vec<Count>,
}

struct Count {
    mark: Badge,
    count: usize,
    href: String,
    /// Start and length of the count's segment in the tile's bar.
    segment: (usize, usize),
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, overview: &Overview) -> Self {
        let by_health = |counts: &BTreeMap<Health, usize>| -> Vec<(Badge, usize)> {
            counts.iter().map(|(health, count)| (Badge::health(Some(*health)), *count)).collect()
        };
        let mut peers: BTreeMap<&str, (Badge, usize)> = BTreeMap::new();
        for mark in context.data.peers.iter().map(Badge::peer) {
            peers.entry(mark.word).or_insert((mark, 0)).1 += 1;
        }
        let mut services = overview.services.clone();
        let critical = services.entry(Health::Critical).or_default();
        *critical = critical.saturating_sub(overview.degraded_services);
        let mut services = by_health(&services);
        services.push((Badge::service(Health::Critical, true), overview.degraded_services));
        let mut nodes = by_health(&overview.nodes);
        nodes.push((Badge::health(None).or_stale(true), overview.stale_nodes));
        let tiles = vec![
            Tile {
                imported: overview.imported_services,
                ..tile(context, "Services", &["service:read", "node:read"], services)
            },
            Tile {
                imported: overview.imported_nodes,
                ..tile(context, "Nodes", &["node:read"], nodes)
            },
            tile(context, "Peers", &["peering:read"], peers.into_values().collect()),
        ];
        Self { tiles, ..Self::without_store(context, "") }
    }

    /// Builds the page of a cluster whose store cannot be read, which is when its doctor is needed
    /// most.
    pub(super) fn without_store(context: &'a RenderContext<'a>, error: &'a str) -> Self {
        Self {
            context,
            icons: ICONS,
            error,
            tiles: Vec::new(),
            servers: ReportPanel::new(context, ReportKind::Servers),
            hosts: ReportPanel::new(context, ReportKind::Hosts),
            traffic: TrafficSection::new(context, "Traffic"),
            doctor: ReportPanel::new(context, ReportKind::Doctor),
            peerings: ReportPanel::peerings(context),
            commands: Commands::new("consul doctor")
                .add_command(format!("consul troubleshoot traffic{}", context.flags()))
                .add_command("consul operator autopilot state")
                .add_command(format!("consul peering doctor{}", context.partition_flag()))
                .add_command(format!("consul cluster hosts{}", context.partition_flag())),
        }
    }
}

fn tile(
    context: &RenderContext<'_>,
    title: &'static str,
    permissions: &[&'static str],
    mut counts: Vec<(Badge, usize)>,
) -> Tile {
    let path = title.to_ascii_lowercase();
    let href = |status: &str| {
        let peer = if path == "peers" { "" } else { LOCAL_CLUSTER };
        let status = status.to_ascii_lowercase().into();
        context
            .list_url(&path, &ListOptions { status, peer: peer.into(), ..ListOptions::default() })
    };
    let missing = &context.data.permissions.missing_reads;
    let is_missing = |permission: &&str| missing.iter().any(|name| &**name == *permission);
    counts.retain(|(_, count)| *count > 0);
    counts.sort_by_key(|(mark, _)| mark.sort_key());
    let total: usize = counts.iter().map(|(_, count)| count).sum();
    // One failure among thousands must still be visible.
    let shared_length = BAR_LENGTH.saturating_sub(MIN_SEGMENT_LENGTH * counts.len());
    let mut end = 0;
    let with_segment = |(mark, count): (Badge, usize)| {
        let (start, length) = (end, MIN_SEGMENT_LENGTH + shared_length * count / total.max(1));
        end += length;
        Count { href: href(mark.word), mark, count, segment: (start, length) }
    };
    Tile {
        title,
        href: href(""),
        total,
        imported: 0,
        missing_permission: permissions.iter().copied().find(is_missing).unwrap_or_default(),
        counts: counts.into_iter().map(with_segment).collect(),
    }
}
