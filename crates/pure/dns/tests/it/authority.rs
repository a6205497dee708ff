//! SOA and NS records, and zone configuration.

use std::{cell::OnceCell, time::Duration};

use dns::RecordType::{A, Any, Axfr, Ixfr, Ns, Soa};
use dns::{Step, Transport};

use crate::fixture::{Fixture, Instance};
use crate::reply::{Edns, Reply, encode_query};

fn fixture_with_servers(names: &[&str]) -> Fixture {
    let mut fixture = Fixture::new();
    for (n, name) in names.iter().enumerate() {
        fixture.register(&Instance::new(name, &format!("10.0.0.{n}"), "consul", "").port(8300));
    }
    fixture.config.node_ttl = Duration::from_secs(6);
    fixture
}

#[test]
fn soa_includes_name_servers_and_glue() {
    let mut fixture = fixture_with_servers(&["Server-1"]);
    fixture.config.soa = config::Soa { refresh: 1, retry: 2, expire: u32::MAX, min_ttl: 4 };
    let soa = "consul. 4 IN SOA ns.consul. hostmaster.consul. 1795381589 1 2";
    for name in ["consul", "CONSUL", "any.name.consul"] {
        let reply = fixture.query(name, Soa);
        assert!(reply.answers()[0].starts_with(soa), "{:?}", reply.answers());
        assert_eq!(reply.status(), "NOERROR");
        let target = reply.authorities()[0].to_ascii_lowercase();
        assert_eq!(target, "consul. 6 in ns server-1.node.dc1.consul.");
        assert_eq!(reply.message.authorities[0].name.to_string().len(), "consul.".len());
    }
    let glue = fixture.query("consul", Soa).additionals();
    assert_eq!(glue, ["server-1.node.dc1.consul. 6 IN A 10.0.0.0"]);
}

#[test]
fn ns_returns_at_most_three_valid_host_names() {
    let mut fixture = fixture_with_servers(&["s1", "s2", "s3", "s4", "bad_name", "has.dot"]);
    let mut seen = std::collections::BTreeSet::new();
    for seed in 0..20 {
        fixture.seed = seed;
        let reply = fixture.query("consul", Ns);
        assert_eq!((reply.answers().len(), reply.additionals().len()), (3, 3));
        seen.extend(reply.values());
    }
    let expected: Vec<String> = (1..=4).map(|n| format!("s{n}.node.dc1.consul.")).collect();
    assert_eq!(
        seen.into_iter().collect::<Vec<_>>(),
        expected,
        "every valid server is eventually selected"
    );
    let none = Fixture::new().query("consul", Ns);
    assert_eq!((none.status().as_str(), none.answers().len()), ("NOERROR", 0));
}

#[test]
fn zone_apex_rejects_transfers_and_has_no_addresses() {
    let fixture = fixture_with_servers(&["s1"]);
    assert_eq!(fixture.query("consul", Axfr).status(), "NOTIMP");
    for kind in [Any, A, Ixfr] {
        let reply = fixture.query("consul", kind);
        assert_eq!((reply.status().as_str(), reply.answers().len()), ("NXDOMAIN", 0), "{kind:?}");
        assert!(reply.authorities()[0].starts_with("consul. 0 IN SOA "), "{kind:?}");
    }
}

#[test]
fn answers_use_the_queried_domain() {
    let mut fixture = fixture_with_servers(&["s1"]);
    fixture.config.domain = "corp.example.com.".into();
    fixture.config.alt_domain = Some("alt.".into());
    fixture.register(&Instance::new("n1", "10.0.0.1", "web", "10.1.0.1"));
    for (queried, domain) in [("alt", "alt"), ("corp.example.com", "corp.example.com")] {
        let srv = fixture.query(&format!("web.service.{queried}"), dns::RecordType::Srv);
        assert_eq!(srv.values(), [format!("1 1 8080 0a010001.addr.dc1.{domain}.")]);
        let absent = fixture.query(&format!("x.service.{queried}"), A);
        assert!(absent.authorities()[0].starts_with(&format!("{domain}. 0 IN SOA ns.{domain}. ")));
        let soa = fixture.query(&queried.to_ascii_uppercase(), Soa).answers();
        assert!(soa[0].starts_with(&format!("{domain}. 0 IN SOA ns.{domain}. ")), "{soa:?}");
        let ns = fixture.query(queried, Ns);
        assert_eq!(ns.answers(), [format!("{domain}. 6 IN NS s1.node.dc1.{domain}.")]);
    }
    let refused = fixture.query("web.service.consul", A);
    assert_eq!((refused.status().as_str(), refused.flags().as_str()), ("REFUSED", "qr rd"));
    // If one zone is nested in the other, the zone with the longer name is used.
    fixture.config.alt_domain = Some("service.corp.example.com.".into());
    assert_eq!(fixture.query("web.service.corp.example.com", A).status(), "NXDOMAIN");
    assert_eq!(fixture.query("web.service.service.corp.example.com", A).values(), ["10.1.0.1"]);
}

#[test]
fn invalid_domain_error_names_the_setting() {
    let mut config = crate::fixture::default_config();
    config.alt_domain = Some("a..b.".into());
    let error = dns::Zone::new(config.into(), "dc1", "default", false).unwrap_err().to_string();
    assert!(error.starts_with("alt_domain \"a..b.\" is not a domain name"), "{error}");
}

#[test]
fn serves_ns_and_soa_when_agent_token_is_unknown() {
    let fixture = Fixture::new();
    let failure = OnceCell::from(dns::ReadFailure::Unavailable);
    for (kind, status) in [(Ns, "NOERROR"), (Soa, "NOERROR"), (A, "SERVFAIL")] {
        let packet = encode_query("consul", kind, Edns::Size(1232));
        let step = fixture.with_responder(|responder| {
            responder.with_read_failure(&failure).respond(&packet, Transport::Udp)
        });
        let Step::Reply(bytes) = step else { panic!("{step:?}") };
        assert_eq!(Reply::decode(&bytes).status(), status, "{kind:?}");
    }
}
