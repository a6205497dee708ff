//! Compares what each kind of viewer gets of an agent's findings with `recording.txt`.

use std::fmt::Write as _;

use model::{
    Timestamp,
    acl::{DefaultPolicy, Rules},
};
use troubleshoot::{cluster::agents::RaftView, commands::Command, report::Code};

use super::*;
use crate::agent::diagnosis::doctor::lookups::partition_of;

const LEGEND: &str = "\
# What each viewer gets of the findings that an agent reports about itself.
# Columns: a server, a client agent of the partition default, and one of finance.
# Each has the results for the statuses ok, warning, unknown and broken:
#   F  the full finding    S  its summary    T  the words of the table    -  nothing
#   o, w, u, b  doctor.hidden with that status    .  the case cannot occur
";
const NODE: &str = "n1";
/// The partition of each reporting agent, and `true` for a server.
const AGENTS: [(&str, bool); 3] = [(DEFAULT, true), (DEFAULT, false), ("finance", false)];
const STATUSES: [Status; 4] = [Status::Ok, Status::Warning, Status::Unknown, Status::Broken];
/// Names that fail, each with the alias that it leads to.
const LOOKUPS: [(&str, Option<&str>); 11] = [
    ("api.service.consul", None),
    ("api.service.finance.ap.consul", None),
    ("api.service.default.ap.consul", None),
    ("api.service.billing.ns.finance.ap.consul", None),
    ("api.finance.ap.service.default.ap.consul", None),
    ("api.default.ap.service.consul", None),
    ("geo.query.default.ap.consul", None),
    ("www.example.com", None),
    ("api.service.default.ap.example", None),
    ("db.service.consul", Some("db.example.com")),
    ("db.service.consul", Some("db.service.default.AP.consul")),
];

fn team_of(partition: &str, namespace: &str, more_rules: &str) -> Viewer {
    let tenancy = Tenancy { partition: partition.into(), namespace: namespace.into() };
    let text = format!("service_prefix \"\" {{ policy = \"write\" }}\n{more_rules}");
    let rules = Authorizer::new(Rules::parse_in(&text, &tenancy).unwrap(), DefaultPolicy::Deny);
    viewer_of(Some(Team::with_rules(tenancy, &Arc::new(rules)).unwrap()))
}

fn viewers() -> [(&'static str, Viewer); 7] {
    let agent_read = r#"agent_prefix "" { policy = "read" }"#;
    [
        ("operator", viewer_of(None)),
        ("host of the only partition", host_of(DEFAULT, false)),
        ("host of default", host_of(DEFAULT, true)),
        ("host of finance", host_of("finance", true)),
        ("team of default/billing", team_of(DEFAULT, "billing", "")),
        ("team of finance/billing", team_of("finance", "billing", "")),
        ("team of finance, agent:read", team_of("finance", DEFAULT, agent_read)),
    ]
}

fn filled(code: Code, summary: &str) -> Finding {
    Finding::new(code, summary)
        .effect("effect")
        .since(Timestamp(1))
        .evidence("evidence")
        .fix("remedy")
        .in_peer("east")
        .on_host(NODE)
        .command(Command::Monitor)
}

fn lookup(name: &str, alias: Option<&str>) -> Finding {
    let cause = alias.map_or_else(
        || "nothing healthy matches it any more".to_owned(),
        |alias| format!("its address is the host name {alias}, which does not resolve"),
    );
    filled(Code::DnsFailing, &format!("DNS on node {NODE} has no answer for {name}: {cause}"))
}

/// Returns the report as the agent that reduces it has it.
fn received(findings: Vec<Finding>, is_server: bool) -> AgentReport {
    let report = AgentReport { findings, ..AgentReport::default() };
    if is_server {
        return AgentReport { raft: Some(RaftView::default()), ..report };
    }
    let sent = serde_json::to_vec(&report).unwrap();
    serde_json::from_slice::<AgentReport>(&sent).unwrap().bounded(NODE)
}

/// Returns the letter of the legend. Every field must match.
fn letter(viewer: &Viewer, original: &Finding, shown: &[Finding]) -> char {
    let Finding { code, status, summary, remedy, .. } = original;
    let bare = |summary: &str| Finding::new(code.clone(), summary).with_status(*status);
    let general = format!("server {NODE} has a fault: {}", Finding::from(code.clone()).summary);
    let hidden = if viewer.is_host() {
        Finding::new(Code::DoctorHidden, "n1 has findings that a host's token may not read")
    } else {
        Finding::new(Code::DoctorHidden, "n1 has findings that this token may not read")
            .fix("Ask the partition's administrator or the operator to run consul doctor.")
    };
    match shown {
        [] => '-',
        [one] if one == original => 'F',
        [one] if *one == bare(summary).in_peer(&remedy.peer).on_host(NODE) => 'S',
        [one] if *one == bare(&general).fix("Tell the cluster's operator.") => 'T',
        [one] => {
            assert_eq!(*one, hidden.with_status(one.status));
            one.status.to_string().to_lowercase().remove(0)
        }
        _ => panic!("{code} has become {shown:?}"),
    }
}

/// Returns one line for each viewer. `make` gets an element of [`AGENTS`].
fn results(viewers: &[(&str, Viewer)], make: impl Fn(&str, bool) -> Option<Finding>) -> String {
    let mut lines: Vec<String> = viewers.iter().map(|(name, _)| format!("  {name:28}")).collect();
    for (partition, is_server) in AGENTS {
        let reports = STATUSES.map(|status| {
            Some(received(vec![make(partition, is_server)?.with_status(status)], is_server))
        });
        for (line, (_, viewer)) in lines.iter_mut().zip(viewers) {
            line.push(' ');
            line.extend(reports.iter().map(|report| {
                let Some(report) = report else { return '.' };
                let mut reduced = report.clone();
                viewer.reduce(partition, NODE, &mut reduced);
                letter(viewer, &report.findings[0], &reduced.findings)
            }));
        }
    }
    lines.join("\n")
}

/// Lists the codes that have the same results together.
fn record_codes(text: &mut String, viewers: &[(&str, Viewer)]) {
    let codes: BTreeSet<&Code> = Code::SECTIONS.iter().flat_map(|(_, codes)| *codes).collect();
    let mut groups: Vec<(String, Vec<&str>)> = Vec::new();
    for code in codes.into_iter().filter(|code| **code != Code::DnsFailing) {
        let found = results(viewers, |_, _| Some(filled(code.clone(), "summary")));
        match groups.iter_mut().find(|group| group.0 == found) {
            Some(group) => group.1.push(code.as_str()),
            None => groups.push((found, vec![code.as_str()])),
        }
    }
    for (found, codes) in groups {
        let lines = codes.chunk_by(|a, b| a.split('.').next() == b.split('.').next());
        let lines: Vec<String> = lines.flat_map(|it| it.chunks(6)).map(|it| it.join(" ")).collect();
        writeln!(text, "\n{}\n{found}", lines.join("\n")).unwrap();
    }
}

fn record_lookups(text: &mut String, viewers: &[(&str, Viewer)]) {
    for (name, alias) in LOOKUPS {
        let labels: Vec<&str> = name.split('.').collect();
        let labels = labels.strip_suffix(&["consul"]).unwrap_or_default();
        let found = results(viewers, |own, _| {
            let partition = partition_of(labels, std::iter::once(name).chain(alias), own);
            Some(Finding { partition, ..lookup(name, alias) })
        });
        let alias = alias.map(|it| format!(", an alias of {it}")).unwrap_or_default();
        writeln!(text, "\ndns.failing for {name}{alias}\n{found}").unwrap();
    }
}

/// A server reduces its own report, so only a client agent's can be from another release.
fn record_other_releases(text: &mut String, viewers: &[(&str, Viewer)]) {
    for (release, finding) in [
        ("0.6.0", lookup("api.service.consul", None)),
        ("a later release", filled(Code::decode("disk.later"), "summary")),
        ("a later release", filled(Code::decode("later.fault"), "summary")),
    ] {
        let found = results(viewers, |_, is_server| (!is_server).then(|| finding.clone()));
        writeln!(text, "\n{} from {release}\n{found}", finding.code).unwrap();
    }
}

fn record_whole_report(text: &mut String, viewers: &[(&str, Viewer)]) {
    let codes = [
        Code::FailureConnections,
        Code::ProxyFrozen,
        Code::SettingsXdsExposed,
        Code::DiskUnwritable,
        Code::FailurePeering,
    ];
    let findings = codes.map(|code| filled(code, "summary"));
    for (partition, is_server) in AGENTS {
        let kind = if is_server { "server" } else { "client agent" };
        writeln!(text, "\nseveral findings of a {kind} of {partition}").unwrap();
        for (name, viewer) in viewers {
            let mut report = received(findings.to_vec(), is_server);
            viewer.reduce(partition, NODE, &mut report);
            let shown = report.findings.iter().map(|it| format!("{} {}", it.code, it.status));
            writeln!(text, "  {name:28} [{}]", Vec::from_iter(shown).join(", ")).unwrap();
        }
    }
}

#[test]
fn each_viewer_gets_the_recorded_findings() {
    let viewers = viewers();
    let mut text = LEGEND.to_owned();
    record_codes(&mut text, &viewers);
    record_lookups(&mut text, &viewers);
    record_other_releases(&mut text, &viewers);
    record_whole_report(&mut text, &viewers);
    let path = project::path("crates/shell/agent/src/agent/diagnosis/doctor/viewer/recording.txt");
    if std::fs::read_to_string(&path).unwrap() != text {
        let (_, actual) = tempfile::NamedTempFile::new().unwrap().keep().unwrap();
        std::fs::write(&actual, text).unwrap();
        panic!("review `diff {} {}`, and copy what is intended", path.display(), actual.display());
    }
}
