//! Starts the hosts that earlier releases set up. `tests/data/released/README.md` describes the
//! samples.

use product_tests::hosts::{self, Host, TIMEOUT};
use product_tests::{http, poll, project};
use serde_json::{Value, json};

const FORMAT_4: &str = "tests/data/released/4-beb8d39f";
const FORMAT_5: &str = "tests/data/released/5-bf8ff7c7";
const FORMAT_6: &str = "tests/data/released/6-501a3f08";

const SERVER: &str = "HOME=/srv/one consul";
const CLIENT: &str = "HOME=/srv/two CONSUL_HTTP_ADDR=127.0.0.1:8510 consul";
const SITE: &str = "HOME=/srv/site CONSUL_HTTP_ADDR=127.0.0.1:8530 consul";
const THIRD_PORTS: &str = "ports { http = 8520 grpc = 8522 dns = 8620 }";
const FOURTH_PORTS: &str = "ports { http = 8540 grpc = 8542 dns = 8640 }";

#[test]
fn hosts_of_format_4_start_again_and_admit_a_new_host() {
    hosts::test(|network| {
        let [host] = network.hosts(["sample"]);
        unpack(&host, FORMAT_4);
        start_server_and_client(&host);
        let tokens = host.run(&format!("{SERVER} cluster token create")).join_tokens();
        join_third_host(&host, &tokens[0]);
    });
}

#[test]
fn hosts_of_format_5_start_again_with_their_tunnel_removals_and_join_token() {
    hosts::test(|network| start_with_tunnel_and_removals(&network.host("sample"), FORMAT_5));
}

#[test]
fn hosts_of_format_6_start_again_with_the_removals_of_partitions() {
    hosts::test(|network| {
        let [host] = network.hosts(["sample"]);
        start_with_tunnel_and_removals(&host, FORMAT_6);
        let one = Api::new(&host, "one", 8500);
        assert_confined_removals(|name| one.get(&format!("/v1/cluster/hosts?partition={name}")));
    });
}

#[test]
fn scheduled_backup_of_format_4_restores_an_empty_host() {
    hosts::test(|network| restore_newest_backup(&network.host("new"), FORMAT_4));
}

#[test]
fn scheduled_backup_of_format_5_restores_an_empty_host_with_the_removals() {
    hosts::test(|network| restore_with_removals(&network.host("new"), FORMAT_5));
}

#[test]
fn scheduled_backup_of_format_6_restores_an_empty_host_with_the_removals() {
    hosts::test(|network| {
        let [host] = network.hosts(["new"]);
        restore_with_removals(&host, FORMAT_6);
        assert_confined_removals(|name| {
            host.run(&format!("consul cluster hosts -format json -partition {name}")).json()
        });
    });
}

fn start_with_tunnel_and_removals(host: &Host, sample: &str) {
    let recorded = read_hosts_json(sample);
    unpack(host, sample);
    start_server_and_client(host);
    call_the_site(host);

    let one = Api::new(host, "one", 8500);
    let site = Api::new(host, "site", 8530);
    assert_gossip_key(&one, sample, &recorded["answers"]["gossip keys"]);
    assert_recorded_responses(&one, &site, &recorded["answers"]);
    assert_recorded_authorizations(&one, &site, &recorded["answers"]);
    assert_removed_agent_is_rejected(host);

    join_third_host(host, recorded["join token"].as_str().unwrap());
    let tokens = host.run(&format!("{SERVER} cluster token create")).join_tokens();
    host.write("four/.config/consul/consul.d/ports.hcl", FOURTH_PORTS);
    let join = "HOME=$HOME/four consul cluster join -foreground -node four -bind 127.0.0.5";
    host.start(&format!("{join} {}", tokens[0])).wait_ready();
    host.eventually(&format!("{SERVER} members | grep -c alive"), "4");
}

fn restore_with_removals(host: &Host, sample: &str) {
    restore_newest_backup(host, sample);
    let recorded = read_hosts_json(sample);
    let restored = by_node(&host.run("consul cluster hosts -format json").json());
    for node in ["server", "gone-snap", "left", "gone-tail"] {
        assert_has_fields(&restored[node], &recorded["answers"]["hosts"][node]);
    }
}

/// Each of these hosts was in a partition with its own name.
fn assert_confined_removals(list_hosts_of_partition: impl Fn(&str) -> Value) {
    let recorded = read_hosts_json(FORMAT_6);
    for name in ["team-snap", "team-tail"] {
        let hosts = by_node(&list_hosts_of_partition(name));
        assert_has_fields(&hosts[name], &recorded["answers"]["confined removals"][name]);
    }
}

/// Unpacks a sample. Its configuration names paths under `/srv`, and all of its agents use loopback
/// addresses, so they share one host.
fn unpack(host: &Host, sample: &str) {
    let archive = project::path(format!("{sample}/hosts.tar.gz"));
    host.ok("mount -t tmpfs -o mode=755 sample /srv");
    host.ok(&format!("tar --no-same-owner -xzf '{}' -C /srv", archive.display()));
}

fn read_hosts_json(sample: &str) -> Value {
    let path = project::path(format!("{sample}/hosts.json"));
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

fn start_server_and_client(host: &Host) {
    let init = format!("{SERVER} cluster init -foreground -node one -bind 127.0.0.1");
    host.start(&init).wait_ready();
    assert_eq!(host.ok(&format!("{SERVER} kv get kept")), "yes\n");

    let join = format!("{CLIENT} cluster join -foreground -node two -bind 127.0.0.2");
    host.start(&join).wait_ready();
    host.start(&format!("{CLIENT} connect run api -port 8510")).wait_ready();
    let proxies = format!(
        "curl -sH 'X-Consul-Token: {}' '127.0.0.1:8500/v1/health/connect/api?passing'",
        management_token(host, "one")
    );
    host.eventually(&proxies, r#""Node":"two""#);
}

fn join_third_host(host: &Host, token: &str) {
    host.extra_hcl(THIRD_PORTS);
    host.join(&format!("-foreground -node three -bind 127.0.0.3 {token}"));
    host.eventually(&format!("{SERVER} members | grep -c alive"), "3");
}

fn restore_newest_backup(host: &Host, sample: &str) {
    unpack(host, sample);
    host.ok("cp $(ls /srv/one/.local/share/consul/backups/*.snap | tail -1) backup.snap");
    host.init("-restore backup.snap");
    assert_eq!(host.ok("consul kv get kept"), "yes\n");
}

/// Starts the site, and calls its HTTP API as the service `meter`, through the tunnel.
fn call_the_site(host: &Host) {
    let init = "cluster init -foreground -datacenter site -node site -bind 127.0.0.4";
    host.start(&format!("{SITE} {init}")).wait_ready();
    host.start(&format!("{SITE} connect run meter -port 8530")).wait_ready();
    host.start(&format!("{CLIENT} connect install web-snap -foreground")).wait_ready();
    host.eventually("curl -sSm 5 127.0.0.1:9100/v1/status/leader", "127.0.0.4:8300");
}

fn assert_gossip_key(one: &Api<'_>, sample: &str, recorded: &Value) {
    assert_eq!(recorded.as_array().unwrap().len(), 1);
    // Format 6 was recorded while a partition's removal waited for the next hourly rotation.
    let is_rotation_due = sample == FORMAT_6;
    let result = poll::until(TIMEOUT, || {
        let keyrings = one.get("/v1/operator/keyring");
        let lan = keyrings.as_array().unwrap().iter().find(|pool| pool["WAN"] == false).unwrap();
        let keys = sorted_keys(&lan["Keys"]);
        match (keys.len(), json!(keys) != *recorded) {
            (1, is_replaced) if is_replaced == is_rotation_due => Ok(()),
            (count, is_replaced) => Err(format!("{count} gossip keys, replaced: {is_replaced}")),
        }
    });
    assert_eq!(result, Ok(()));
}

fn assert_recorded_responses(one: &Api<'_>, site: &Api<'_>, recorded: &Value) {
    let hosts = by_node(&one.get("/v1/cluster/hosts"));
    assert_eq!(sorted_keys(&hosts), sorted_keys(&recorded["hosts"]));
    for node in sorted_keys(&hosts) {
        assert_has_fields(&hosts[node], &recorded["hosts"][node]);
    }
    assert_has_fields(&site.get("/v1/operator/peering-terms/hub"), &recorded["terms at site"]);
    let instances = by_node(&one.get("/v1/catalog/service/meter?peer=site"));
    assert_eq!(json!(sorted_keys(&instances)), recorded["nodes of meter"]);
}

/// Asks both clusters whether `web-snap` may call with the certificate of each host.
fn assert_recorded_authorizations(one: &Api<'_>, site: &Api<'_>, recorded: &Value) {
    let roots = one.get("/v1/connect/ca/roots");
    let domain = roots["TrustDomain"].as_str().unwrap();
    for (api, target, key) in [(one, "api", "admitted at one"), (site, "meter", "admitted at site")]
    {
        for (node, expected) in recorded[key].as_object().unwrap() {
            let id = recorded["hosts"][node]["HostID"].as_str().unwrap();
            let body = json!({
                "Target": target,
                "ClientCertURI": format!("spiffe://{domain}/ns/default/dc/dc1/svc/web-snap"),
                "ClientCertSubject": format!("CN=h-{id}"),
            });
            let result = api.request("POST", "/v1/agent/connect/authorize", &body.to_string());
            assert_eq!(result["Authorized"], *expected, "{node} {key}: {result}");
        }
    }
}

fn assert_removed_agent_is_rejected(host: &Host) {
    let agent = host.start("consul agent -config-dir /srv/gone-tail/.config/consul/consul.d");
    agent.wait_for("this host was removed from the cluster");
    assert_eq!(agent.wait().code, Some(78));
    let members = host.ok(&format!("{SERVER} members -status=alive"));
    assert!(!members.contains("gone-tail"), "{members}");
}

/// Compares the recorded fields only, because a later release may add others.
#[track_caller]
fn assert_has_fields(actual: &Value, recorded: &Value) {
    for (field, value) in recorded.as_object().unwrap() {
        assert_eq!(actual.get(field), Some(value), "{field} of {actual}");
    }
}

fn by_node(rows: &Value) -> Value {
    let rows = rows.as_array().unwrap().iter();
    rows.map(|row| (row["Node"].as_str().unwrap(), row.clone())).collect()
}

fn sorted_keys(object: &Value) -> Vec<&String> {
    let mut keys: Vec<_> = object.as_object().unwrap().keys().collect();
    keys.sort();
    keys
}

fn management_token(host: &Host, node: &str) -> String {
    host.ok(&format!("cat /srv/{node}/.config/consul/tokens/management.token")).trim().to_owned()
}

/// The HTTP API of one of a sample's servers, with its management token.
struct Api<'h> {
    host: &'h Host,
    port: u16,
    token: String,
}

impl<'h> Api<'h> {
    fn new(host: &'h Host, node: &str, port: u16) -> Self {
        Self { host, port, token: management_token(host, node) }
    }

    fn get(&self, path: &str) -> Value {
        self.request("GET", path, "")
    }

    /// Repeats a request until its status is 200.
    fn request(&self, method: &str, path: &str, body: &str) -> Value {
        let token = Some(self.token.as_str());
        let port = self.port;
        let attempt = || {
            let reply = http::request_with_token(token, port, method, path, body)?;
            if reply.status == 200 { Ok(reply.json()) } else { Err(reply.body) }
        };
        let result = self.host.inside(|| poll::until(TIMEOUT, attempt));
        result.unwrap_or_else(|error| panic!("{path}: {error}"))
    }
}
