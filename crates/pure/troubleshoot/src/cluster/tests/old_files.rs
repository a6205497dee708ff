//! Tests of servers that return without their files, or with old ones.

use model::{agent_ca::READMISSION_STEPS, autopilot::RESET_STEPS};

use super::*;

fn details(facts: &ClusterFacts) -> String {
    diagnose(facts).findings.iter().map(|finding| finding.details().join(" ")).collect()
}

fn wipe(facts: &mut ClusterFacts, index: usize, outcome: Option<Outcome>) {
    raft(facts, index).servers.clear();
    if let Some(outcome) = outcome {
        facts.probes[index].outcome = outcome;
    }
    facts.running.push(facts.probes[index].name.clone());
    let asked = possibly_empty_servers(&facts.probes);
    facts.empty_servers = asked.iter().map(|probe| probe.node_id.clone()).collect();
}

#[test]
fn wiped_servers_are_no_voters_however_they_respond() {
    for outcome in [
        None,
        Some(Outcome::Rejected("ACL not found".into())),
        Some(Outcome::Unreachable("it is not admitted to this cluster".into())),
    ] {
        // The survivor still follows s1.
        let mut facts = cluster(3);
        raft(&mut facts, 0).is_leader = false;
        wipe(&mut facts, 0, outcome.clone());
        wipe(&mut facts, 1, outcome);
        let summary = diagnose(&facts).findings.remove(0).summary;
        assert_eq!(summary, "no leader: 1 of 3 voters work, and 2 are needed");
        let text = details(&facts);
        assert!(text.contains("logs of s1, s2") && text.contains("raft recover"), "{text}");
        let remedy = diagnose(&facts).findings.remove(0).remedy.text;
        assert!(remedy.contains("put them back") && remedy.contains("are lost"), "{remedy}");
        assert!(!text.contains("8300"), "{text}");
    }
}

#[test]
fn stopped_voter_is_preferred_to_a_recovery() {
    let mut facts = cluster(3);
    depose_leader(&mut facts);
    set_unreachable(&mut facts, 1);
    // s3 was wiped, and added as a non-voter before the leader stopped.
    for index in [0, 2] {
        let servers = &mut raft(&mut facts, index).servers;
        servers.push(RaftServer { is_voter: false, ..servers[2].clone() });
    }
    assert!(details(&facts).contains("bringing back s2."), "{}", details(&facts));
}

#[test]
fn old_image_that_leads_is_broken_and_the_majority_is_never_reset() {
    let mut facts = cluster(3);
    raft(&mut facts, 1).is_leader = true;
    assert_eq!(diagnose(&facts).findings, [], "the leadership has just moved");
    raft(&mut facts, 0).servers.truncate(1);
    assert_eq!(outline(&facts), ["BROKEN quorum.split", "WARNING quorum.no-tolerance"]);
    assert!(details(&facts).contains("s1 has an old copy"));
    for index in [1, 2] {
        facts.probes[index].outcome = Outcome::Rejected("ACL not found".into());
    }
    let text = details(&facts);
    assert!(text.contains("writes that s1 lacks") && !text.contains(RESET_STEPS), "{text}");
}

#[test]
fn rejected_managed_certificate_gets_the_steps_for_its_owner() {
    for (cause, owner) in [
        ("invalid peer certificate: UnknownIssuer", "s3"),
        ("received fatal alert: UnknownCA", "s1"),
    ] {
        let mut facts = cluster(3);
        facts.probes[2].outcome = Outcome::Unreachable(cause.into());
        facts.running = vec!["s3".into()];
        assert!(!details(&facts).contains(READMISSION_STEPS));
        facts.has_agent_ca = true;
        for listed in [3, 2] {
            raft(&mut facts, 0).servers.truncate(listed);
            let text = details(&facts);
            assert!(text.contains(&format!("files of {owner} ")), "{text}");
            assert!(text.contains(READMISSION_STEPS), "{text}");
        }
    }
}
