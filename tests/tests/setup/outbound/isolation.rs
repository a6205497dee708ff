//! A hub with two sites, in which no party reaches more than is exported to it.

use product_tests::hosts::{self, Host};
use serde_json::Value;

use super::services::*;

/// Returns the server name with which the hub's sidecars call the `api` of a site.
fn server_name(hub: &Host, site: &str) -> String {
    let proxies =
        wait_for(hub, &format!("/v1/health/connect/api?peer={site}"), |it| !it[0].is_null());
    proxies[0]["Service"]["Connect"]["PeerMeta"]["SNI"][0].as_str().unwrap().to_owned()
}

/// Returns `true` if a TLS handshake with this name gets as far as a server's certificate.
fn reaches(from: &Host, address: &str, name: &str) -> bool {
    let output = from.run(&format!(
        "timeout 20 openssl s_client -connect {address} -servername {name} </dev/null"
    ));
    assert!(output.text().contains("CONNECTED"), "{}", output.text());
    output.stdout.contains("BEGIN CERTIFICATE")
}

/// Returns what the hub sends to a client that dials the tunnel of `plant` with a certificate.
fn greeting(hub: &Host, name: &str, leaf: &Value) -> String {
    hub.write("leaf.pem", leaf["CertPEM"].as_str().unwrap());
    hub.write("leaf.key", leaf["PrivateKeyPEM"].as_str().unwrap());
    let client = "openssl s_client -quiet -cert leaf.pem -key leaf.key -connect 127.0.0.1:443";
    let output = hub.run(&format!("timeout 5 {client} -servername {name} </dev/null"));
    assert!(output.stderr.contains("depth=0"), "the hub sent no certificate: {}", output.text());
    output.stdout
}

#[test]
#[ignore = "release: repetitions"]
fn sites_of_one_hub_reach_only_what_is_exported_to_them() {
    hosts::test(|network| {
        let outbound = peered(network, &["depot-1"]);
        add_site(&outbound, "depot");
        let [hub, plant, depot] = ["hub-1", "plant-1", "depot-1"].map(|it| outbound.host(it));
        for (site, port) in [(plant, 9001), (depot, 9002)] {
            Service::new("api", port).start(site);
            export(site, "api", "hub", "web");
        }
        Service::new("payroll", 9003).start(plant);
        plant.ok("consul intention create -allow peer:hub/web payroll");
        let web = Service::new("web", 9004).upstream("plant", "api", 9101);
        web.upstream("depot", "api", 9102).upstream("plant", "payroll", 9103).start(hub);
        wait_for_calls(hub, 9101, 9001, 10);
        wait_for_calls(hub, 9102, 9002, 10);
        assert!(hub.get(9103, "/").is_err());

        let exported = server_name(hub, "plant");
        let inner = format!("{}:8446", hub.address);
        assert!(reaches(hub, &inner, &exported));
        assert!(!reaches(hub, &inner, &exported.replacen("api.", "payroll.", 1)));
        assert!(!reaches(&outbound.proxy_host, &format!("{}:443", hub.address), &exported));
        assert!(!reaches(depot, &format!("{}:8443", depot.address), &exported));
        assert!(!reaches(plant, &format!("{}:8443", plant.address), &exported));

        let get = |server: &Host, path: &str| request(server, "GET", path, &Value::Null);
        let id = get(hub, "/v1/peering/plant")["ID"].clone();
        let domain = get(hub, "/v1/connect/ca/roots")["TrustDomain"].clone();
        let tunnel = format!("{}.tunnel.{}", id.as_str().unwrap(), domain.as_str().unwrap());
        for (owner, service) in
            [(plant, "api"), (plant, "mesh-gateway"), (depot, "api"), (hub, "web")]
        {
            let leaf = get(owner, &format!("/v1/agent/connect/ca/leaf/{service}"));
            assert_eq!(greeting(hub, &tunnel, &leaf), "", "{service} of {}", owner.name);
        }

        // The tunnel of one site never stands in for that of another.
        stop_gateway(plant, "KILL");
        wait_for_check(hub, "api", true);
        assert!(hub.get(9101, "/").is_err());
        wait_for_calls(hub, 9102, 9002, 10);
    });
}
