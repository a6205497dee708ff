//! The routing tab of a service.

use askama::Template;
use troubleshoot::topology::Presence;

use super::party::PartyLabel;
use crate::{
    command::Commands,
    context::RenderContext,
    data::{Route, Routing, Split, Target},
    page::ConfigPage,
    url::encode_segment,
    view::{ICONS, service_header::ServiceHeader},
};

#[derive(Template)]
#[template(path = "routing.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    data: &'a Routing,
    header: ServiceHeader,
    /// Kind and URL of each config entry.
    entries: Vec<(&'a str, String)>,
    routes: Vec<RouteRow<'a>>,
    commands: Commands,
}

struct RouteRow<'a> {
    route: &'a Route,
    /// The heading of a route without conditions.
    catch_all: &'static str,
    splits: Vec<SplitRow<'a>>,
}

struct SplitRow<'a> {
    split: &'a Split,
    percent: String,
    targets: Vec<TargetRow<'a>>,
    /// `true` if the split gets traffic, and certainly no target can take it.
    is_down: bool,
}

struct TargetRow<'a> {
    target: &'a Target,
    label: PartyLabel,
    role: String,
    is_active: bool,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, data: &'a Routing) -> Self {
        let name = &data.party.service.name;
        let escaped = encode_segment(name);
        let catch_all = if data.routes.len() > 1 { "All other requests" } else { "All traffic" };
        let route = |route: &'a Route| RouteRow {
            route,
            catch_all,
            splits: route.splits.iter().map(|split| split_row(context, split)).collect(),
        };
        let entry_url = |kind: &str| context.href(&ConfigPage::entry_path(kind, name));
        let api_path = context.api_path(&format!("/v1/discovery-chain/{escaped}"));
        Self {
            context,
            icons: ICONS,
            data,
            header: ServiceHeader::new(
                context,
                name,
                &data.party.kind,
                PartyLabel::new(context, &data.party).mark,
            ),
            entries: data.entries.iter().map(|kind| (&**kind, entry_url(kind))).collect(),
            routes: data.routes.iter().map(route).collect(),
            commands: Commands::default().add_curl_get(context, &api_path),
        }
    }
}

fn split_row<'a>(context: &RenderContext<'_>, split: &'a Split) -> SplitRow<'a> {
    // A target of unknown health may take the traffic, so none after it is known to be active.
    let mut earlier_are_down = split.weight > 0;
    let mut targets = Vec::new();
    for (position, target) in split.targets.iter().enumerate() {
        let label = PartyLabel::new(context, &target.party);
        let is_down = label.presence.is_down() || target.has_invalid_filter;
        let is_up = !is_down && matches!(label.presence, Presence::Known { .. });
        let role = match position {
            0 => "Primary".to_owned(),
            _ if split.is_ordered_by_locality => "Failover, ordered by region".to_owned(),
            _ => format!("Failover {position}"),
        };
        let is_next = earlier_are_down && (position == 0 || !split.is_ordered_by_locality);
        targets.push(TargetRow { target, label, role, is_active: is_next && is_up });
        earlier_are_down &= is_down;
    }
    SplitRow { split, percent: percent(split.weight), targets, is_down: earlier_are_down }
}

fn percent(hundredths: u32) -> String {
    let text = format!("{}.{:02}", hundredths / 100, hundredths % 100);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_have_no_trailing_zeros() {
        assert_eq!(
            [10_000, 3_333, 1_050, 5, 0].map(percent),
            ["100", "33.33", "10.5", "0.05", "0"]
        );
    }
}
