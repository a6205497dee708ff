//! Clients that are not written in Rust: a browser with the web UI, and Consul's published clients.

use product_tests::binary::{self, Build};
use product_tests::peers::Cluster;
use product_tests::scratch::Scratch;
use product_tests::{browser, clients, opentofu};

fn run_in_browser(script: &str) {
    let browser = browser::prepare().unwrap_or_else(|missing| project::skip(&missing));
    browser.run(script, &[], &binary::path(Build::Plain).unwrap()).unwrap();
}

#[test]
fn peering_tutorials_work_in_a_browser() {
    run_in_browser("tutorials.js");
}

#[test]
fn team_peers_from_its_partition_in_a_browser() {
    run_in_browser("team.js");
}

#[test]
fn web_ui_works_in_a_browser() {
    run_in_browser("test.js");
}

#[test]
fn published_clients_work_unchanged() {
    // Unlike `prepare`, this tells a compile error from a missing program.
    clients::dataplane();
    let clients = clients::prepare().unwrap_or_else(|missing| project::skip(&missing));
    clients.run(&binary::path(Build::Plain).unwrap()).unwrap();
}

#[test]
fn peering_that_opentofu_replaces_keeps_its_groups() {
    let tofu = opentofu::prepare().unwrap_or_else(|missing| project::skip(&missing));
    let scratch = Scratch::new("opentofu").unwrap();
    let consul = binary::path(Build::Plain).unwrap();
    let vendor = Cluster::start(&scratch, &consul, "vendor", "acme");
    let acme = Cluster::start(&scratch, &consul, "acme", "vendor");
    vendor.register("updates", 8080);
    let export = ["services", "export", "-name=updates", "-consumer-peers=group:customers"];
    vendor.agent.cli_exits(&export, 0).unwrap();

    let page = std::fs::read_to_string(project::path("docs/reference/peering.md")).unwrap();
    let example = page.split("```").find_map(|block| block.strip_prefix("terraform\n")).unwrap();
    let address = |cluster: &Cluster| format!("127.0.0.1:{}", cluster.agent.spec.http_port);
    let example = example
        .replace("vendor.example.com:8500", &address(&vendor))
        .replace("acme.example.com:8500", &address(&acme));
    tofu.init(&scratch, &example).unwrap();

    let apply = |flags: &[&str]| {
        tofu.run(&scratch, &[&["apply", "-auto-approve"], flags].concat()).unwrap();
        acme.wait_for_imported("updates", "passing");
        // Any difference in `Meta` would make each plan replace the peering.
        tofu.run(&scratch, &["plan", "-detailed-exitcode"]).unwrap();
        [(&vendor, &acme, "customers"), (&acme, &vendor, "vendors")].map(|(own, other, group)| {
            let path = format!("/v1/peering/{}?details", own.peer);
            let roots = other.request_json("GET", "/v1/connect/ca/roots", "");
            let peering = own.wait_for(&path, "the peer's trust domain is known", |peering| {
                peering["TrustDomain"] == roots["TrustDomain"]
            });
            assert_eq!(peering["Group"], group);
            peering["ID"].clone()
        })
    };
    let created = apply(&[]);
    let replaced = apply(&["-replace=consul_peering_token.acme"]);
    assert!(created.iter().all(|id| !replaced.contains(id)), "{created:?} {replaced:?}");
}
