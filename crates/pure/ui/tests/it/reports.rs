//! Diagnostic reports in the overview, the peer pages and the "Can A call B?" page.

use std::time::Duration;

use model::{
    FullName, Timestamp,
    join::{HostInfo, JoinRole, JoinTokenInfo, RemovalKind},
    peering::{self, Diagnosis},
};
use serde_json::json;
use troubleshoot::{
    cluster::{ClusterReport, ServerSummary, gaps},
    commands::{Command, Credential, PeeringVerb, Scope},
    report::{Code, Finding, Status},
};
use ui::{
    Page, PageData,
    report::{Hosts, Report, ReportContent, ReportKind, ServerRow},
};

use super::{
    escaping::{XSS_PAYLOAD, find_injections},
    sample::{SampleCluster, shell},
    sample_mesh::register,
    text::{rows, visible},
};

const CALL: &str = "fra1/call?source=checkout&destination=stock&destination-peer=ams1";

fn render(path: &str, kind: ReportKind, content: ReportContent) -> String {
    let data = SampleCluster::new().data(path);
    let report = Report { kind, checked_at: data.now, content };
    data.html_with_report(&shell(), Some(&report))
}

fn server(name: &str, problem: Option<&str>) -> ServerRow {
    ServerRow {
        id: name.into(),
        name: name.into(),
        address: name.to_owned(),
        release: "0.5.0".into(),
        version: name.into(),
        is_leader: problem.is_none(),
        is_voter: true,
        last_contact: Duration::from_secs(12),
        last_index: 7,
        problem: problem.map(str::to_owned),
    }
}

fn doctor(finding: Finding) -> ReportContent {
    let server = |name: &str, age| ServerSummary {
        name: name.to_owned(),
        backup_age_seconds: age,
        ..ServerSummary::default()
    };
    let servers = vec![server("s1", None), server("s2", Some(900)), server("s3", Some(300))];
    let report = ClusterReport { findings: vec![finding], servers, ..ClusterReport::default() };
    ReportContent::Cluster(Box::new(report))
}

/// Returns a current host, the removed host `name`, an agent that left, and two join tokens.
fn hosts(name: &str) -> Hosts {
    let now = SampleCluster::empty().data("fra1/overview").now;
    let in_minutes = |minutes: i64| Timestamp(now.0 + minutes * 60_000_000_000);
    let current = HostInfo {
        node: "current".into(),
        host: None,
        role: JoinRole::Client,
        join_tokens: Vec::new(),
        services: Vec::new(),
        gateway: false,
        removal: None,
        removed_at: None,
        denied_until: None,
    };
    let removed = HostInfo {
        node: name.into(),
        removal: Some(RemovalKind::Removed),
        removed_at: Some(in_minutes(-20)),
        denied_until: Some(in_minutes(180)),
        ..current.clone()
    };
    let token = |id: &str, minutes| JoinTokenInfo {
        id: id.into(),
        role: JoinRole::Server,
        partition: "default".into(),
        description: name.into(),
        services: Vec::new(),
        gateway: false,
        uses: 3,
        used: 1,
        revoked: false,
        create_time: now,
        expiration_time: in_minutes(minutes),
    };
    Hosts {
        left: vec![name.into(), "scaled-down".into()],
        records: Ok(vec![current, removed]),
        tokens: Ok(vec![token("active", 52), token("expired", -1)]),
    }
}

fn diagnosis(name: &str, verdict: &str, text: &str) -> Diagnosis {
    serde_json::from_value(json!({
        "Name": name, "Verdict": verdict, "Summary": text, "Details": [text],
        "Steps": [{"Purpose": text, "Place": text, "Command": text, "Remark": text}],
        "Findings": [], "Addresses": [], "Imported": [], "Exported": [],
    }))
    .unwrap()
}

#[test]
fn empty_group_is_not_counted_as_a_peering() {
    for (verdict, expected) in [("BROKEN", "1 of 2 peerings needs"), ("OK", "A peer group needs")] {
        let all = [("ams1", verdict), ("lon1", "OK"), ("group:trial", "BROKEN")];
        let content = ReportContent::Diagnoses(all.map(|(it, v)| diagnosis(it, v, "x")).into());
        let html = render("fra1/peers", ReportKind::Peerings, content);
        assert!(html.contains(expected), "{html}");
    }
}

#[test]
fn node_list_takes_the_leader_only_from_a_report() {
    let mut sample = SampleCluster::new();
    assert!(!sample.html("fra1/nodes").contains("report=servers"));
    register(&mut sample, json!({"ID": "consul", "Service": "consul"}), "passing");
    let data = sample.data("fra1/nodes");
    assert_eq!(
        ReportKind::requested(&data.page.topic, "report=servers"),
        Some(ReportKind::Servers)
    );
    let html = data.html(&shell());
    assert!(html.contains(r#"data-report="/ui/fra1/nodes?report=servers""#), "{html}");
    assert!(html.contains(r#"<b data-server="n1"></b>"#) && !html.contains("data-leader"));
    let panel = |servers| {
        let content = ReportContent::Servers { servers, failure_tolerance: 0 };
        let report = Report { kind: ReportKind::Servers, checked_at: data.now, content };
        data.report_html(&shell(), &report)
    };
    let follower = || server("n0", Some("failed"));
    assert!(panel(vec![follower(), server("n1", None)]).contains(r#"data-leader="n1""#));
    assert!(!panel(vec![follower()]).contains("data-leader"));
}

#[test]
fn call_is_confirmed_only_if_every_hop_was_checked() {
    let html = |hops| render(CALL, ReportKind::Call, ReportContent::Findings(hops));
    let upstream = || Finding::new(Code::Upstream, "checkout has the upstream");
    let passed = html(vec![upstream()]);
    assert!(passed.contains("<b>Yes.") && passed.contains("responses are not checked"));
    assert!(!html(Vec::new()).contains("<b>Yes"));
    let unknown =
        html(vec![upstream(), Finding::needs(Code::IntentionUnreadable, "The decision", "x:read")]);
    assert!(!unknown.contains("<b>Yes") && unknown.contains("needs x:read"), "{unknown}");
    let export =
        Finding::new(Code::ExportMissing, "not exported").in_peer("ams1").command(Command::Doctor);
    let broken = html(vec![upstream(), export]);
    for text in ["<b>No.", "Not exported.", "<p>Run in peer ams1", "consul doctor</pre>"] {
        assert!(broken.contains(text), "{text}: {broken}");
    }
}

#[test]
fn broken_hop_comes_first_and_the_others_on_request() {
    let hops = vec![
        Finding::new(Code::Upstream, "checkout has the upstream"),
        Finding::new(Code::ExportMissing, "not exported"),
    ];
    let html = render(CALL, ReportKind::Call, ReportContent::Findings(hops));
    let (shown, collapsed) = html.split_once(r#"<details class="passed">"#).unwrap();
    assert!(shown.contains("Not exported.") && !shown.contains("checkout has the upstream"));
    assert!(collapsed.contains("checkout has the upstream"), "{collapsed}");
}

#[test]
fn overview_leads_with_the_doctor_and_names_the_last_backup() {
    let finding = Finding::new(Code::QuorumNoLeader, "2 servers are down");
    let html = render("fra1/overview", ReportKind::Doctor, doctor(finding));
    let (lead, _) = html.split_once(r#"id="tiles""#).unwrap();
    assert!(lead.contains("2 servers are down"), "{lead}");
    assert!(lead.contains("Last backup: 5 min ago, on s3."), "{lead}");
}

#[test]
fn checks_that_a_role_may_not_run_are_one_line_below_the_findings() {
    let html = |findings: Vec<Finding>| {
        let mut report = ClusterReport { findings, ..ClusterReport::default() };
        gaps::settle(&mut report);
        render("fra1/overview", ReportKind::Doctor, ReportContent::Cluster(Box::new(report)))
    };
    let tokens = || Finding::needs(Code::TokenNotChecked, "the expiry", "acl:read");
    let agents = || Finding::needs(Code::MemberNotChecked, "the pool", "node:read");
    let all = html(vec![tokens(), agents(), Finding::new(Code::QuorumNoLeader, "2 are down")]);
    let (above, _) = all.split_once("Not fully checked: agents, token expiry").unwrap();
    assert!(above.contains("<b>1 finding.") && above.contains("2 are down"), "{above}");
    assert!(!all.contains("pool is unknown"), "{all}");
    assert!(html(vec![tokens()]).contains("OK</span> <b>No problems found."));
    assert!(html(vec![agents()]).contains("Unknown</span> <b>The diagnosis is incomplete."));
}

#[test]
fn overview_lists_former_hosts_and_active_join_tokens() {
    let html = |hosts| render("fra1/overview", ReportKind::Hosts, ReportContent::Hosts(hosts));
    assert_eq!(
        rows(&html(hosts("stolen"))),
        [
            "stolen Removed 20 min ago Its certificates are denied for another 3 h",
            "scaled-down Left",
            "active server 1 of 3 52 min stolen",
        ]
    );
    let hidden = html(Hosts { tokens: Err("they need acl:read.".to_owned()), ..hosts("stolen") });
    assert!(hidden.contains("Join tokens are not shown") && !hidden.contains("Active join"));
}

#[test]
fn call_page_quotes_its_command_and_checks_only_a_complete_call() {
    let sample = SampleCluster::new();
    let html = sample.html("fra1/call?source=a%20b&destination=c%3Bd&destination-peer=ams1");
    assert!(html.contains("&#39;default/a b&#39; &#39;peer:ams1/default/c;d&#39;"), "{html}");
    assert!(html.contains("report=call"));
    let html = sample.html("fra1/call?source=a&source-peer=ams1&source-ns=team&destination=b");
    assert!(html.contains("call -partition default peer:ams1/team/a default/b"), "{html}");
    assert!(!sample.html("fra1/call?source=a").contains("report=call"));
}

#[test]
fn overview_names_the_unhealthy_server() {
    let servers = vec![server("a", Some("not responding")), server("b", None)];
    let content = ReportContent::Servers { servers, failure_tolerance: 0 };
    let html = render("fra1/overview", ReportKind::Servers, content);
    assert_eq!(
        rows(&html),
        ["b OK Leader b 0.5.0 b 7", "a Unhealthy Voter a 0.5.0 a 12 s 7 not responding"]
    );
    assert!(html.contains("1 of 2 healthy. The cluster cannot tolerate"), "{html}");
}

#[test]
fn overview_counts_are_unknown_without_permission() {
    let sample = SampleCluster::new();
    let html = sample.html("fra1/overview");
    assert!(html.contains("Critical</span> <b>1</b>") && html.contains("Failing</span> <b>1</b>"));
    let html = sample.data_with_rules("fra1/overview", "").html(&shell());
    assert_eq!(html.matches("Unknown: needs").count(), 3, "{html}");
}

#[test]
fn overview_shows_findings_when_the_store_cannot_be_read() {
    let now = SampleCluster::empty().data("fra1/overview").now;
    let data = PageData::error(Page::parse("fra1/overview", "").unwrap(), "No cluster leader", now);
    let content = doctor(Finding::new(Code::QuorumNoLeader, "2 servers are down"));
    let report = Report { kind: ReportKind::Doctor, checked_at: now, content };
    let html = data.html_with_report(&shell(), Some(&report));
    assert!(html.contains("No cluster leader") && html.contains("2 servers are down"), "{html}");
}

#[test]
fn polled_report_is_only_its_panel() {
    let data = SampleCluster::new().data("fra1/overview");
    let content = doctor(Finding::new(Code::QuorumNoLeader, "2 servers are down"));
    let report = Report { kind: ReportKind::Doctor, checked_at: data.now, content };
    let panel = data.report_html(&shell(), &report);
    assert!(panel.starts_with("<section") && panel.contains("2 servers are down"), "{panel}");
    assert!(data.html_with_report(&shell(), Some(&report)).contains(&panel));
}

#[test]
fn commands_in_a_finding_are_shown_as_code() {
    let finding = Finding::new(Code::QuorumNoLeader, "an odd ` stays").fix("Run `a < b` again.");
    let html = render(CALL, ReportKind::Call, ReportContent::Findings(vec![finding]));
    assert!(html.contains("An odd ` stays") && html.contains("Run <code>a &#60; b</code> again."));
}

fn hop_html(data: &PageData, finding: Finding) -> String {
    let content = ReportContent::Findings(vec![finding]);
    data.report_html(&shell(), &Report { kind: ReportKind::Call, checked_at: data.now, content })
}

#[test]
fn summary_is_a_sentence_in_which_names_keep_their_case() {
    let data = SampleCluster::new().data(CALL);
    for (summary, expected) in [
        ("no intention allows web", "No intention allows web."),
        ("calls to db fail.", "Calls to db fail."),
        ("server s1 is down", "Server s1 is down."),
        ("web has no upstream", "web has no upstream."),
        ("server is not exported", "server is not exported."),
        ("gateway to db: calls fail", "gateway to db: calls fail."),
        ("élan fails", "élan fails."),
    ] {
        let html = hop_html(&data, Finding::new(Code::ExportMissing, summary).evidence(expected));
        assert_eq!(html.matches(&format!(">{expected}<")).count(), 1, "{html}");
    }
}

#[test]
fn cause_is_repeated_only_for_another_subject() {
    let lines = ["ams1", "billing"].map(|it| format!("Also, peering with {it}: db is down."));
    let finding = Finding::new(Code::ExportMissing, "web to peer:ams1/db: db is down");
    let html = hop_html(&SampleCluster::new().data(CALL), finding.evidence_lines(lines.clone()));
    assert_eq!(lines.map(|line| html.contains(&line)), [false, true], "{html}");
}

#[test]
fn unreported_proxies_are_named_once() {
    let data = SampleCluster::new().data(CALL);
    let all: Vec<String> = (0..10).map(|it| format!("proxy-{it}")).collect();
    for unverified in [0, 1, 9, 10] {
        let finding = troubleshoot::doctor::unreported::finding(&all, &all[..unverified]);
        let text = visible(&hop_html(&data, finding));
        assert!(all.iter().all(|name| text.matches(name.as_str()).count() == 1), "{text}");
        assert_eq!(text.contains("No health check"), unverified > 0, "{text}");
    }
}

#[test]
fn times_are_relative_except_in_commands() {
    let data = SampleCluster::new().data(CALL);
    let [past, end] = [-180, 9 * 86_400 - 5].map(|it| Timestamp(data.now.0 + it * 1_000_000_000));
    let finding = Finding::new(Code::TermsEnding, format!("it ends at {end}"))
        .since(past)
        .evidence(format!("Valid until {end}, set at {past}."))
        .fix(format!("Pass `-ends {end}`."));
    let text = visible(&hop_html(&data, finding));
    let flag = format!("-ends {end}");
    for part in ["It ends in 9 days.", "Began3 min ago", "9 days from now, set 3 min ago.", &flag] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn near_end_has_a_button_only_for_its_own_peering() {
    let mut data = SampleCluster::new().data(CALL);
    for peer in &mut data.peers {
        peer.near_end = Some(data.now);
    }
    let ending = || Finding::new(Code::TermsEnding, "any text");
    for (finding, expected) in [
        (ending().about_peering("default", "ams1"), true),
        (ending().about_peering("default", "ams1").in_peer("ams1"), false),
        (ending().about_peering("other", "ams1"), false),
        (ending(), false),
    ] {
        let html = hop_html(&data, serde_json::from_value(json!(finding)).unwrap());
        assert_eq!(html.contains("peers/ams1/terms"), expected, "{finding:?}: {html}");
    }
}

const RESUME: Command<'_> =
    Command::Peering { verb: PeeringVerb::Resume, scope: Scope::NONE, name: "ams1" };
const BUTTON: &str = r#"<a class="btn" href="/ui/fra1/"#;

#[test]
fn remedy_has_a_button_only_in_this_cluster_and_with_permission() {
    let sample = SampleCluster::new();
    let scope = Scope::partition("default");
    let peering = |verb| Command::Peering { verb, scope, name: "ams1" };
    let [source, destination] = ["peer:ams1/web", "stock"].map(|it| FullName::parse(it).unwrap());
    let allow = Command::Allow { source, destination };
    let intention =
        "intentions?source-peer=ams1&#38;source=web&#38;destination=stock&#38;action=allow";
    let manage = r#"peering = "write""#;
    for (command, rules, path) in [
        (RESUME, manage, "peers/ams1#terms-summary"),
        (peering(PeeringVerb::Delete), manage, "peers?delete=ams1"),
        (peering(PeeringVerb::EndAt(Timestamp(0))), manage, "peers/ams1/terms"),
        (Command::AddImport { scope, peer: "ams1", service: "db" }, manage, "peers/ams1/terms"),
        (
            Command::ExportToPeer { scope, service: "db", peer: "ams1" },
            r#"operator = "write""#,
            "peers/ams1/export",
        ),
        (allow, r#"service "stock" { policy = "read" intentions = "write" }"#, intention),
    ] {
        let finding = || Finding::new(Code::ExportMissing, "x").command(command);
        let permitted = sample.data_with_rules(CALL, rules);
        let html = hop_html(&permitted, finding());
        assert!(html.contains(&format!("{BUTTON}{path}\"")), "{html}");
        let other = r#"operator = "read" service "web" { policy = "read" intentions = "write" }"#;
        let line = command.to_string();
        for html in [
            hop_html(&sample.data_with_rules(CALL, other), finding()),
            hop_html(&permitted, finding().in_peer("billing")),
            hop_html(
                &permitted,
                Finding::new(Code::ExportMissing, &line).evidence(&line).fix(format!("`{line}`")),
            ),
        ] {
            assert!(!html.contains(BUTTON) && html.contains(&line), "{html}");
        }
    }
}

#[test]
fn remedy_has_no_button_if_its_target_or_permission_is_uncertain() {
    let data = SampleCluster::new().data(CALL);
    let has_button = |data: &PageData, flags: &str| {
        let mut finding = Finding::new(Code::TermsSuspended, "x");
        let line = format!("consul peering resume {flags}");
        finding.remedy.set_received(vec![line], Credential::Operator);
        hop_html(data, finding).contains(BUTTON)
    };
    assert!(has_button(&data, "-name ams1"));
    for flags in ["-partition lab -name ams1", "-name group:g", "-name ams1 -force"] {
        assert!(!has_button(&data, flags), "{flags}");
    }
    let released = json!({"missing_reads": [], "is_partial": false, "missing_permission": {}});
    let permissions = serde_json::from_value(released).unwrap();
    assert!(!has_button(&PageData { permissions, ..data }, "-name ams1"));

    let operator = Some(Credential::Operator);
    for (credential, peer, expected) in
        [(operator, "", true), (operator, "ams1", false), (None, "", false)]
    {
        let command = RESUME.to_string();
        let step = peering::Step { command, credential, peer: peer.into(), ..Default::default() };
        let found = Diagnosis { steps: vec![step], ..diagnosis("ams1", "BROKEN", "x") };
        let content = ReportContent::Diagnoses(vec![found]);
        let html = render("fra1/peers/ams1", ReportKind::Peerings, content);
        assert_eq!(html.contains("Resume…"), expected, "{credential:?} {peer}");
    }
}

#[test]
fn report_that_could_not_run_is_unknown() {
    let content = ReportContent::Failed("Permission denied".to_owned());
    let html = render("fra1/overview", ReportKind::Doctor, content);
    assert!(html.contains("Unknown</span> <b>The checks could not run: Permission denied"));
    assert!(!html.contains("No problems found"));
}

#[test]
fn peer_list_names_an_impaired_peer_and_its_page_has_the_remedy() {
    let impaired = || diagnosis("ams1", "IMPAIRED", "no sidecar");
    let all = ReportContent::Diagnoses(vec![diagnosis("billing", "OK", "fine"), impaired()]);
    let list = render("fra1/peers", ReportKind::Peerings, all);
    assert!(
        list.contains("1 of 2 peerings") && list.contains("<b>ams1:</b> No sidecar."),
        "{list}"
    );
    let own = ReportContent::Diagnoses(vec![impaired()]);
    assert!(render("fra1/peers/ams1", ReportKind::Peerings, own).contains("no sidecar</pre>"));
}

#[test]
fn peering_with_an_inconclusive_finding_is_not_ok() {
    let html = |finding| {
        let checked = Diagnosis { findings: vec![finding], ..diagnosis("ams1", "OK", "a doubt") };
        render("fra1/peers", ReportKind::Peerings, ReportContent::Diagnoses(vec![checked]))
    };
    let unchecked = html(peering::Finding::EndpointsUnchecked { count: 1, reason: String::new() });
    assert!(unchecked.contains("A doubt.") && !unchecked.contains("No problems"), "{unchecked}");
    assert!(html(peering::Finding::NoMeshGateway).contains("No problems found"));
}

#[test]
fn degraded_peer_leads_with_the_recorded_cause() {
    let html = SampleCluster::new().html("fra1/peers/billing");
    assert!(html.contains("<b>Connected, but invoices was not sent: its 9000000 bytes"), "{html}");
}

#[test]
fn only_a_disconnected_dialer_can_retry() {
    let sample = SampleCluster::new();
    let html = sample.html("fra1/peers");
    assert_eq!(html.matches("data-retry=").count(), 1);
    assert!(html.contains(r#"data-retry="/v1/peering/retry/warehouse-gdansk?partition=default""#));
    let html = sample.data_with_rules("fra1/peers", r#"peering = "read""#).html(&shell());
    assert!(!html.contains("data-retry=") && html.contains("Retrying needs"), "{html}");
}

#[test]
fn every_string_in_a_report_is_escaped() {
    let text = XSS_PAYLOAD;
    let mut finding = Finding::new(Code::decode(text), text)
        .with_status(Status::Broken)
        .effect(text)
        .evidence(text)
        .fix(text)
        .in_peer(text)
        .on_host(text);
    finding.remedy.set_received(vec![text.to_owned()], Credential::Unknown);
    let servers = vec![server(text, Some(text))];
    for (path, kind, content) in [
        (CALL, ReportKind::Call, ReportContent::Findings(vec![finding.clone()])),
        ("fra1/overview", ReportKind::Doctor, doctor(finding)),
        ("fra1/overview", ReportKind::Hosts, ReportContent::Hosts(hosts(text))),
        ("fra1/overview", ReportKind::Doctor, ReportContent::Failed(text.to_owned())),
        (
            "fra1/overview",
            ReportKind::Servers,
            ReportContent::Servers { servers, failure_tolerance: 1 },
        ),
        (
            "fra1/peers",
            ReportKind::Peerings,
            ReportContent::Diagnoses(vec![diagnosis(text, "BROKEN", text)]),
        ),
    ] {
        let html = render(path, kind, content);
        assert!(html.contains("evil=1 onclick=evil"), "{kind:?} does not display the payload");
        assert_eq!(find_injections(&html), Vec::<String>::new(), "{kind:?}");
    }
}
