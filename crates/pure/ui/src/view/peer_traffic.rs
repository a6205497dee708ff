//! The calls across the peerings of a peer or a peer group, and the use of their limits.

use askama::{Template, filters::HtmlSafe};
use model::QualifiedName;

use super::{
    figures::{Figures, rate},
    traffic::TrafficSection,
};
use crate::{
    context::RenderContext,
    data::{Body, DirectionCalls, LimitUse, Limits},
    location::full_name,
    page::Tab,
    url::element_id,
};

#[derive(Clone, Debug, Template)]
#[template(path = "peer_traffic.html")]
pub(super) struct PeerTrafficSection<'a> {
    context: &'a RenderContext<'a>,
    is_group: bool,
    directions: [Direction; 2],
    is_partial: bool,
    pairs: TrafficSection,
    limits: Option<&'a Limits>,
}

impl HtmlSafe for PeerTrafficSection<'_> {}

#[derive(Clone, Debug)]
struct Direction {
    id: &'static str,
    label: String,
    figures: Option<Figures>,
    /// Shown instead of the figures.
    no_figures: &'static str,
    proxies_not_reporting: usize,
}

impl<'a> PeerTrafficSection<'a> {
    /// `subject` names the far end. Returns `None` if the server's release sends no calls.
    pub(super) fn new(context: &'a RenderContext<'a>, subject: &str) -> Option<Self> {
        let traffic = context.data.peer_traffic.as_deref()?;
        let direction = |id: &'static str, preposition: &str, calls: &DirectionCalls| Direction {
            id,
            label: format!("{preposition} {subject}"),
            figures: calls.total.map(Figures::of_calls),
            no_figures: no_calls(calls.proxies_not_reporting > 0 || traffic.is_partial),
            proxies_not_reporting: calls.proxies_not_reporting,
        };
        Some(Self {
            context,
            is_group: matches!(context.data.body, Body::Group(_)),
            directions: [
                direction("calls-in", "From", &traffic.inbound),
                direction("calls-out", "To", &traffic.outbound),
            ],
            is_partial: traffic.is_partial,
            pairs: TrafficSection::new(context, "Calls by service"),
            limits: traffic.limits.as_ref(),
        })
    }

    /// Returns `true` if a missing use of a limit proves that there is none.
    fn sees_every_use(&self) -> bool {
        let [inbound, _] = &self.directions;
        !self.is_partial
            && inbound.proxies_not_reporting == 0
            && self.limits.is_some_and(|it| it.gateways_not_reporting == 0)
    }

    fn row_id(&self, row: &LimitUse) -> String {
        let LimitUse { peer, service, port, .. } = row;
        let port = port.as_deref().unwrap_or_default();
        element_id("limit", &[peer, &service.namespace, &service.name, port])
    }

    fn service_name(&self, service: &QualifiedName) -> String {
        full_name(&service.namespace, &service.name)
    }

    fn peer_url(&self, row: &LimitUse) -> String {
        self.context.peer_url(&row.peer, Tab::Overview)
    }

    /// Returns, for example, `1.9 req/s of 2`.
    fn admitted(&self, row: &LimitUse) -> String {
        format!("{} of {}", rate(row.admitted_per_hour, unit(row)), row.max_rate)
    }

    fn refused(&self, row: &LimitUse) -> String {
        match row.refused_per_hour {
            None => "Not attributed".to_owned(),
            Some(0) => "None".to_owned(),
            Some(refused) => rate(refused, unit(row)),
        }
    }

    fn meter(&self, row: &LimitUse) -> Meter {
        Meter::new(row)
    }
}

const fn unit(row: &LimitUse) -> &'static str {
    if row.is_http { "req" } else { "conn" }
}

/// Describes the absence of calls. It is a fact only if every proxy on their path reports.
pub(super) const fn no_calls(may_be_unseen: bool) -> &'static str {
    if may_be_unseen { "Not reported" } else { "No recent calls" }
}

/// The used share of a rate limit. The bar is SVG, because the Content Security Policy forbids
/// inline styles.
#[derive(Clone, Copy, Debug, Template)]
#[template(
    source = r#"<span class="meter figure"{% if is_refusing %} data-refusing{% endif %}><svg aria-hidden="true"><rect width="{{ percent }}%" height="100%"/></svg>{{ percent }}%</span>"#,
    ext = "html"
)]
pub(super) struct Meter {
    percent: u64,
    is_refusing: bool,
}

impl HtmlSafe for Meter {}

impl Meter {
    pub(super) fn new(row: &LimitUse) -> Self {
        Self { percent: row.percent(), is_refusing: row.is_refusing() }
    }
}
