//! Tests of the checks of stored configuration: missing objects, dates and failover targets.

use mesh::{failover::StandbyQuery, plan::UpstreamError};
use model::{ConfigEntry, PreparedQuery, Tenancy};
use serde_json::{Value, json};
use state::{
    Reader,
    references::{CertificateRole, CheckConfiguration, CheckReferences, MissingKind, Reference},
};

use crate::{
    cluster::Cluster,
    sidecar::{authorizer, import, imported_db, register_db, with_proxy, with_upstream},
};

const ALL: CheckConfiguration = CheckConfiguration { partition: None };
/// Only the structure up to the dates, which are the first days of 2020 and 2021.
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\n\
    MCkwJwIBBzAAMAAwHhcNMjAwMTAxMDAwMDAwWhcNMjEwMTAxMDAwMDAwWg==\n-----END CERTIFICATE-----";

fn problems(reader: &Reader<'_>, references: Vec<Reference>) -> String {
    let missing = CheckReferences { references }.read(reader);
    missing.into_iter().map(|it| it.problem).collect::<Vec<_>>().join(" | ")
}

fn of_entry(kind: &str, name: &str, mut raw: Value) -> Vec<Reference> {
    raw["Kind"] = json!(kind);
    raw["Name"] = json!(name);
    let mut entry = ConfigEntry::decode(&raw).unwrap();
    entry.set_tenancy(&Tenancy::default());
    entry.normalize().unwrap();
    Reference::of_entry(&entry)
}

/// Returns a cluster with the services `web`, `db` and `billing`, the peer `east`, the sameness
/// group `all` and the API gateway `edge`.
fn populated() -> Cluster {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    cluster.register("node-1", &json!({"ID": "billing", "Service": "billing"}), "passing");
    cluster.register("node-1", &json!({"ID": "web", "Service": "web"}), "passing");
    cluster.add_peer("east", "east.consul");
    for entry in [
        json!({"Kind": "sameness-group", "Name": "all", "Members": [{"Peer": "east"}]}),
        json!({"Kind": "api-gateway", "Name": "edge",
            "Listeners": [{"Name": "main", "Port": 80, "Protocol": "tcp"}]}),
        json!({"Kind": "service-resolver", "Name": "alias", "Redirect": {"Service": "db"}}),
    ] {
        cluster.write_config_entry(&entry);
    }
    cluster
}

#[test]
fn routing_entries_name_what_is_missing() {
    let cluster = populated();
    let resolver = |raw| problems(&cluster.reader(), of_entry("service-resolver", "db", raw));
    for (target, expected) in [
        (json!({"Service": "billing"}), ""),
        (json!({"Service": "alias"}), ""),
        (
            json!({"Service": "biling"}),
            "no service \"biling\" is registered; did you mean billing?",
        ),
        (
            json!({"Service": "db", "Peer": "eats"}),
            "there is no peering \"eats\"; did you mean east?",
        ),
        (json!({"Service": "db", "Peer": "east"}), "no service \"db\" is imported from \"east\""),
        (json!({"Partition": "team"}), "there is no partition \"team\""),
        (json!({"Namespace": "shop"}), "there is no namespace \"shop\""),
        (
            json!({"Service": "web", "ServiceSubset": "v2"}),
            "the service \"web\" has no subset \"v2\"",
        ),
    ] {
        assert_eq!(resolver(json!({"Redirect": target})), expected);
        assert_eq!(resolver(json!({"Failover": {"*": {"Targets": [target]}}})), expected);
        if target["Peer"].is_null() {
            let router =
                of_entry("service-router", "db", json!({"Routes": [{"Destination": target}]}));
            assert_eq!(problems(&cluster.reader(), router), expected);
            let mut split = target;
            split["Weight"] = json!(100);
            let splitter = of_entry("service-splitter", "db", json!({"Splits": [split]}));
            assert_eq!(problems(&cluster.reader(), splitter), expected);
        }
    }
    assert_eq!(
        resolver(json!({"Failover": {"*": {"SamenessGroup": "all"}}})),
        "no other member of the sameness group \"all\" provides the service \"db\""
    );
}

#[test]
fn other_entries_and_queries_name_what_is_missing() {
    let cluster = populated();
    let check = |kind, name, raw| problems(&cluster.reader(), of_entry(kind, name, raw));
    let consumers = json!([{"Peer": "East"}, {"Peer": "Far_"}, {"SamenessGroup": "al"}]);
    let exports =
        json!([{"Name": "*", "Consumers": consumers}, {"Name": "x", "Consumers": consumers}]);
    assert_eq!(
        check("exported-services", "default", json!({"Services": exports})),
        "there is no peering \"East\"; did you mean east? | there is no peering \"Far_\"; peering \
         names may contain only lowercase letters, digits and dashes | there is no sameness group \
         \"al\"; did you mean all? | no service \"x\" is registered"
    );
    let sources = json!([{"Name": "outsider", "Action": "allow"}, {"Name": "weeb", "Action": "deny"},
        {"Name": "web2", "Action": "allow"}, {"Name": "biling", "Action": "allow"},
        {"Name": "web", "Peer": "north", "Action": "allow"}]);
    assert_eq!(
        check("service-intentions", "later", json!({"Sources": sources})),
        "no service \"biling\" is registered; did you mean billing? | there is no peering \"north\""
    );
    let members = json!({"Members": [{"Peer": "north"}, {"Partition": "team"}]});
    assert_eq!(
        check("sameness-group", "g", members),
        "there is no peering \"north\" | there is no partition \"team\""
    );
    let listener = json!({"Name": "main", "Port": 80, "Protocol": "http",
        "TLS": {"Certificates": [{"Name": "site"}]},
        "Default": {"JWT": {"Providers": [{"Name": "sso"}]}}});
    assert_eq!(
        check("api-gateway", "edge", json!({"Listeners": [listener]})),
        "there is no inline-certificate \"site\" | there is no jwt-provider \"sso\""
    );
    let gone = json!([{"Name": "gone"}]);
    let parents = json!([{"Name": "edge", "SectionName": "tls"}, {"Name": "other"}]);
    assert_eq!(
        check("http-route", "r", json!({"Parents": parents})),
        "the api-gateway \"edge\" has no listener \"tls\" | there is no api-gateway \"other\""
    );
    for (kind, raw) in [
        ("http-route", json!({"Rules": [{"Services": gone}]})),
        ("tcp-route", json!({"Services": gone})),
        ("terminating-gateway", json!({"Services": gone})),
        ("ingress-gateway", json!({"Listeners": [{"Port": 80, "Services": gone}]})),
    ] {
        assert_eq!(check(kind, "entry", raw), "no service \"gone\" is registered");
    }
    for (service, expected) in [("gone", "no service \"gone\" is registered"), ("${name.full}", "")]
    {
        let mut query = PreparedQuery { partition: "default".into(), ..PreparedQuery::default() };
        query.service.service = service.into();
        assert_eq!(problems(&cluster.reader(), Reference::of_query(&query)), expected);
    }
}

#[test]
fn stored_references_are_bounded_and_filtered_by_acls() {
    let upstream = |n: u16| json!({"DestinationName": format!("s{n}"), "LocalBindPort": 1000 + n});
    let mut upstreams: Vec<Value> = (0..300).map(upstream).collect();
    upstreams.push(json!({"DestinationName": "geo", "DestinationType": "prepared_query",
        "LocalBindPort": 9}));
    let cluster = with_proxy(json!({"Upstreams": upstreams}));
    let facts = ALL.read(&cluster.reader());
    assert_eq!(facts.totals, [(MissingKind::Entry, 1), (MissingKind::Service, 300)]);
    assert_eq!(facts.missing.len(), 101);
    assert_eq!(&*facts.missing[0].referrers[0], "an upstream of \"web\"");
    let other = CheckConfiguration { partition: Some("other".into()) };
    assert!(other.read(&cluster.reader()).missing.is_empty());

    let target = r#"service "s7" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let referrer = r#"service_prefix "web" { policy = "read" }"#;
    for (rules, count) in [(&[target, referrer][..], 1), (&[target][..], 0)] {
        let acl = authorizer(rules);
        let reader = Reader::with_authorizer(&cluster.store, &acl);
        assert_eq!(ALL.read(&reader).missing.len(), count);
        assert!(reader.filtered_by_acls());
    }
}

#[test]
fn inline_certificate_is_served_once_a_registered_gateway_names_it() {
    let certificate = CERTIFICATE;
    let mut cluster = Cluster::new();
    cluster.write_config_entry(&json!({"Kind": "inline-certificate", "Name": "site",
        "Certificate": certificate, "PrivateKey": certificate.replace("CERTIFICATE", "PRIVATE KEY")}));
    let roles = |cluster: &Cluster| {
        let stored = ALL.read(&cluster.reader()).certificates.into_iter();
        stored.map(|it| (it.role, it.validity.not_after.to_string())).collect::<Vec<_>>()
    };
    assert_eq!(roles(&cluster), [(CertificateRole::Spare, "2021-01-01T00:00:00Z".to_owned())]);
    let listener = |name: &str, port: u16| {
        json!({"Name": name, "Port": port, "Protocol": "http",
        "TLS": {"Certificates": [{"Name": "site"}]}})
    };
    cluster.write_config_entry(&json!({"Kind": "api-gateway", "Name": "edge",
        "Listeners": [listener("a", 1), listener("b", 2)]}));
    assert_eq!(roles(&cluster)[0].0, CertificateRole::Spare);
    let instance = json!({"ID": "edge", "Service": "edge", "Kind": "api-gateway"});
    cluster.register("node-1", &instance, "passing");
    assert_eq!(roles(&cluster), [(CertificateRole::Served, "2021-01-01T00:00:00Z".to_owned())]);
}

#[test]
fn ca_of_a_jwt_provider_is_spare_until_an_entry_names_the_provider() {
    let mut cluster = Cluster::new();
    let tls = json!({"TLSCertificates": {"TrustedCA": {"InlineString": CERTIFICATE}}});
    cluster.write_config_entry(&json!({"Kind": "jwt-provider", "Name": "sso", "Issuer": "sso",
        "JSONWebKeySet": {"Remote": {"URI": "https://sso.example/keys", "JWKSCluster": tls}}}));
    let role = |cluster: &Cluster| ALL.read(&cluster.reader()).certificates[0].role;
    assert_eq!(role(&cluster), CertificateRole::Spare);
    cluster.write_config_entry(&json!({"Kind": "api-gateway", "Name": "edge",
        "Listeners": [{"Name": "main", "Port": 80, "Protocol": "http",
            "Default": {"JWT": {"Providers": [{"Name": "sso"}]}}}]}));
    assert_eq!(role(&cluster), CertificateRole::TrustedCa);
}

#[test]
fn standby_is_listed_with_its_callers_health_and_use() {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    let epoch = cluster.add_peer("east", "east.consul");
    cluster.write_config_entry(&json!({"Kind": "service-resolver", "Name": "db",
        "Failover": {"*": {"Targets": [{"Peer": "east"}]}}}));
    let states = |cluster: &Cluster| {
        let query = StandbyQuery { datacenter: "dc1".into(), partition: None };
        let standbys = query.read(&cluster.reader());
        assert!(standbys.iter().all(|it| it.peer == "east" && it.sources[0].name == "web"));
        standbys.iter().map(|it| (it.error, it.is_serving)).collect::<Vec<_>>()
    };
    assert!(states(&cluster).is_empty());
    assert_eq!(ALL.read(&cluster.reader()).totals, [(MissingKind::Import, 1)]);
    assert_eq!(ALL.read(&cluster.reader()).missing[0].peer.as_ref().unwrap().peer, "east");
    import(&mut cluster, epoch, &[imported_db("tcp", "critical")]);
    assert_eq!(states(&cluster), [(Some(UpstreamError::Unhealthy), false)]);
    import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
    assert_eq!(states(&cluster), [(None, false)]);
    assert!(ALL.read(&cluster.reader()).missing.is_empty());
    register_db(&mut cluster, 2, "critical");
    register_db(&mut cluster, 3, "critical");
    assert_eq!(states(&cluster), [(None, true)]);
}
