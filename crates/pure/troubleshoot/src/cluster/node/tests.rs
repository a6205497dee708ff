//! Tests of the checks that an agent makes on itself.

use super::*;

const fn day(number: u64) -> Timestamp {
    Timestamp::from_millis(number * 86_400 * 1_000)
}

fn evaluate(change: impl FnOnce(&mut NodeFacts, &mut Configuration)) -> Vec<Finding> {
    let mut facts = NodeFacts { name: "s1".into(), now: day(400), ..NodeFacts::default() };
    let mut configuration = Configuration::default();
    change(&mut facts, &mut configuration);
    let findings = findings(&NodeFacts { configuration: Some(configuration), ..facts });
    for finding in findings.iter().filter(|finding| finding.status != Status::Unknown) {
        assert!(GAUGE_CODES.contains(&finding.code), "no gauge: {finding:?}");
        assert!(finding.advice().is_some(), "no remedy: {finding:?}");
    }
    findings
}

fn codes(change: impl FnOnce(&mut NodeFacts, &mut Configuration)) -> Vec<Code> {
    evaluate(change).into_iter().map(|finding| finding.code).collect()
}

#[test]
fn disk_thresholds_suit_small_and_large_disks() {
    for (available_bytes, total_bytes, expected) in [
        (32 * MIB, 64 * MIB, Status::Ok),
        (6 * MIB, 64 * MIB, Status::Warning),
        (MIB - 1, 64 * MIB, Status::Broken),
        (GIB, 20 * GIB, Status::Warning),
        (50 * GIB, 1_000 * GIB, Status::Ok),
        (10 * GIB, 1_000 * GIB, Status::Warning),
        (200 * GIB, 2_000 * GIB, Status::Ok),
        (300 * GIB, 20_000 * GIB, Status::Ok),
        (19 * GIB, 20_000 * GIB, Status::Warning),
        (0, 0, Status::Ok),
    ] {
        let disk = Disk { available_bytes, total_bytes, ..Disk::default() };
        let findings = evaluate(|facts, _| facts.disk = Some(Ok(disk)));
        assert_eq!(Status::of(&findings), expected, "{disk:?}");
    }
}

#[test]
fn exhausted_inodes_are_a_full_disk() {
    for available_bytes in [GIB, 10 * MIB] {
        let disk =
            Disk { available_bytes, total_bytes: GIB, available_inodes: 0, total_inodes: 900 };
        let findings = evaluate(|facts, _| facts.disk = Some(Ok(disk)));
        assert_eq!(findings[0].summary, "the disk of s1 is full: 0 of 900 inodes are free");
    }
}

#[test]
fn checks_that_could_not_be_made_are_unknown() {
    let disk = evaluate(|facts, _| facts.disk = Some(Err("timed out".into())));
    let token = evaluate(|_, it| it.tokens = vec![("agent", TokenState::Unverified)]);
    let denied = findings(&NodeFacts::default());
    assert!(denied[0].summary.ends_with("needs agent:read"));
    for findings in [disk, token, denied] {
        assert_eq!(Status::of(&findings), Status::Unknown);
    }
}

#[test]
fn reports_exhausted_limits_and_a_denied_agent_token() {
    for (used, expected) in [(89, Status::Ok), (90, Status::Warning), (100, Status::Broken)] {
        let files = Some(OpenFiles { used, limit: 100 });
        assert_eq!(Status::of(&evaluate(|facts, _| facts.open_files = files)), expected);
    }
    assert_eq!(codes(|facts, _| facts.rate_limited_ago = Some(59)), [Code::LimitsRequestRate]);
    assert_eq!(evaluate(|facts, _| facts.rate_limited_ago = Some(60)), []);
    assert_eq!(codes(|_, it| it.is_node_denied = true), [Code::AgentTokenDenied]);
}

#[test]
fn server_that_cannot_write_is_broken() {
    let findings = evaluate(|facts, _| facts.write_failure = Some("No space left".into()));
    assert_eq!(findings[0].summary, "server s1 cannot write: No space left");
    assert!(findings[0].is_broken());
    assert!(findings[0].remedy.text.starts_with("Free space"));
}

#[test]
fn remedy_for_a_data_directory_follows_from_the_error() {
    for (error, remedy) in [("Read-only file system", "Mount"), ("Permission denied", "Let")] {
        let findings = evaluate(|facts, _| facts.write_denial = Some(error.into()));
        assert!(findings[0].is_broken() && findings[0].remedy.text.starts_with(remedy));
    }
}

#[test]
fn certificate_notice_depends_on_lifetime_and_automatic_reloads() {
    for (first, last, is_automatic, expected) in [
        (100, 428, false, Status::Ok),
        (100, 427, false, Status::Warning),
        (100, 399, false, Status::Broken),
        (401, 800, false, Status::Broken),
        (400, 401, false, Status::Warning),
        (400, 401, true, Status::Ok),
        (393, 403, true, Status::Warning),
    ] {
        let validity = Validity { not_before: day(first), not_after: day(last) };
        let findings = evaluate(|_, it| {
            it.certificates = vec![("c.pem".into(), validity)];
            it.reloads_automatically = is_automatic;
        });
        assert_eq!(Status::of(&findings), expected, "days {first} to {last}");
    }
    let root = Validity { not_before: day(0), not_after: day(410) };
    assert_eq!(codes(|facts, _| facts.mesh_root = Some(root)), [Code::CertificateExpiring]);
}

#[test]
fn reports_agent_tokens_and_foreign_gossip() {
    let found = codes(|facts, it| {
        facts.undecryptable = vec!["10.0.0.9".into()];
        it.is_dns_denied = true;
        it.tokens = vec![
            ("default", TokenState::Valid),
            ("agent", TokenState::Rejected),
            ("dns", TokenState::Expiring(60)),
        ];
    });
    assert_eq!(
        found,
        [
            Code::GossipUndecryptable,
            Code::AgentTokenRejected,
            Code::AgentTokenExpiring,
            Code::AgentTokenDns
        ]
    );
}

#[test]
fn joined_client_without_its_agent_token_must_join_again() {
    let remedies = |agent| {
        let findings = evaluate(|facts, it| {
            (facts.name, facts.partition) = ("a b".into(), "finance".into());
            it.has_host_token = true;
            it.tokens = vec![
                ("agent", agent),
                ("dns", TokenState::Rejected),
                ("default", TokenState::Rejected),
            ];
        });
        let removal = "`consul cluster remove -force -partition finance 'a b'`";
        let rejoins =
            |it: &Finding| it.remedy.text.contains(removal) && it.remedy.commands().is_empty();
        Vec::from_iter(findings.iter().map(rejoins))
    };
    assert_eq!(remedies(TokenState::Rejected), [true, true, false]);
    assert_eq!(remedies(TokenState::Valid), [false, false]);
}

#[test]
fn only_unusable_tokens_with_standard_permissions_have_a_command() {
    let commands = |kind, state| {
        let mut findings = evaluate(|facts, it| {
            (facts.name, facts.datacenter) = ("a b".into(), "dc1".into());
            facts.partition = "finance".into();
            it.tokens = vec![(kind, state)];
        });
        findings.remove(0).remedy.commands().concat()
    };
    let command = commands("agent", TokenState::Rejected);
    assert!(command.contains(" -node-identity='a b:dc1' -partition=finance) && "), "{command}");
    assert!(command.ends_with("| consul acl set-agent-token agent -)"), "{command}");
    assert_eq!(commands("agent", TokenState::Expiring(60)), "");
    assert_eq!(commands("default", TokenState::Rejected), "");
}

#[test]
fn unsafe_settings_depend_on_acls_and_members() {
    let address = || "0.0.0.0:1".to_owned();
    let exposed = |has_acls: bool, denies_by_default, has_other_members| {
        codes(|_, it| {
            it.exposure = Exposure {
                api: vec![address()],
                xds: Vec::from_iter((!has_acls).then(address)),
                unverified_rpc: Some(address()),
                plaintext_gossip: Some(address()),
                accepts_scripts: true,
                has_acls,
                denies_by_default,
                has_other_members,
            };
        })
    };
    assert_eq!(
        exposed(false, false, false),
        [Code::SettingsApiExposed, Code::SettingsXdsExposed, Code::SettingsRemoteScripts]
    );
    assert_eq!(
        exposed(true, false, false),
        [Code::SettingsApiExposed, Code::SettingsRpcUnverified, Code::SettingsRemoteScripts]
    );
    assert_eq!(
        exposed(true, true, true),
        [Code::SettingsRpcUnverified, Code::SettingsGossipUnencrypted]
    );
    let loopback = Exposure { has_acls: true, has_other_members: true, ..Exposure::default() };
    assert_eq!(evaluate(|_, it| it.exposure = loopback), []);
}
