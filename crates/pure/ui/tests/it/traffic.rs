//! Rates, errors and history on the overview, the service pages and the dialog that deletes a
//! peering.

use model::mesh::{
    history::{PairHistory, STEPS, Sample},
    traffic::{
        Direction::{Inbound, Outbound},
        FlowEnd, Reason,
    },
};
use serde_json::json;
use state::{Command, Envelope, FORMAT, RequestId};
use troubleshoot::report::{Code, Finding};
use ui::report::{Report, ReportContent, ReportKind};

use super::{
    escaping::{XSS_PAYLOAD, find_injections},
    sample::{SampleCluster, shell},
    sample_mesh::{call, flow, shop},
    text::{row, rows, visible},
};

/// Returns a cluster in which `web` calls a peer's `stock`, fails to call `api`, and called
/// `admin` earlier.
fn busy() -> SampleCluster {
    let mut sample = shop();
    let flows = vec![
        flow(Outbound, ["web", "ams1/stock"], &[]),
        flow(Outbound, ["web", "api"], &[(Reason::ConnectFailed, 100)]),
    ];
    sample.flows.insert("web-sidecar-proxy".to_owned(), flows);
    for (destination, rate) in [("api", 20.0), ("admin", 77.0)] {
        let end = |name| FlowEnd::new(&"".into(), "default", "default", name);
        let mut samples = vec![None; STEPS];
        samples[30] = Some(Sample::new(rate, 100, 25, Some(5_000)));
        sample.histories.push(PairHistory {
            source: end("web"),
            destination: Some(end(destination)),
            port: None,
            is_http: true,
            samples,
        });
    }
    sample
}

#[test]
fn service_list_has_rates_and_names_failing_calls() {
    let html = busy().html("fra1/services");
    let api = row(&html, "api");
    assert!(api.contains("10 req/s 100%") && api.ends_with("Calls from web fail"), "{api}");
    assert!(row(&html, "web").ends_with("Calls to api fail"));
    let position = |name: &str| rows(&html).iter().position(|row| row.starts_with(name));
    assert!(position("web ") < position("admin "));
    assert!(!shop().html("fra1/services").contains(">Rate<"));
}

#[test]
fn failing_pair_comes_first_with_its_last_hour() {
    let sample = busy();
    for path in ["fra1/overview", "fra1/services/web"] {
        let html = sample.html(path);
        let first = rows(&html).remove(0).replace("no data ", "");
        let figures =
            "web → calls api Broken 10 req/s peak 20 req/s 100% peak 100% 12 ms peak 12 ms";
        assert!(first.starts_with(figures), "{first}");
        assert!(html.contains("20 req/s in total, 50% errors"), "{html}");
        assert!(html.contains("Rate in the last 40 minutes: peak 20 req/s, no data for 28 min"));
    }
    let earlier = call(&sample.html("fra1/services/admin"), "web → calls admin");
    let peaks = "No recent calls no data peak 77 req/s no data peak 25% no data peak 5.0 ms";
    assert!(earlier.starts_with(peaks), "{earlier}");
}

#[test]
fn deliberate_denials_are_no_errors_of_a_service() {
    let mut sample = shop();
    sample.write_config_entry(&json!({
        "Kind": "service-intentions", "Name": "admin",
        "Sources": [{"Name": "api", "Action": "deny"}],
    }));
    let denied = flow(Inbound, ["api", "admin"], &[(Reason::Denied, 100)]);
    sample.flows.insert("admin-sidecar-proxy".to_owned(), vec![denied]);
    let admin = row(&sample.html("fra1/services"), "admin");
    assert!(admin.contains("10 req/s 0%") && !admin.contains("Calls from"), "{admin}");
}

#[test]
fn history_needs_both_services_and_every_node() {
    let sample = busy();
    let shows_history = |services: &str, nodes: &str| {
        let rules = format!(
            r#"service_prefix "{services}" {{ policy = "read" }}
            node_prefix "{nodes}" {{ policy = "read" }}"#
        );
        let [list, pair] = ["fra1/services/admin", "fra1/call?source=web&destination=admin"]
            .map(|path| sample.data_with_rules(path, &rules).html(&shell()).contains("77 req/s"));
        assert_eq!(list, pair);
        list
    };
    assert!(shows_history("", ""));
    assert!(!shows_history("admin", ""));
    assert!(!shows_history("", "n1"));
}

#[test]
fn topology_lists_calls_without_a_route() {
    let mut sample = busy();
    assert!(!sample.html("fra1/topology").contains("Calls without a route"));
    let mut unrouted = flow(Outbound, ["web", "none"], &[(Reason::NoRoute, 100)]);
    unrouted.key.destination = None;
    sample.flows.insert("web-sidecar-proxy".to_owned(), vec![unrouted]);
    for path in ["fra1/topology", "fra1/services/web/topology", "fra1/services/web"] {
        assert!(call(&sample.html(path), "web → calls No route").contains("10 req/s"), "{path}");
    }
}

const PAIR: &str = "fra1/call?source=web&destination=api";

/// Returns a cluster with changes of several ages, on and off the path of [`PAIR`].
fn changed() -> SampleCluster {
    let mut sample = SampleCluster::empty();
    sample.histories = busy().histories;
    let now = u64::try_from(sample.data(PAIR).now.0 / 1_000_000).unwrap();
    let mut apply = |minutes: u64, command: Command| {
        let index = sample.store.index() + 1;
        let (now, request_id) = (now - minutes * 60_000, RequestId(index, 9));
        sample.store.apply(index, &Envelope { format: FORMAT, now, request_id, command });
    };
    apply(90, Command::RaiseApplyVersion { version: state::APPLY_VERSION });
    for (minutes, name) in [(60, "web"), (29, "api"), (10, "unrelated")] {
        let raw = json!({"Kind": "service-resolver", "Name": name, "ConnectTimeout": "7s"});
        let (mut entry, tenancy) =
            (model::ConfigEntry::decode(&raw).unwrap(), model::Tenancy::default());
        entry.set_tenancy(&tenancy);
        entry.normalize().unwrap();
        let put = json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}});
        apply(minutes, serde_json::from_value(put).unwrap());
    }
    sample
}

#[test]
fn small_charts_share_a_scale_and_link_to_their_pair() {
    let html = busy().html("fra1/services/web");
    // 20 req/s are 26% of the other pair's 77 req/s.
    assert!(html.contains(r#"d="M150 74V74h15M585 87V87h15""#), "{html}");
    assert_eq!(html.matches(r#"destination=api"><svg class="chart""#).count(), 3);
}

#[test]
fn axis_fits_the_data_and_only_missing_reports_are_a_gap() {
    let mut sample = busy();
    sample.histories.truncate(1);
    let known = sample.histories[0].samples[30].take();
    let idle = Some(Sample::default());
    for (samples, span, gap) in [
        (vec![known], "2 minutes", None),
        (vec![known, idle, idle, idle, known], "8 minutes", None),
        (vec![known, None, known], "4 minutes", Some(r#"x="300" width="150""#)),
        (vec![known; 41], "hour", None),
    ] {
        sample.histories[0].samples = [vec![None; STEPS - samples.len()], samples].concat();
        for html in [PAIR, "fra1/overview", "fra1/services/web"].map(|path| sample.html(path)) {
            assert!(html.contains(&format!("Latency (p95) in the last {span}: peak")), "{span}");
            assert_eq!(html.contains("no data"), gap.is_some(), "{span}");
            let shaded = format!(r#"<rect class="gap" {}"#, gap.unwrap_or_default());
            assert_eq!(html.matches(&shaded).count(), if gap.is_some() { 3 } else { 0 }, "{span}");
        }
    }
}

#[test]
fn pair_page_has_the_cause_before_the_chart() {
    let html = busy().html(PAIR);
    let (above, _) = html.split_once(r#"<svg class="chart""#).unwrap();
    let (status, _) = above.split_once(r#"id="report-call""#).unwrap();
    assert!(visible(status).contains("Broken All of the latest requests failed: "), "{status}");
}

#[test]
fn working_call_has_only_the_verdict_of_its_trace() {
    let mut sample = busy();
    let working = flow(Outbound, ["web", "api"], &[]);
    sample.flows.insert("web-sidecar-proxy".to_owned(), vec![working]);
    let data = sample.data(PAIR);
    let hop = Finding::needs(Code::IntentionUnreadable, "The decision", "x:read");
    let content = ReportContent::Findings(vec![hop]);
    let report = Report { kind: ReportKind::Call, checked_at: data.now, content };
    let html = data.html_with_report(&shell(), Some(&report));
    let text = visible(html.split_once(r#"id="recent-calls">"#).unwrap().1);
    assert!(text.contains("The latest requests succeeded.") && !text.contains("OK"), "{text}");
    assert!(text.contains("Unknown Recent calls succeed, but not every hop"), "{text}");
}

#[test]
fn pair_page_tells_no_data_from_no_calls() {
    let mut sample = busy();
    sample.histories[0].samples[58] = Some(Sample::default());
    let expected = [
        "Now 10 req/s 100% 12 ms",
        "1 min ago 0 req/s No calls No calls",
        "2 min ago No data No data No data",
    ];
    for path in [PAIR, "fra1/call?source=WEB&destination=Api"] {
        assert_eq!(rows(&sample.html(path))[..3], expected);
    }
    assert!(sample.html(PAIR).contains("<span>20 req/s</span><span>10 req/s</span><span>0<"));
    assert!(sample.html("fra1/call?source=api&destination=web").contains("No chart"));
}

#[test]
fn pair_page_charts_both_directions_of_a_peering() {
    let mut sample = busy();
    sample.histories[0].source.peer = "ams1".into();
    sample.histories[1].destination =
        Some(FlowEnd::new(&"ams1".into(), "default", "default", "stock"));
    assert!(sample.html(PAIR).contains("No chart"));
    assert!(sample.html(&format!("{PAIR}&source-peer=ams1")).contains("peak 20 req/s"));
    let html = sample.html("fra1/call?source=web&destination=stock&destination-peer=ams1");
    assert!(row(&html, "Now").contains("10 req/s") && html.contains("peak 77 req/s"));
}

#[test]
fn chart_marks_the_readable_changes_of_the_hour_on_the_path() {
    assert!(busy().html(PAIR).contains(model::change::NOT_RECORDING));
    let mut sample = changed();
    let html = sample.html(PAIR);
    assert!(html.contains("Changes on the path: 1<") && html.contains(r#"<line x1="25.00%""#));
    assert!(row(&html, "29").contains("20 req/s 25% 5.0 ms service-resolver api"));

    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "api",
        "Sources": [{"Name": "admin", "Action": "deny"}]}));
    for (access, is_shown) in [("read", true), ("deny", false)] {
        let rules = format!(
            r#"service_prefix "" {{ policy = "read" intentions = "{access}" }}
            node_prefix "" {{ policy = "read" }}"#
        );
        let html = sample.data_with_rules(PAIR, &rules).html(&shell());
        assert!(html.contains("service-resolver api"));
        assert_eq!(html.contains("intentions api"), is_shown);
    }
}

#[test]
fn chart_escapes_the_names_in_changes() {
    let mut data = changed().data(PAIR);
    let ui::data::Body::Call(call) = &mut data.body else { panic!("not a call") };
    let (_, change) = &mut call.last_hour.as_mut().unwrap().changes[0];
    (change.name, change.accessor) = (XSS_PAYLOAD.into(), XSS_PAYLOAD.into());
    assert!(find_injections(&data.html(&shell())).is_empty());
}

#[test]
fn call_data_of_an_earlier_release_has_no_chart() {
    let old: ui::data::CallChoices = serde_json::from_value(json!({"names": []})).unwrap();
    assert_eq!(old.last_hour, None);
}
