//! Reachability and certificates.

use mesh::HostPort;

use super::cluster::{HERE, target};
use crate::call::{
    Target, Vantage,
    dial::{Dials, Outcome, select},
};
use crate::report::{Finding, Status};

fn dials<'d>(target: &'d Target, address: &str, outcomes: &[Outcome]) -> Dials<'d> {
    let address = HostPort { address: address.into(), port: 21000 };
    Dials {
        target,
        is_local_gateway: false,
        vantage: HERE,
        is_caller_elsewhere: false,
        outcomes: outcomes.iter().map(|outcome| (address.clone(), outcome.clone())).collect(),
        skipped: 0,
    }
}

fn findings(dials: &Dials<'_>) -> Vec<Finding> {
    dials.verdicts().iter().map(|verdict| verdict.finding().clone()).collect()
}

#[test]
fn each_failure_has_its_own_code_and_names_the_dialing_node() {
    let api = target("east", "api");
    for (outcome, code) in [
        (Outcome::Unreachable("refused".into()), "reach.failed"),
        (Outcome::TimedOut, "reach.timeout"),
        (Outcome::NoHandshake, "reach.no-handshake"),
        (Outcome::Stalled, "reach.no-handshake"),
        (Outcome::InvalidHandshake("corrupt".into()), "certificate.not-tls"),
        (Outcome::Untrusted("UnknownIssuer".into()), "certificate.untrusted"),
        (Outcome::Alert("UnknownCA".into()), "certificate.rejected"),
        (Outcome::Alert("CertificateExpired".into()), "clock.skew"),
        (Outcome::Closed, "destination.closed"),
    ] {
        let finding = findings(&dials(&api, "10.0.0.2", &[Outcome::Verified, outcome])).remove(0);
        assert_eq!((finding.code.as_str(), finding.status), (code, Status::Broken));
        assert_eq!(finding.remedy.peer, "east");
        let text = format!("{} {}", finding.summary, finding.details().concat());
        assert!(text.contains("node-1") && text.contains("1 of the 2 endpoints"), "{text}");
    }
}

#[test]
fn proxy_that_reacts_to_small_packets_is_not_frozen() {
    let advice =
        findings(&dials(&target("", "api"), "10.0.0.2", &[Outcome::Stalled]))[0].details().concat();
    assert!(advice.contains("MTU") && !advice.contains("frozen"), "{advice}");
}

#[test]
fn blames_an_exported_loopback_address() {
    let api = target("east", "api");
    let code = |outcome, is_from_loopback| {
        let vantage =
            if is_from_loopback { Vantage { address: "127.0.0.1", ..HERE } } else { HERE };
        let dials = Dials { vantage, ..dials(&api, "127.0.0.1", &[outcome]) };
        findings(&dials)
            .into_iter()
            .find(|it| it.status != Status::Ok)
            .map(|it| it.code.to_string())
    };
    let loopback = Some("import.loopback".to_owned());
    assert_eq!(code(Outcome::Untrusted("UnknownIssuer".into()), true), loopback);
    assert_eq!(code(Outcome::Unreachable("refused".into()), false), loopback);
    assert_eq!(code(Outcome::Verified, false), loopback);
    // Two clusters on one machine call each other through loopback addresses.
    assert_eq!(code(Outcome::Verified, true), None);
    assert_eq!(code(Outcome::Unreachable("refused".into()), true).unwrap(), "reach.failed");
}

#[test]
fn vouches_only_for_what_was_dialed() {
    let api = target("", "api");
    let verified = dials(&api, "10.0.0.2", &[Outcome::Verified]);
    assert_eq!(findings(&verified).len(), 2);
    assert_eq!(findings(&dials(&api, "10.0.0.2", &[Outcome::Connected])).len(), 1);
    assert_eq!(Status::of(&findings(&dials(&api, "10.0.0.2", &[]))), Status::Unknown);
    assert_eq!(Status::of(&findings(&Dials { skipped: 1, ..verified })), Status::Unknown);
}

#[test]
fn network_failure_on_another_machine_proves_nothing() {
    let api = target("", "api");
    let status = |address, outcome| {
        let dials = Dials { is_caller_elsewhere: true, ..dials(&api, address, &[outcome]) };
        Status::of(&findings(&dials))
    };
    let untrusted = || Outcome::Untrusted("UnknownIssuer".into());
    assert_eq!(status("10.0.0.2", Outcome::TimedOut), Status::Unknown);
    assert_eq!(status("127.0.0.1", untrusted()), Status::Unknown);
    assert_eq!(status("10.0.0.2", untrusted()), Status::Broken);
}

#[test]
fn local_gateway_is_this_clusters_to_fix() {
    let api = target("east", "api");
    let through =
        |outcome| Dials { is_local_gateway: true, ..dials(&api, "127.0.0.1", &[outcome]) };
    let finding = findings(&through(Outcome::TimedOut)).remove(0);
    assert_eq!((finding.code.as_str(), &*finding.remedy.peer), ("reach.timeout", ""));
    assert!(through(Outcome::NoHandshake).stuck_gateway().is_some());
    assert!(through(Outcome::TimedOut).stuck_gateway().is_none());

    // A trace from another node also tests the gateway, instead of calling it frozen.
    let remote = dials(&api, "10.0.0.2", &[Outcome::NoHandshake]);
    let remote = Dials { is_local_gateway: true, is_caller_elsewhere: true, ..remote };
    assert!(remote.stuck_gateway().is_some());
    let beyond = dials(&api, "10.9.0.1", &[Outcome::TimedOut]).behind_gateway(None);
    assert!(beyond.finding().summary.contains("responds, but does not reach 10.9.0.1"));
}

#[test]
fn link_local_addresses_are_not_selected() {
    let at = |address: &str| HostPort { address: address.into(), port: 21000 };
    let mut addresses = ["169.254.0.7", "10.0.0.2", "fe80::7", "::ffff:169.254.0.7"].map(at).into();
    select(&mut addresses);
    assert_eq!(addresses, [at("10.0.0.2")]);
}
