//! ACL enforcement in pages, and the notices about missing permissions.

use model::Timestamp;
use ui::{
    Facts, Page, Shell, Visitor,
    facts::{Body, Provider},
};

use super::{
    sample::{SECRET, Sample, TOKEN, shell},
    written::PAGES,
};

/// ACL rules that allow every read and no write.
const READER: &str = r#"
acl = "read" peering = "read" mesh = "read" operator = "read"
service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }
key_prefix "" { policy = "read" } session_prefix "" { policy = "read" }
"#;

#[test]
fn read_only_token_disables_actions_and_names_permissions() {
    let sample = Sample::new();
    for path in PAGES.iter().filter(|path| **path != "fra1/login") {
        let html = sample.facts_within(path, READER).html(&shell());
        let (_, html) = html.split_once("</style>").unwrap();
        for word in ["data-kind=\"main\"", "data-kind=\"danger\"", "data-tone=\"bad\">Delete<"] {
            assert!(!html.contains(word), "{path} has {word}");
        }
    }
    for (path, right) in [
        ("fra1/peers", "peering:write"),
        ("fra1/peers/warehouse-leipzig/export", "mesh:write"),
        ("fra1/services/orders", "intention:write on &#34;orders&#34;"),
        ("fra1/intentions", "intention:write"),
        ("fra1/kv/readme/edit", "key:write on &#34;readme&#34;"),
        ("fra1/acls/tokens", "acl:write"),
    ] {
        let html = sample.facts_within(path, READER).html(&shell());
        assert!(html.contains(&format!("Needs <code>{right}</code>")), "{path}: {html}");
    }
}

#[test]
fn scoped_permission_enables_only_matching_actions() {
    let sample = Sample::new();
    let rules = r#"key_prefix "shop/" { policy = "write" }
        service "orders" { policy = "read" intentions = "write" }
        service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let html = |path| sample.facts_within(path, rules).html(&shell());
    assert!(html("fra1/kv/shop/banner/edit").contains(r#"data-kind="main">Save"#));
    let intentions = html("fra1/intentions");
    assert!(intentions.contains(r#"data-kind="main">Save intention"#), "{intentions}");
    assert!(intentions.contains("needs intention:write on &#34;products&#34;"), "{intentions}");
    assert!(!intentions.contains("needs intention:write on &#34;orders&#34;"), "{intentions}");
}

#[test]
fn notice_reports_filtered_results_and_offers_login() {
    let sample = Sample::new();
    let said = |rules: &str, visitor: Visitor| {
        let html = sample.facts_within("fra1/services", rules).html(&Shell { visitor, ..shell() });
        let (_, notice) = html.split_once("id=\"rights\"").unwrap();
        notice.split_once("</div>").unwrap().0.to_owned()
    };
    let holder = || shell().visitor;
    assert!(said(READER, holder()).contains("hidden"));
    let some = r#"service "orders" { policy = "read" } node_prefix "" { policy = "read" }"#;
    assert!(said(some, holder()).contains("Some results may not be shown"));
    let nothing = said("", Visitor::Anonymous);
    assert!(nothing.contains("needs service:read and node:read"), "{nothing}");
    assert!(nothing.contains("/ui/fra1/login?then=fra1%2Fservices"), "{nothing}");
    assert!(said(READER, Visitor::Former).contains("Your token is no longer valid"));
    let html = sample.facts_within("fra1/services/orders", "").html(&shell());
    assert!(html.contains("that your token can read"), "{html}");
    // Anonymous updates would immediately remove the invalid-token notice.
    let former = Shell { visitor: Visitor::Former, ..shell() };
    let html = sample.facts_within("fra1/services", "").html(&former);
    assert!(html.contains("data-updates=\"\""), "{html}");
}

#[test]
fn pages_never_contain_secrets() {
    let sample = Sample::new();
    for path in PAGES {
        assert!(!sample.html(path).contains(SECRET), "{path}");
    }
    let token = sample.html(&format!("fra1/acls/tokens/{TOKEN}"));
    assert!(token.contains(&format!("data-reads=\"/v1/acl/token/{TOKEN}\"")), "{token}");
}

#[test]
fn curl_commands_send_token_only_with_acls() {
    let html = |visitor| Sample::new().facts("fra1/peers").html(&Shell { visitor, ..shell() });
    let header = "--header &#34;X-Consul-Token: $CONSUL_HTTP_TOKEN&#34;";
    assert!(html(Visitor::Anonymous).contains(header));
    assert!(!html(Visitor::Anybody).contains(header));
}

#[test]
fn disabled_acls_hide_login_and_show_instructions() {
    let shell = Shell { visitor: Visitor::Anybody, ..shell() };
    let html = |path| Sample::new().facts(path).html(&shell);
    assert!(!html("fra1/peers").contains("Log in"));
    assert!(html("fra1/acls/tokens").contains("ACLs are disabled"));
}

#[test]
fn provider_button_includes_auth_method_partition() {
    let page = Page::parse("_team/fra1/login", "").unwrap();
    let mut facts = Sample::new().facts_of(&page);
    let method = Provider { method: "people".into(), name: "Example".into() };
    facts.body = Body::Login(vec![method]);
    let html = facts.html(&Shell { visitor: Visitor::Anonymous, ..shell() });
    let button = html.lines().find(|line| line.contains("data-provider")).unwrap();
    assert!(button.contains("&#34;Partition&#34;:&#34;team&#34;"), "{button}");
}

#[test]
fn error_page_shows_reason_and_has_no_updates() {
    let page = Page::parse("fra1/kv/app/edit", "").unwrap();
    let facts = Facts::refused(page, "Permission denied: <b>", Timestamp(0));
    let html = facts.html(&Shell { visitor: Visitor::Anonymous, ..shell() });
    assert!(html.contains("Permission denied: &#60;b&#62;") && html.contains("data-updates=\"\""));
    assert!(html.contains("/ui/fra1/login?then=fra1%2Fkv%2Fapp%2Fedit"), "{html}");
}
