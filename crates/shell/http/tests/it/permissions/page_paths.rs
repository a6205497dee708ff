//! Tests that secrets in UI page paths are redacted from the audit log.

use product_tests::scratch::Scratch;
use serde_json::Value;

use super::cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};

#[tokio::test(flavor = "multi_thread")]
async fn redacts_secret_but_not_accessor_in_page_path() {
    let scratch = Scratch::new("page-paths").unwrap();
    let log = scratch.path("audit.json");
    let hcl = format!("audit {{ enabled = true sink \"s\" {{ path = \"{}\" }} }}", log.display());
    let args = config::parse_args(&["-dev", "-node", "n", "-hcl", &hcl]).unwrap();
    let sinks = agent::load(&args).unwrap().0.audit;
    let fixture = DefaultDenyCluster::with_config(|config| config.audit = sinks).await;
    let secret = fixture.create_token("reader", "operator = \"read\"", Value::Null).await;
    let accessor =
        fixture.token_path(&secret).await.replace("/v1/acl/token/", "/ui/dc1/acls/tokens/");
    let public = [&*accessor, "/ui/dc1/acls/tokens/create", "/ui/dc1/kv/acls/tokens/key/edit"];
    let hidden = [
        format!("/ui/dc1/acls/tokens/{secret}"),
        format!("/ui/_default/~default/dc1/acls/tokens/{secret}/"),
        format!("/ui/dc1/%61cls//tokens/{secret}"),
        format!("/ui/kv/acls/tokens/{secret}"),
        format!("/ui/acls/tokens/{secret}"),
        format!("{accessor}/{secret}"),
        format!("/ui/live?page=dc1/acls/tokens/{secret}"),
        format!("/ui/live?page=dc1%2Facls%2Ftokens%2F{secret}"),
    ];
    for path in hidden.iter().map(String::as_str).chain(public) {
        fixture.call("GET", path, String::new(), Some(MANAGEMENT_TOKEN)).await;
    }
    fixture.agent.shutdown().await;

    let text = std::fs::read_to_string(&log).unwrap();
    assert!(!text.contains(&secret), "{text}");
    for path in public.into_iter().chain(["/ui/dc1/acls/tokens/…"]) {
        assert!(text.contains(&format!("\"{path}\"")), "{path} is not in\n{text}");
    }
}
