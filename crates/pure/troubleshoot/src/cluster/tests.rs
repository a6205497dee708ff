//! Tests of the checks that compare several agents.

mod old_files;

use model::{
    Secret, Tenancy, Timestamp,
    acl::Token,
    comparison::{Comparison, ComparisonState, Divergence, ServerDigest, StateDigest},
};
use proptest::prelude::*;

use super::{
    agents::{AgentReport, Outcome, RaftProblem, RaftServer, RaftView},
    clients::ClientSurvey,
    pool::{FailedMember, KeySpread, KeySurvey, Keys},
    *,
};
use crate::commands::Command;
use crate::report::{Code, Status};

const NOW_MS: i64 = 1_800_000_000_000;

/// Returns a healthy cluster of the servers `s1` to `sCOUNT`, as seen by `s1`, which leads.
fn cluster(count: usize) -> ClusterFacts {
    let server = |number: usize| RaftServer {
        node_id: format!("id{number}"),
        name: format!("s{number}"),
        address: format!("10.0.0.{number}:8300"),
        is_voter: true,
        is_leader: number == 1,
        problem: None,
    };
    let servers: Vec<_> = (1..=count).map(server).collect();
    let probe = |server: &RaftServer| {
        let raft = RaftView {
            is_leader: server.is_leader,
            term: 2,
            applied_index: 50,
            can_write: true,
            max_apply_version: 6,
            is_version_held: false,
            servers: servers.clone(),
        };
        let report = AgentReport {
            node_id: server.node_id.clone(),
            release: "0.1.0".into(),
            clock_ms: NOW_MS,
            acl_settings: Some("deny".into()),
            denies_calls_by_default: Some(true),
            raft: Some(raft),
            ..AgentReport::default()
        };
        Probe {
            node_id: server.node_id.clone(),
            name: server.name.clone(),
            address: Some(server.address.clone()),
            outcome: Outcome::Responded { report, sent_ms: NOW_MS, received_ms: NOW_MS },
        }
    };
    let probes = servers.iter().map(probe).collect();
    ClusterFacts { agent: "s1".into(), probes, ..ClusterFacts::default() }
}

fn report(facts: &mut ClusterFacts, index: usize) -> &mut AgentReport {
    match &mut facts.probes[index].outcome {
        Outcome::Responded { report, .. } => report,
        other => panic!("{other:?}"),
    }
}

fn raft(facts: &mut ClusterFacts, index: usize) -> &mut RaftView {
    report(facts, index).raft.as_mut().unwrap()
}

fn set_unhealthy(facts: &mut ClusterFacts, index: usize, seconds: u64) {
    let problem = RaftProblem { reason: "it is slow".into(), seconds, ..RaftProblem::default() };
    raft(facts, 0).servers[index].problem = Some(problem);
}

fn set_unreachable(facts: &mut ClusterFacts, index: usize) {
    facts.probes[index].outcome = Outcome::Unreachable("connection refused".into());
}

fn depose_leader(facts: &mut ClusterFacts) {
    for index in 0..facts.probes.len() {
        let view = raft(facts, index);
        (view.is_leader, view.servers[0].is_leader) = (false, false);
    }
}

fn failed(name: &str) -> Vec<FailedMember> {
    vec![FailedMember { name: name.into(), partition: "default".into() }]
}

fn outline(facts: &ClusterFacts) -> Vec<String> {
    let findings = diagnose(facts).findings;
    findings.iter().map(|finding| format!("{} {}", finding.status, finding.code)).collect()
}

#[test]
fn healthy_clusters_have_no_finding() {
    for (count, tolerance) in [(1, 0), (3, 1), (5, 2)] {
        let report = diagnose(&cluster(count));
        assert_eq!((report.status, report.findings), (Status::Ok, Vec::new()));
        assert_eq!(report.leader.as_deref(), Some("s1"));
        assert_eq!((report.failure_tolerance, report.servers.len()), (Some(tolerance), count));
    }
}

#[test]
fn two_voters_tolerate_no_failure() {
    assert_eq!(outline(&cluster(2)), ["WARNING quorum.no-tolerance"]);
    let mut facts = cluster(2);
    raft(&mut facts, 0).servers[1].is_voter = false;
    assert_eq!(diagnose(&facts).findings, []);
}

#[test]
fn dead_server_is_reported_once_and_uses_up_the_tolerance() {
    let mut facts = cluster(3);
    set_unhealthy(&mut facts, 2, 0);
    set_unreachable(&mut facts, 2);
    facts.pool.failed = failed("s3");
    assert_eq!(outline(&facts), ["BROKEN server.unreachable", "WARNING quorum.no-tolerance"]);
    assert_eq!(diagnose(&facts).servers[2].status, Status::Broken);
}

#[test]
fn server_without_a_report_is_never_ok() {
    let outcomes = [
        Outcome::Unreachable("filtered".into()),
        Outcome::Unsupported,
        Outcome::Rejected("".into()),
    ];
    for outcome in outcomes {
        for index in [0, 2] {
            let mut facts = cluster(3);
            facts.probes[index].outcome = outcome.clone();
            let report = diagnose(&facts);
            assert_eq!(report.status, Status::Unknown, "{outcome:?}");
            let is_skewed = report.findings.iter().any(|it| it.code == "version.skew");
            assert_eq!(is_skewed, outcome == Outcome::Unsupported);
            assert_eq!(report.servers[index].status, Status::Unknown);
            assert_eq!(report.leader.as_deref(), Some("s1"));
        }
    }
    let mut facts = cluster(3);
    facts.probes.pop();
    assert_eq!(outline(&facts), ["UNKNOWN server.unreachable"]);
}

#[test]
fn lost_quorum_names_the_missing_voters() {
    let mut facts = cluster(3);
    depose_leader(&mut facts);
    assert!(diagnose(&facts).findings[0].remedy.text.starts_with("The election"));
    set_unreachable(&mut facts, 0);
    set_unreachable(&mut facts, 1);
    let report = diagnose(&facts);
    assert_eq!((report.leader, report.failure_tolerance), (None, None));
    assert_eq!(report.findings[0].summary, "no leader: 1 of 3 voters work, and 2 are needed");
    assert!(report.findings[0].remedy.text.contains("s1, s2"));
}

#[test]
fn leader_that_has_lost_its_lease_does_not_lead() {
    let mut facts = cluster(3);
    raft(&mut facts, 0).is_leader = false;
    assert_eq!(outline(&facts), ["BROKEN quorum.no-leader"]);
}

#[test]
fn election_is_awaited_only_if_it_can_succeed() {
    let mut facts = cluster(3);
    assert!(!is_electing(&facts.probes));
    facts.probes[0].outcome = Outcome::Unsupported;
    assert!(!is_electing(&facts.probes));
    set_unreachable(&mut facts, 0);
    assert!(is_electing(&facts.probes));
    raft(&mut facts, 1).can_write = false;
    assert!(!is_electing(&facts.probes));
    set_unreachable(&mut facts, 1);
    assert!(!is_electing(&facts.probes));
}

#[test]
fn running_server_is_never_to_be_forced_out() {
    let mut facts = cluster(3);
    facts.pool.failed = failed("s2");
    assert_eq!(outline(&facts), ["WARNING member.failed"]);
    assert!(diagnose(&facts).findings[0].remedy.commands().is_empty());
}

#[test]
fn commands_of_other_agents_are_not_offered() {
    let mut facts = cluster(3);
    for index in 0..2 {
        report(&mut facts, index).findings =
            vec![Finding::new(Code::AgentTokenRejected, "").command(Command::Members)];
    }
    let findings = diagnose(&facts).findings;
    assert_eq!(findings[0].remedy.commands(), ["consul members"]);
    assert_eq!(findings[0].remedy.host, "s1");
    assert!(findings[1].remedy.commands().is_empty());
    assert!(findings[1].remedy.text.contains("`consul doctor` on s2. Give it an operator's"));
}

#[test]
fn consul_agents_in_the_pool_are_reported() {
    let mut facts = cluster(1);
    (facts.pool.consul_servers, facts.pool.consul_clients) = (vec!["a".into()], vec!["b".into()]);
    assert_eq!(outline(&facts), ["BROKEN version.consul-server", "WARNING version.consul-client"]);
}

#[test]
fn missing_configuration_is_broken_unless_no_server_could_tell() {
    assert_eq!(outline(&cluster(0)), ["BROKEN quorum.no-servers"]);
    let mut facts = cluster(1);
    *raft(&mut facts, 0) = RaftView::default();
    assert_eq!(outline(&facts), ["BROKEN quorum.no-leader"]);
    facts.probes[0].outcome = Outcome::Unsupported;
    assert_eq!(outline(&facts), ["UNKNOWN quorum.not-checked", "UNKNOWN server.not-checked"]);
    set_unreachable(&mut facts, 0);
    assert_eq!(outline(&facts), ["BROKEN quorum.no-servers", "BROKEN server.unreachable"]);
}

#[test]
fn only_a_lasting_lag_is_reported() {
    let mut facts = cluster(5);
    set_unhealthy(&mut facts, 1, 1);
    assert_eq!(diagnose(&facts).findings, []);
    set_unhealthy(&mut facts, 1, 2);
    assert_eq!(outline(&facts), ["WARNING server.lagging"]);
    assert_eq!(diagnose(&facts).failure_tolerance, Some(1));
}

#[test]
fn server_that_cannot_write_does_not_count_towards_the_tolerance() {
    let mut facts = cluster(3);
    raft(&mut facts, 1).can_write = false;
    report(&mut facts, 1).findings = vec![Finding::new(Code::ServerCannotWrite, "")];
    assert_eq!(outline(&facts), ["BROKEN server.cannot-write", "WARNING quorum.no-tolerance"]);
    assert_eq!(diagnose(&facts).servers[1].status, Status::Broken);
}

#[test]
fn server_outside_the_configuration_is_waiting_or_a_second_cluster() {
    let mut facts = cluster(4);
    let outsider = raft(&mut facts, 0).servers.remove(3);
    *raft(&mut facts, 3) = RaftView { max_apply_version: 6, ..RaftView::default() };
    assert_eq!(outline(&facts), ["WARNING server.not-in-raft"]);
    let view = raft(&mut facts, 3);
    (view.is_leader, view.term, view.servers) = (true, 9, vec![outsider]);
    assert_eq!(outline(&facts), ["BROKEN quorum.split"]);
    assert_eq!(diagnose(&facts).leader.as_deref(), Some("s1"));
    set_unreachable(&mut facts, 3);
    facts.pool.failed = failed("s4");
    assert_eq!(outline(&facts), ["WARNING member.failed"]);
}

#[test]
fn clock_skew_blames_the_minority_even_if_it_leads() {
    let mut facts = cluster(3);
    report(&mut facts, 0).clock_ms += 9_999;
    assert_eq!(diagnose(&facts).findings, []);
    report(&mut facts, 0).clock_ms += 1;
    assert_eq!(outline(&facts), ["WARNING clock.skew"]);
    assert!(diagnose(&facts).findings[0].summary.starts_with("the clock of s1 is 10 s ahead"));
    report(&mut facts, 0).clock_ms = NOW_MS - 60_000;
    assert_eq!(outline(&facts), ["BROKEN clock.skew"]);
}

#[test]
fn slow_response_is_not_clock_skew() {
    let mut facts = cluster(3);
    let report = report(&mut facts, 1).clone();
    facts.probes[1].outcome =
        Outcome::Responded { report, sent_ms: NOW_MS, received_ms: NOW_MS + 30_000 };
    assert_eq!(diagnose(&facts).findings, []);
}

#[test]
fn version_skew_lists_the_agents_of_each_version() {
    let mut facts = cluster(3);
    raft(&mut facts, 1).max_apply_version = 5;
    let details = diagnose(&facts).findings.remove(0).evidence;
    assert_eq!(details[..2], ["apply version 5: s2", "apply version 6: s1, s3"]);
    report(&mut facts, 2).release = "0.2.0".into();
    assert_eq!(diagnose(&facts).findings[0].evidence[..2], ["0.1.0: s1, s2", "0.2.0: s3"]);
}

#[test]
fn held_apply_version_is_a_warning_that_names_the_setting() {
    let mut facts = cluster(3);
    (0..2).for_each(|index| raft(&mut facts, index).is_version_held = true);
    let summary = "raft_max_apply_version holds the apply version at 6 on s1, s2";
    let held = diagnose(&facts);
    assert_eq!((held.status, &*held.findings[0].summary), (Status::Warning, summary));
    report(&mut facts, 2).release = "0.0.9".into();
    let codes: Vec<Code> = diagnose(&facts).findings.into_iter().map(|it| it.code).collect();
    assert_eq!(codes, [Code::VersionSkew, Code::VersionHeld]);
}

#[test]
fn different_acl_settings_are_reported_if_the_caller_may_read_them() {
    let mut facts = cluster(3);
    report(&mut facts, 2).acl_settings = None;
    assert_eq!(diagnose(&facts).findings, []);
    report(&mut facts, 2).acl_settings = Some("allow".into());
    assert_eq!(outline(&facts), ["WARNING acl.mismatch"]);
    assert_eq!(diagnose(&facts).findings[0].evidence[..2], ["allow: s3", "deny: s1, s2"]);
}

#[test]
fn missing_gossip_key_is_broken_once_it_is_used() {
    let with_second_key = |primary, missing: &[&str]| {
        let missing = missing.iter().map(ToString::to_string).collect();
        let first = KeySpread { primary: 2, missing: Vec::new() };
        let keys = vec![first, KeySpread { primary, missing }];
        let mut facts = cluster(3);
        facts.pool.keys = Keys::Listed(KeySurvey { keys, ..KeySurvey::default() });
        outline(&facts)
    };
    assert!(with_second_key(0, &[]).is_empty());
    assert_eq!(with_second_key(0, &["s2"]), ["WARNING gossip.key-missing"]);
    let expected = ["BROKEN gossip.key-missing", "WARNING gossip.primary-key"];
    assert_eq!(with_second_key(1, &["s2"]), expected);
}

#[test]
fn unchecked_parts_of_the_pool_are_unknown() {
    let silent = KeySurvey { silent: vec!["c1".into()], ..KeySurvey::default() };
    let mut facts = cluster(1);
    for keys in [Keys::Denied, Keys::Failed("busy".into()), Keys::Listed(silent)] {
        facts.pool.keys = keys;
        assert_eq!(outline(&facts), ["UNKNOWN gossip.not-checked"]);
    }
    (facts.pool.keys, facts.pool.is_filtered) = (Keys::Unused, true);
    assert_eq!(outline(&facts), ["UNKNOWN member.not-checked"]);
}

#[test]
fn failed_members_are_limited_and_their_names_are_quoted() {
    let mut facts = cluster(1);
    facts.pool.failed = vec![FailedMember { name: "-a; b".into(), partition: "hr".into() }; 500];
    let findings = diagnose(&facts).findings;
    assert_eq!(findings.len(), MAX_LISTED + 1);
    assert_eq!(findings[0].remedy.commands(), ["consul force-leave -partition=hr -- '-a; b'"]);
    assert_eq!(findings[MAX_LISTED].summary, "490 more agents have failed");
}

#[test]
fn expiring_tokens_exclude_logins_and_reveal_no_secret() {
    let hour = |number: u64| Timestamp::from_millis(number * 3_600_000);
    let token = |accessor: &str, expiry: Option<u64>, method: &str| Token {
        expiration_time: expiry.map(hour),
        auth_method: method.into(),
        ..Token::new(&Tenancy::default(), accessor.into(), Secret::new("hunter2".to_owned()))
    };
    let exempt = [
        token("permanent", None, ""),
        token("distant", Some(10 + 7 * 24), ""),
        token("expired", Some(9), ""),
        token("login", Some(11), "jwt"),
        Token { local: true, create_time: hour(1), ..token("cluster login", Some(13), "") },
    ];
    assert_eq!(tokens::finding(&exempt, hour(10)), None);
    let due = [token("later", Some(20), ""), token("sooner", Some(13), "")];
    let finding = tokens::finding(exempt.iter().chain(&due), hour(10)).unwrap();
    assert_eq!(finding.summary, "2 ACL tokens expire soon, the first in 3 hours");
    assert!(finding.evidence[0].contains("sooner") && finding.evidence[1].contains("later"));
    assert!(!format!("{finding:?}").contains("hunter2"));
}

proptest! {
    #[test]
    fn any_reported_clock_is_evaluated_without_overflow(clock_ms: i64, seconds: u64) {
        let mut facts = cluster(3);
        report(&mut facts, 1).clock_ms = clock_ms;
        set_unhealthy(&mut facts, 2, seconds);
        let is_skewed = outline(&facts).iter().any(|line| line.ends_with("clock.skew"));
        prop_assert_eq!(is_skewed, clock_ms.abs_diff(NOW_MS) >= 10_000);
    }
}

#[test]
fn server_with_a_rejected_certificate_does_not_blame_the_others() {
    let mut facts = cluster(3);
    depose_leader(&mut facts);
    for probe in &mut facts.probes[1..] {
        let cause = "TLS handshake failed: received fatal alert: UnknownCA";
        probe.outcome = Outcome::Unreachable(cause.into());
    }
    let text = format!("{:?}", diagnose(&facts).findings);
    assert!(text.contains("the certificate of s1 is valid"), "{text}");
    assert!(!text.contains("recover") && !text.contains("Restart"), "{text}");
}

#[test]
fn tolerance_follows_the_connections_between_servers() {
    for (count, cuts, tolerance) in
        [(3, &[(1, 3)][..], 0), (5, &[(1, 3)], 2), (5, &[(1, 3), (1, 4)], 1)]
    {
        let mut facts = cluster(count);
        for (from, to) in cuts {
            report(&mut facts, *from)
                .unreachable_servers
                .insert(format!("id{to}"), "timed out".into());
        }
        assert_eq!(diagnose(&facts).failure_tolerance, Some(tolerance), "{cuts:?}");
        assert!(outline(&facts).contains(&"WARNING server.link".to_owned()));
    }
}

#[test]
fn isolated_server_advises_neither_restart_nor_recovery() {
    let mut facts = cluster(3);
    depose_leader(&mut facts);
    set_unreachable(&mut facts, 1);
    set_unreachable(&mut facts, 2);
    facts.running = vec!["s2".into(), "s3".into()];
    let text = format!("{:?}", diagnose(&facts).findings);
    assert!(text.contains("is blocked") && !text.contains("recover") && !text.contains("Restart"));
}

#[test]
fn reports_of_client_agents_are_grouped_and_offer_no_command() {
    let mut facts = cluster(1);
    facts.clients.server = "s1".into();
    for number in 0..1_000 {
        let name = format!("c{number}");
        let findings = vec![
            Finding::new(Code::DiskLow, "s1 is\nfull")
                .with_status(Status::Broken)
                .command(Command::Members)
                .effect("a\nb")
                .fix("c\nd")
                .on_host("s1"),
        ];
        let clock_ms = if number == 7 { NOW_MS + 30_000 } else { NOW_MS };
        let report =
            AgentReport { findings, clock_ms, ..report(&mut facts, 0).clone() }.bounded(&name);
        assert_eq!(report.raft, None);
        let outcome = Outcome::Responded { report, sent_ms: NOW_MS, received_ms: NOW_MS };
        facts.clients.probes.push(Probe { node_id: name.clone(), name, address: None, outcome });
    }
    let findings = diagnose(&facts).findings;
    assert_eq!((findings.len(), &*findings[0].summary), (4, "c0: s1 is full"));
    assert!(findings.iter().all(|finding| finding.remedy.commands().is_empty()));
    assert_eq!((&*findings[0].effect, &*findings[0].remedy.host), ("a b", ""));
    assert!(findings[0].remedy.text.starts_with("c d"));
    assert!(findings[2].evidence.concat().ends_with("and 987 more."));
    assert!(findings[3].summary.starts_with("the clock of c7 is 30 s ahead"));
}

#[test]
fn refused_token_has_only_its_own_remedy() {
    let errors = admission::AdmissionErrors {
        join: None,
        auto_encrypt: Some("ACL not found at 10.0.0.1".into()),
        connection: Some("the server requires TLS".into()),
        joined_host: None,
    };
    let mut own = unverified("c1", Outage::NoServers);
    errors.explain(&mut own, false);
    for finding in [own.findings.remove(0), errors.disconnected("c1").unwrap()] {
        let text = finding.details().concat();
        assert!(text.contains("acl.tokens.agent."), "{text}");
        assert!(["Start the", "TLS", "10.0."].iter().all(|part| !text.contains(part)), "{text}");
    }
}

#[test]
fn member_with_another_gossip_key_is_one_finding() {
    let mut facts = cluster(5);
    facts.pool.failed = failed("s3");
    facts.pool.names_by_ip.insert("10.0.0.3".into(), vec!["s3".into()]);
    set_unhealthy(&mut facts, 2, 30);
    for (index, sender) in [(0, "10.0.0.3"), (1, "10.0.0.3"), (2, "10.0.0.1")] {
        let report = report(&mut facts, index);
        report.undecryptable = vec![sender.into()];
        report.findings = vec![Finding::new(Code::GossipUndecryptable, sender)];
    }
    assert_eq!(outline(&facts), ["WARNING gossip.undecryptable"]);
    assert_eq!(
        diagnose(&facts).findings[0].summary,
        "the gossip key of s3 differs from that of s1"
    );
}

/// Gives one server a comparison of `s1` to `s3`. Each byte of `states` is a server's KV table, or
/// `-` for no response.
fn set_comparison(facts: &mut ClusterFacts, position: usize, index: u64, states: &[u8; 3]) {
    let response = |(state, number): (&u8, usize)| {
        let digest =
            StateDigest { release: "1".into(), tables: [("kv".into(), [*state; 16])].into() };
        let digest = if *state == b'-' { Err("it is down".to_owned()) } else { Ok(digest) };
        ServerDigest { name: format!("s{number}").into(), is_voter: true, is_copy: false, digest }
    };
    let responses: Vec<_> = states.iter().zip(1..).map(response).collect();
    let last = Some(Comparison::of(index, Timestamp(0), &responses));
    report(facts, position).comparison = Some(ComparisonState { last, ..Default::default() });
}

fn first_finding(facts: &ClusterFacts) -> String {
    let finding = diagnose(facts).findings.remove(0);
    format!("{} {}", finding.summary, finding.details().join(" "))
}

#[test]
fn quarantined_server_is_named_although_it_makes_no_report() {
    let mut facts = cluster(3);
    set_comparison(&mut facts, 0, 7, b"aab");
    set_unhealthy(&mut facts, 2, 9);
    facts.probes[2].outcome = Outcome::Rejected("its state differs".into());
    assert_eq!(outline(&facts), ["BROKEN server.quarantined"]);
    let text = first_finding(&facts);
    assert!(text.contains("server s3") && text.contains("the table kv"), "{text}");
    assert_eq!(diagnose(&facts).servers[2].status, Status::Broken);

    let record = Divergence { error: Some("disk full".into()), ..Divergence::default() };
    report(&mut facts, 0).quarantined_servers.insert("s3".into(), record);
    assert!(first_finding(&facts).contains("The repair fails: disk full"));
}

#[test]
fn repair_outdates_the_last_comparison_and_warns_while_the_copy_exists() {
    let mut facts = cluster(3);
    (0..3).for_each(|position| set_comparison(&mut facts, position, 7, b"aab"));
    let copy = Some("/data/raft/snapshot-diverged".to_owned());
    for (divergence, expected) in [
        (Some((false, copy.clone())), "BROKEN server.quarantined"),
        (Some((true, copy)), "WARNING server.repaired"),
        (Some((true, None)), ""),
        (None, ""),
    ] {
        let record =
            |(is_repaired, copy)| Divergence { is_repaired, copy, ..Divergence::default() };
        report(&mut facts, 2).comparison.as_mut().unwrap().divergence = divergence.map(record);
        assert_eq!(outline(&facts).join(", "), expected);
    }
}

#[test]
fn only_the_newest_comparison_reports_differences_without_a_majority() {
    let mut facts = cluster(3);
    set_comparison(&mut facts, 1, 7, b"ab-");
    assert_eq!(outline(&facts), ["BROKEN server.state-differs"]);
    let text = first_finding(&facts);
    for part in ["s1, s2 differ", "s2 differs in the table kv", "s3 was not", "snapshot save"] {
        assert!(text.contains(part), "{text}");
    }
    for states in [b"aaa", b"aa-", b"---"] {
        set_comparison(&mut facts, 0, 8, states);
        assert_eq!(diagnose(&facts).findings, []);
    }
}

#[test]
fn unchecked_client_agent_is_a_warning_only_if_it_is_unreachable() {
    let cause = "c1 is alive in gossip, but does not respond to s1";
    for (outcome, expected) in [
        (Outcome::Unreachable(cause.to_owned()), Status::Warning),
        (Outcome::Rejected(cause.to_owned()), Status::Unknown),
    ] {
        let probe = Probe { node_id: String::new(), name: "c1".to_owned(), address: None, outcome };
        let absent = |name: &str| Probe {
            name: name.to_owned(),
            outcome: Outcome::Unreachable(String::new()),
            ..probe.clone()
        };
        // Only the first three findings of a kind are shown in full.
        let probes = vec![absent("a1"), absent("a2"), absent("a3"), probe];
        let survey = ClientSurvey { server: "s1".to_owned(), probes, error: None };
        let findings = clients::findings(&survey, "s1");
        let leader = Some("s1".to_owned());
        let mut report = ClusterReport { leader, findings, ..ClusterReport::default() };
        crate::doctor::harm::settle_agents(&mut report, &survey.unreachable());
        assert_eq!(Status::of(&report.findings), expected);
    }
}
