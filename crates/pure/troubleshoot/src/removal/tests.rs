//! Tests that each gap is reported with its end, and that only confirmed facts are OK.

use model::{
    join::{CertifiedServices, HostId, RemovedServer},
    keyring::RotationState,
};

use super::*;

const NOW: Timestamp = Timestamp(1_000);
const LATER: Timestamp = Timestamp(2_000_000_000);

fn removal() -> Removal {
    Removal {
        host: HostId(1),
        node: "web-1".into(),
        partition: "team".into(),
        node_id: "".into(),
        address: "".into(),
        join_token: "0123456789ab".into(),
        later_join_tokens: Vec::new(),
        other_services: Default::default(),
        kind: RemovalKind::Removed,
        services: CertifiedServices { names: ["web".into()].into(), any: false },
        server: None,
        removed_at: NOW,
        denied_until: LATER,
        is_denied: true,
        unmarked_until: None,
        index: 7,
        log_time: 0,
        is_confined: false,
    }
}

fn confirmed() -> Facts {
    Facts {
        proxies: vec![("n/api".into(), Enforcement::Enforced)],
        peers: vec![("west".into(), PeerDelivery::Stored)],
        keyring: KeyringStatus { state: RotationState::Retired, ..KeyringStatus::default() },
        ..Facts::default()
    }
}

/// Returns the codes of the gaps, after checking that each has an end and a remedy.
fn gaps(findings: &[Finding]) -> Vec<&str> {
    let gaps = findings.iter().filter(|finding| finding.status != Status::Ok);
    gaps.inspect(|it| assert!(it.evidence[0].starts_with("This ends") && it.advice().is_some()))
        .map(|finding| finding.code.as_str())
        .collect()
}

#[test]
fn every_party_that_has_not_confirmed_is_a_gap() {
    let proxy = |state| {
        let mut facts = confirmed();
        facts.proxies.push(("n/db".into(), state));
        facts
    };
    let peer = |state| Facts { peers: vec![("east".into(), state)], ..confirmed() };
    let keyring = |state| {
        let keyring = KeyringStatus { state, ..KeyringStatus::default() };
        Facts { keyring, ..confirmed() }
    };
    let names = || vec![Str::from("n/db")];
    for (facts, code, text, is_settled) in [
        (proxy(Enforcement::Pending), "proxies", "n/db", false),
        (proxy(Enforcement::Unknown), "proxies", "n/db", true),
        (proxy(Enforcement::Draining(LATER)), "draining", "by 1970-01-01T00:00:02", false),
        (proxy(Enforcement::Unsupported), "older-proxies", "by 1970-01-01T00:00:02", true),
        (Facts { native_instances: names(), ..confirmed() }, "native", "n/db", true),
        (peer(PeerDelivery::Pending), "peers", "east", false),
        (peer(PeerDelivery::Disconnected), "peers", "east", true),
        (peer(PeerDelivery::Rejected), "peers", "east", true),
        (peer(PeerDelivery::Unsupported), "older-peers", "east", true),
        (keyring(RotationState::Rotating), "gossip-key", "still has", false),
        (keyring(RotationState::Unmanaged), "gossip-key", "still has", true),
        (Facts { allows_by_default: true, ..confirmed() }, "default-allow", "web-1", true),
        (Facts { has_auto_config: true, ..confirmed() }, "auto-config", "intro token web-1", true),
        (Facts { logins: vec![("ab".into(), LATER)], ..confirmed() }, "login", "-id ab", true),
        (Facts { servers_behind: names(), ..confirmed() }, "servers", "n/db", true),
        (
            Facts { active_join_tokens: vec!["0123456789ab".into()], ..confirmed() },
            "join-token",
            "revoke -partition team 0123456789ab",
            true,
        ),
    ] {
        let RemovalReport { settled, findings } = evaluate(&removal(), &facts);
        assert_eq!(gaps(&findings), [format!("removal.{code}")], "{facts:?}");
        assert_eq!(settled, is_settled, "{facts:?}");
        let gap = findings.iter().find(|finding| finding.status != Status::Ok);
        assert!(format!("{gap:?}").contains(text), "{gap:?}");
    }
    let report = evaluate(&removal(), &confirmed());
    assert!(report.settled && gaps(&report.findings).is_empty(), "{report:?}");
}

#[test]
fn report_names_what_it_cannot_see_without_a_gap() {
    for facts in [confirmed(), Facts { proxies: Vec::new(), peers: Vec::new(), ..confirmed() }] {
        let findings = evaluate(&removal(), &facts).findings;
        assert!(gaps(&findings).is_empty(), "{findings:?}");
        assert!(format!("{findings:?}").contains("Not checked: proxies"), "{findings:?}");
    }
}

#[test]
fn report_says_that_only_a_server_can_fetch_the_new_gossip_key() {
    for server in [None, Some(RemovedServer::default())] {
        let removal = Removal { server, ..removal() };
        let report = format!("{:?}", evaluate(&removal, &confirmed()));
        assert_eq!(report.contains("can fetch the new key"), removal.server.is_some(), "{report}");
    }
}

#[test]
fn nothing_is_claimed_of_proxies_without_a_denial() {
    let pending = Facts { proxies: vec![("n/db".into(), Enforcement::Pending)], ..confirmed() };
    let without_services = Removal { services: CertifiedServices::default(), ..removal() };
    for removal in [Removal { is_denied: false, ..removal() }, without_services] {
        for facts in [&confirmed(), &pending] {
            let report = evaluate(&removal, facts);
            let codes: Vec<_> = report.findings.iter().map(|it| it.code.as_str()).collect();
            assert_eq!(
                (codes, report.settled),
                (vec!["removal.tokens", "removal.gossip-key"], true)
            );
        }
    }
}

#[test]
fn removal_itself_shows_what_no_denial_covers() {
    let recorded = |removal| HostRemoval { record: Some(Box::new(removal)), ..Default::default() };
    let unrecorded = |unrecorded| HostRemoval { found: true, unrecorded, ..Default::default() };
    let services = CertifiedServices { any: true, ..CertifiedServices::default() };
    let server = Some(RemovedServer::default());
    for (result, expected) in [
        (recorded(removal()), ""),
        (recorded(Removal { is_denied: false, ..removal() }), "removal.not-denied"),
        (recorded(Removal { is_denied: false, denied_until: NOW, ..removal() }), ""),
        (
            recorded(Removal { unmarked_until: Some(LATER), ..removal() }),
            "removal.older-certificates",
        ),
        (recorded(Removal { unmarked_until: Some(NOW), ..removal() }), ""),
        (recorded(Removal { kind: RemovalKind::Left, ..removal() }), "removal.open-connections"),
        (recorded(Removal { is_confined: true, ..removal() }), "removal.open-connections"),
        (recorded(Removal { services, ..removal() }), "removal.gateway"),
        (recorded(Removal { server, ..removal() }), "removal.server"),
        (HostRemoval { strays: vec!["n/web".into()], ..recorded(removal()) }, "removal.strays"),
        (unrecorded(Some(Unrecorded::ApplyVersion)), "removal.not-denied"),
        (unrecorded(Some(Unrecorded::TableFull)), "removal.not-denied"),
        (HostRemoval { has_ca_key: true, ..unrecorded(None) }, "removal.not-denied removal.server"),
    ] {
        assert_eq!(gaps(&known_gaps("web-1", &result, NOW)).join(" "), expected, "{result:?}");
    }
    let unknown = known_gaps("web-1", &HostRemoval::default(), NOW);
    assert_eq!(
        (unknown[0].status, unknown[0].code.as_str()),
        (Status::Warning, "removal.unknown-host")
    );
}

#[test]
fn service_with_a_token_made_by_hand_is_a_gap() {
    let removal = Removal { other_services: ["db".into()].into(), ..removal() };
    let findings = recorded_gaps(&removal, NOW);
    assert_eq!(gaps(&findings), ["removal.not-denied"]);
    assert!(findings.iter().any(|finding| finding.summary.contains("ran db with")));
}

#[test]
fn open_connections_remain_a_gap_after_the_certificates_have_expired() {
    let left = Removal { kind: RemovalKind::Left, is_denied: false, ..removal() };
    assert_eq!(gaps(&recorded_gaps(&left, LATER)), ["removal.open-connections"]);

    let older = Facts { proxies: vec![("n/db".into(), Enforcement::Unsupported)], ..confirmed() };
    let report = format!("{:?}", evaluate(&removal(), &older));
    assert!(report.contains("except for earlier connections"), "{report}");
    assert!(report.contains("proxies that are not in the catalog"), "{report}");
}
