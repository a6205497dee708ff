//! The routing tab of a service.
//!
//! Each resolver is drawn once, with a line from every share that leads to it. The style sheet
//! gives the items of a list equal heights, so a line's ends are fractions of the chain's height.

use askama::Template;
use troubleshoot::topology::Presence;

use super::{party::PartyLabel, split_form::SplitForm};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{Route, Routing, Split, SplitDraft, Target},
    page::ConfigPage,
    url::encode_segment,
    view::{ICONS, service_header::ServiceHeader},
};

/// Height of the `viewBox` of the lines.
const HEIGHT: usize = 100_000;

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
    resolvers: Vec<ResolverRow<'a>>,
    split_form: Option<SplitForm<'a>>,
    commands: Commands,
}

struct RouteRow<'a> {
    route: &'a Route,
    /// The heading of a route without conditions.
    catch_all: &'static str,
    shares: Vec<Share>,
}

/// The part of a route's traffic that one resolver gets.
struct Share {
    percent: String,
    /// The resolver's primary target.
    target: String,
    /// Position of the resolver in its list.
    resolver: usize,
    /// The share's state: `down`, `unused`, or empty if a target takes the traffic.
    state: &'static str,
    /// The SVG path to the resolver.
    line: String,
}

struct ResolverRow<'a> {
    split: &'a Split,
    targets: Vec<TargetRow<'a>>,
    /// `true` if the resolver gets traffic, and certainly no target can take it.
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
        let resolvers: Vec<_> = distinct_resolvers(&data.routes)
            .into_iter()
            .map(|it| resolver_row(context, it))
            .collect();
        let height = HEIGHT / data.routes.len().max(1);
        let route = |(position, route): (usize, &'a Route)| RouteRow {
            route,
            catch_all,
            shares: shares(route, position * height, height, &resolvers),
        };
        let routes = data.routes.iter().enumerate().map(route).collect();
        let entry_url = |kind: &str| context.href(&ConfigPage::entry_path(kind, name));
        let api_path = context.api_path(&format!("/v1/discovery-chain/{escaped}"));
        let write = |draft: &SplitDraft| {
            let flags = format!("{} -cas -modify-index {}", context.flags(), draft.modify_index);
            Commands::new(format!("consul config write{flags} splitter.json"))
        };
        let commands = data.split_draft.as_ref().map(write).unwrap_or_default();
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
            routes,
            resolvers,
            split_form: data.split_draft.as_ref().map(|it| SplitForm::new(context, name, it)),
            commands: commands.add_curl_get(context, &api_path),
        }
    }
}

/// Returns one split for each distinct resolver. If several splits lead to a resolver, the one with
/// the highest weight represents it.
fn distinct_resolvers(routes: &[Route]) -> Vec<&Split> {
    let mut found: Vec<&Split> = Vec::new();
    for split in routes.iter().flat_map(|route| &route.splits) {
        match found.iter_mut().find(|other| other.targets == split.targets) {
            Some(other) if other.weight < split.weight => *other = split,
            Some(_) => {}
            None => found.push(split),
        }
    }
    found
}

/// Returns the shares of a route that starts at `top` and has this `height`.
fn shares(route: &Route, top: usize, height: usize, resolvers: &[ResolverRow<'_>]) -> Vec<Share> {
    let share = |(position, split): (usize, &Split)| {
        let (resolver, row) =
            resolvers.iter().enumerate().find(|(_, row)| row.split.targets == split.targets)?;
        let TargetRow { label, target, .. } = row.targets.first()?;
        let from = top + height * (2 * position + 1) / (2 * route.splits.len());
        let to = HEIGHT * (2 * resolver + 1) / (2 * resolvers.len());
        let names = [("", &*label.name), (" in ", &*label.cluster), (" subset ", &*target.subset)];
        Some(Share {
            percent: percent(split.weight),
            target: names
                .into_iter()
                .filter(|(_, name)| !name.is_empty())
                .flat_map(<[&str; 2]>::from)
                .collect(),
            resolver,
            state: match split.weight {
                0 => "unused",
                _ if row.is_down => "down",
                _ => "",
            },
            line: format!("M0 {from}C55 {from} 45 {to} 100 {to}"),
        })
    };
    route.splits.iter().enumerate().filter_map(share).collect()
}

fn resolver_row<'a>(context: &RenderContext<'_>, split: &'a Split) -> ResolverRow<'a> {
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
    ResolverRow { split, targets, is_down: earlier_are_down }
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
