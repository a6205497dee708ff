//! The peer page: imported and exported services, data age and setup steps.

use std::collections::BTreeSet;

use askama::{Template, filters::Safe};
use model::{PeeringState, Str, import_quota::QuotaStatus, peering::TunnelRole};
use syntax::shell::quoted;
use troubleshoot::{
    commands::PeeringVerb,
    report::{Code, Group},
    tunnels,
};

use super::{
    ICONS,
    allowed_callers::AllowedCallers,
    bar::FilterBar,
    button::Button,
    findings::end_date_button,
    footer::ListFooter,
    freshness::FreshnessLabel,
    joined,
    menu::Menu,
    panel::ReportPanel,
    peer_dialogs::delete_dialog,
    peer_terms::{self, TermsForm},
    peer_traffic::PeerTrafficSection,
    peers::menu,
    prose::{Prose, sentence},
    remedy::RemedyButton,
    retry::RetryButton,
    steps::{SetupStep, remaining_steps},
    trouble::PeeringProblem,
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::{ExportRow, Peer, PeerRow, ServiceRow, UiAction},
    location::full_name,
    page::{Dialog, PageKind, Tab},
    report::ReportKind,
    url,
};

/// Maximum number of services in each list of the details tab.
const MAX_PREVIEW_ROWS: usize = 10;

#[derive(Template)]
#[template(path = "peer.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    peer: &'a Peer,
    row: &'a PeerRow,
    menu: Menu,
    mark: Badge,
    trouble: Option<PeeringProblem>,
    retry: Option<RetryButton>,
    diagnosis: ReportPanel,
    traffic: Option<PeerTrafficSection<'a>>,
    imported: Vec<&'a ServiceRow>,
    exported: Vec<&'a ExportRow>,
    bar: Option<FilterBar>,
    footer: ListFooter,
    freshness: FreshnessLabel,
    tab: Tab,
    tabs: Vec<TabLink>,
    steps: Vec<(usize, SetupStep)>,
    export: Button,
    terms_form: Option<TermsForm<'a>>,
    commands: Commands,
    dialog: String,
}

/// The notice about a peering's terms or tunnels.
struct Condition {
    tone: &'static str,
    headline: Prose,
    /// Shown unless there is a button.
    advice: Prose,
    button: Option<RemedyButton>,
}

struct TabLink {
    word: &'static str,
    href: String,
    count: Option<usize>,
    is_current: bool,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, row: &'a PeerRow, peer: &'a Peer) -> Self {
        let tab = match context.data.page.topic {
            PageKind::Peer { tab, .. } => tab,
            _ => Tab::Overview,
        };
        let link = |target: Tab, word: &'static str, count: Option<usize>| TabLink {
            word,
            href: context.peer_url(&peer.name, target),
            count,
            is_current: target == tab,
        };
        let mut tabs = vec![
            link(Tab::Overview, "Details", None),
            link(Tab::Imported, "Imported services", Some(peer.imported.len())),
            link(Tab::Exported, "Exported services", Some(peer.exported.len())),
        ];
        tabs.extend(peer.terms.is_some().then(|| link(Tab::Terms, "Terms", None)));
        if row.is_dialer {
            tabs.push(link(Tab::Addresses, "Server addresses", Some(peer.addresses.len())));
        }
        let dialog = match context.dialog() {
            Some(Dialog::Delete(_)) => {
                delete_dialog(context, row, context.peer_url(&peer.name, tab)).to_string()
            }
            _ => String::new(),
        };
        let mut imported: Vec<&ServiceRow> = peer.imported.iter().collect();
        let mut exported: Vec<&ExportRow> = peer.exported.iter().collect();
        imported.sort_by_key(|service| imported_health(row, service).sort_key());
        let bar = filter(context, row, tab, &mut imported, &mut exported);
        let footer = match tab {
            Tab::Imported => ListFooter::paginate(context, &mut imported),
            Tab::Exported => ListFooter::paginate(context, &mut exported),
            Tab::Overview | Tab::Addresses | Tab::Terms => {
                imported.truncate(MAX_PREVIEW_ROWS);
                exported.truncate(MAX_PREVIEW_ROWS);
                ListFooter::default()
            }
        };
        Self {
            context,
            icons: ICONS,
            peer,
            row,
            menu: menu(context, row, "peer-title".to_owned()),
            mark: Badge::peer(row),
            trouble: PeeringProblem::for_quota(row, peer).or_else(|| PeeringProblem::for_peer(row)),
            retry: RetryButton::for_peer(context, row),
            diagnosis: ReportPanel::new(context, ReportKind::Peerings),
            traffic: PeerTrafficSection::new(context, &peer.name),
            imported,
            exported,
            bar,
            footer,
            freshness: FreshnessLabel::new(context, row),
            tab,
            tabs,
            steps: remaining_steps(context, row, peer),
            export: Button::link(
                "Export services",
                context.href(&format!("peers/{}/export", url::encode_segment(&peer.name))),
                context.missing_permission(UiAction::ExportServices),
            )
            .main(peer.exported.is_empty()),
            terms_form: TermsForm::new(context, peer, tab != Tab::Terms)
                .filter(|_| row.state.is_live()),
            commands: commands(context, &peer.name, tab),
            dialog,
        }
    }

    fn imported_name(&self, service: &ServiceRow) -> String {
        full_name(&service.namespace, &service.name)
    }

    fn health(&self, service: &ServiceRow) -> Badge {
        imported_health(self.row, service)
    }

    fn has_ports(&self) -> bool {
        self.imported.iter().any(|service| !service.ports.is_empty())
    }

    /// Returns the known quotas, each with its label and a badge if it needs attention.
    fn quotas(&self) -> Vec<(&'static str, &QuotaStatus, Option<Badge>)> {
        [("Import quota", &self.peer.import_quota), ("Quota at the peer", &self.peer.export_quota)]
            .into_iter()
            .filter_map(|(label, quota)| quota.as_deref().map(|it| (label, it, Badge::quota(it))))
            .collect()
    }

    fn condition(&self) -> Option<Condition> {
        let finding = self.row.condition.as_deref()?;
        let is_bad = finding.is_broken() && finding.code.group() == Group::Tunnel;
        let is_suspended_here = self.peer.terms.as_ref().is_some_and(|it| it.suspended);
        let button = match finding.code {
            // That tab has the warning in its diagnosis, and the date among its terms.
            Code::TermsEnding if self.tab == Tab::Overview => return None,
            Code::TermsEnding | Code::TermsEnded => end_date_button(self.context),
            Code::TermsSuspended if is_suspended_here => {
                RemedyButton::for_peering(self.context, PeeringVerb::Resume, &self.row.name)
            }
            _ => None,
        };
        Some(Condition {
            tone: if is_bad { "bad" } else { "warn" },
            headline: Prose::new(&sentence(&finding.summary), self.context.now),
            advice: Prose::new(&finding.code.advice(), self.context.now),
            button,
        })
    }

    /// Returns the label and the value of each term that is set, on either side.
    fn terms(&self) -> Vec<(&'static str, Prose)> {
        let Peer { terms, group, peer_ends_at, offered, .. } = self.peer;
        let mut rows = match (terms, group) {
            (Some(own), Some(group)) => own.describe_with_group(group),
            (Some(own), None) => own.describe(),
            (None, _) => Vec::new(),
        };
        rows.extend(peer_ends_at.map(|at| ("Ends at the peer", at.to_string())));
        rows.extend((!offered.is_empty()).then(|| ("Offered, not imported", offered.join(", "))));
        peer_terms::with_dates(self.context, rows)
    }

    fn tunnel_role(&self) -> Option<&'static str> {
        Some(match self.peer.tunnel.as_ref()?.role {
            TunnelRole::Hub => {
                "The peer is outbound-only, and is called through tunnels that it opens."
            }
            TunnelRole::Site => {
                "This cluster is outbound-only, and is called through tunnels that it opens."
            }
            TunnelRole::OneWay => {
                "This cluster is outbound-only and opens no tunnel, so it exports nothing to this peer."
            }
        })
    }

    /// Returns each gateway's name, tunnels and last error.
    fn gateways(&self) -> Vec<(String, String, String)> {
        let gateways = self.peer.tunnel.iter().flat_map(|summary| &summary.gateways);
        let rows = gateways.map(|gateway| {
            let error = tunnels::last_error(gateway).map(|error| {
                format!("{}{}", if error.is_resolved { "Resolved: " } else { "" }, error.detail)
            });
            let name = format!("{} on {}", gateway.id, gateway.node);
            (name, tunnels::state(gateway), error.unwrap_or_default())
        });
        rows.collect()
    }

    fn tone_attribute(&self) -> Safe<&'static str> {
        Safe(match self.row.state {
            PeeringState::Active if self.row.blocker().is_some() => r#" data-tone="none""#,
            PeeringState::Active => "",
            PeeringState::Failing => r#" data-tone="bad""#,
            _ => r#" data-tone="none""#,
        })
    }

    /// Returns `true` if the details tab shows only the first of `count` services.
    fn is_preview(&self, count: usize) -> bool {
        self.tab == Tab::Overview && count > MAX_PREVIEW_ROWS
    }

    const fn services(&self, count: usize) -> &'static str {
        if count == 1 { "service" } else { "services" }
    }

    fn joined(&self, words: &BTreeSet<Str>) -> String {
        joined(words)
    }

    fn callers(&self, export: &ExportRow) -> String {
        let allowed = AllowedCallers::new(self.context, export);
        match (&self.peer.group, &export.callers) {
            (Some(group), Some(callers)) if export.is_in_mesh && !callers.inherited.is_empty() => {
                if callers.inherited.len() == callers.rules.len() {
                    format!("{allowed} (from {})", group.name)
                } else {
                    let names = callers.inherited.join(", ");
                    format!("{allowed} (intentions from {}: {names})", group.name)
                }
            }
            _ => allowed.to_string(),
        }
    }
}

/// Returns a service's health badge, which is unknown while the peer is disconnected.
fn imported_health(peer: &PeerRow, service: &ServiceRow) -> Badge {
    if peer.is_stale() {
        Badge::health(None)
    } else {
        Badge::service(service.status, service.healthy > 0)
    }
}

/// Applies the page's filters to the services of the open tab, if it has many.
fn filter(
    context: &RenderContext<'_>,
    peer: &PeerRow,
    tab: Tab,
    imported: &mut Vec<&ServiceRow>,
    exported: &mut Vec<&ExportRow>,
) -> Option<FilterBar> {
    let list = &context.data.page.list;
    let path = format!("peers/{}/{}", url::encode_segment(&peer.name), tab.path());
    match tab {
        Tab::Imported if imported.len() > MAX_PREVIEW_ROWS => {
            let mark = |row: &ServiceRow| imported_health(peer, row);
            imported.retain(|row| {
                let name: Str = full_name(&row.namespace, &row.name).into();
                list.matches(&peer.name, row.tags.iter().chain([&name]).map(|text| &**text))
            });
            let marks = imported.iter().map(|row| mark(row));
            let statuses: Vec<_> = marks.map(|mark| (mark.word, mark.tone)).collect();
            imported.retain(|row| list.matches_status(mark(row).word));
            Some(FilterBar::new(context, &path, "Search name or tag", &statuses))
        }
        Tab::Exported if exported.len() > MAX_PREVIEW_ROWS => {
            exported.retain(|row| list.matches(&peer.name, [row.full_name().as_str()]));
            Some(FilterBar::search_only(context, &path, "Search name"))
        }
        _ => None,
    }
}

/// Builds the CLI and `curl` commands that show the same data as the open tab.
fn commands(context: &RenderContext<'_>, name: &str, tab: Tab) -> Commands {
    let (flags, quoted_name) = (context.partition_flag(), quoted(name));
    let escaped = url::encode_segment(name);
    match tab {
        Tab::Imported => Commands::default().add_curl_get(
            context,
            &context.api_path(&format!("/v1/health/service/?peer={escaped}")),
        ),
        Tab::Terms => peer_terms::commands(context, name),
        Tab::Exported => {
            Commands::new(format!("consul peering exported-services -name {quoted_name}{flags}"))
                .add_curl_get(context, &context.api_path("/v1/exported-services"))
        }
        _ => Commands::new(format!("consul peering read -name {quoted_name}{flags}"))
            .add_curl_get(context, &context.api_path(&format!("/v1/peering/{escaped}"))),
    }
}
