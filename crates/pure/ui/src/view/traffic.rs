//! The table of pairs of services, with the rate, errors and latency of their calls.

use askama::{Template, filters::HtmlSafe};
use model::{
    PeerName,
    mesh::{history::Sample, traffic::FlowEnd},
};
use troubleshoot::{ports, report::Status, topology::ServiceRef};

use super::{
    chart::{Chart, Metric, Span},
    figures::Figures,
    findings::FindingRow,
    prose::{Prose, sentence},
    service_mesh::{check_url, pair_state, prefix},
};
use crate::{
    context::{Badge, RenderContext},
    data::{Calls, PairRow},
    url::{element_id, encode_segment},
};

/// A section with the page's pairs. It renders nothing if there are none.
#[derive(Clone, Debug, Default, Template)]
#[template(path = "traffic.html")]
pub(super) struct TrafficSection {
    title: &'static str,
    total: Option<Figures>,
    rows: Vec<Row>,
    span: Span,
    omitted: usize,
    proxies_not_reporting: usize,
}

impl HtmlSafe for TrafficSection {}

#[derive(Clone, Debug)]
struct Row {
    id: String,
    source: End,
    destination: End,
    mark: Badge,
    figures: Option<Figures>,
    rate: Chart,
    errors: Chart,
    latency: Chart,
    /// The verdict on the latest calls, or the fault that the next ones will meet.
    note: Option<Prose>,
    finding: Option<FindingRow>,
    check_url: String,
}

#[derive(Clone, Debug, Template)]
#[template(
    source = r#"{% if href.is_empty() %}<span class="soft">{{ name }}</span>{% else %}<a href="{{ href }}">{{ name }}</a>{% endif %}{% if !peer.is_empty() %} <span class="soft">in {{ peer }}</span>{% endif %}"#,
    ext = "html"
)]
struct End {
    name: String,
    peer: String,
    href: String,
}

impl HtmlSafe for End {}

impl TrafficSection {
    pub(super) fn new(context: &RenderContext<'_>, title: &'static str) -> Self {
        let Some(traffic) = &context.data.traffic else { return Self::default() };
        let tops = Metric::ALL.map(|metric| metric.peak(&traffic.pairs));
        let span = Span::of(&traffic.pairs);
        let mut rows: Vec<Row> =
            traffic.pairs.iter().map(|pair| row(context, pair, tops, span)).collect();
        rows.sort_by_key(|it| (it.figures.is_none(), it.mark.tone.sort_key()));
        Self {
            title,
            total: traffic.total.filter(|_| traffic.pairs.len() > 1).map(Figures::of_calls),
            rows,
            span,
            omitted: traffic.omitted_pairs,
            proxies_not_reporting: traffic.proxies_not_reporting,
        }
    }
}

/// Returns the figures of a pair's last minute, if it had calls.
fn pair_figures(pair: &PairRow) -> Option<Figures> {
    let (_, sample) = pair.recent?;
    let calls = Calls { sample, has_requests: pair.is_http, has_connections: !pair.is_http };
    let figures = Figures::of_calls(calls);
    Some(Figures { has_errors: figures.has_errors && !pair.is_harmless, ..figures })
}

/// `tops` has the top of each column's scale, in the order of [`Metric::ALL`].
fn row(context: &RenderContext<'_>, pair: &PairRow, tops: [u32; 3], span: Span) -> Row {
    let names = [&pair.source, &pair.destination]
        .map(|end| end.as_ref().map(ToString::to_string).unwrap_or_default());
    let is_remarkable =
        |(status, sample): (Status, Sample)| status != Status::Ok || sample.failed_per_hour > 0;
    let (mark, fault) = pair_state(context, pair);
    let verdict = (pair.finding.is_none() && pair.recent.is_some_and(is_remarkable))
        .then(|| sentence(&pair.summary));
    let port = pair.port.as_deref();
    let names: Vec<&str> = names.iter().map(String::as_str).chain(port).collect();
    let mut destination = end(context, pair.destination.as_ref(), "No route", true);
    destination.name = ports::label(&destination.name, port);
    let port = port.map(|it| format!("&port={}", encode_segment(it))).unwrap_or_default();
    Row {
        id: element_id("pair", &names),
        source: end(context, pair.source.as_ref(), "Unknown caller", false),
        destination,
        mark,
        figures: pair_figures(pair),
        rate: Chart::new(Metric::Rate, pair, tops[0], span),
        errors: Chart::new(Metric::Errors, pair, tops[1], span),
        latency: Chart::new(Metric::Latency, pair, tops[2], span),
        note: fault.or(verdict).map(|text| Prose::new(&text, context.now)),
        finding: pair.finding.as_ref().map(|finding| FindingRow::new(context, finding)),
        check_url: match (&pair.source, &pair.destination) {
            (Some(from), Some(to)) => check_url(context, &reference(from), &reference(to)) + &port,
            _ => String::new(),
        },
    }
}

fn reference(end: &FlowEnd) -> ServiceRef {
    ServiceRef::new(&end.peer, &end.partition, &end.service.namespace, &end.service.name)
}

fn end(context: &RenderContext<'_>, end: Option<&FlowEnd>, absent: &str, is_callee: bool) -> End {
    let Some(end) = end else {
        return End { name: absent.to_owned(), peer: String::new(), href: String::new() };
    };
    let local = FlowEnd { peer: PeerName::local(), ..end.clone() };
    let path = format!("services/{}", encode_segment(&end.service.name));
    End {
        name: local.to_string(),
        peer: end.peer.to_string(),
        // A caller in a peer has no page here.
        href: if is_callee || end.peer.is_local() {
            prefix(context, &reference(end), &end.peer) + &path
        } else {
            String::new()
        },
    }
}
