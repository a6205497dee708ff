//! ACL enforcement in pages, and the notices about missing permissions.

use model::Timestamp;
use ui::{
    Page, PageData, Shell, UserIdentity,
    data::{Body, OidcProvider},
};

use super::{
    rendered::PAGES,
    sample::{SECRET, SampleCluster, TOKEN_ACCESSOR_ID, shell},
};

/// ACL rules that allow every read and no write.
const READ_ONLY_RULES: &str = r#"
acl = "read" peering = "read" mesh = "read" operator = "read"
service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }
key_prefix "" { policy = "read" } session_prefix "" { policy = "read" }
"#;

#[test]
fn read_only_token_disables_actions_and_names_permissions() {
    let sample = SampleCluster::new();
    for path in PAGES.iter().filter(|path| **path != "fra1/login") {
        let html = sample.data_with_rules(path, READ_ONLY_RULES).html(&shell());
        let (_, html) = html.split_once("</style>").unwrap();
        for marker in ["data-kind=\"main\"", "data-kind=\"danger\"", "data-tone=\"bad\">Delete<"] {
            assert!(!html.contains(marker), "{path} has {marker}");
        }
    }
    for (path, permission) in [
        ("fra1/peers", "peering:write"),
        ("fra1/peers/warehouse-leipzig/export", "mesh:write"),
        ("fra1/services/orders", "intention:write on &#34;orders&#34;"),
        ("fra1/intentions", "intention:write"),
        ("fra1/kv/readme/edit", "key:write on &#34;readme&#34;"),
        ("fra1/acls/tokens", "acl:write"),
    ] {
        let html = sample.data_with_rules(path, READ_ONLY_RULES).html(&shell());
        assert!(html.contains(&format!("Needs <code>{permission}</code>")), "{path}: {html}");
    }
}

#[test]
fn scoped_permission_enables_only_matching_actions() {
    let sample = SampleCluster::new();
    let rules = r#"key_prefix "shop/" { policy = "write" }
        service "orders" { policy = "read" intentions = "write" }
        service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let html = |path| sample.data_with_rules(path, rules).html(&shell());
    assert!(html("fra1/kv/shop/banner/edit").contains(r#"data-kind="main">Save"#));
    let intentions = html("fra1/intentions");
    assert!(intentions.contains(r#"data-kind="main">Save intention"#), "{intentions}");
    assert!(intentions.contains("needs intention:write on &#34;products&#34;"), "{intentions}");
    assert!(!intentions.contains("needs intention:write on &#34;orders&#34;"), "{intentions}");
}

#[test]
fn notice_reports_filtered_results_and_offers_login() {
    let sample = SampleCluster::new();
    let notice_for = |rules: &str, visitor: UserIdentity| {
        let html =
            sample.data_with_rules("fra1/services", rules).html(&Shell { visitor, ..shell() });
        let (_, notice) = html.split_once("id=\"rights\"").unwrap();
        notice.split_once("</div>").unwrap().0.to_owned()
    };
    let authenticated = || shell().visitor;
    assert!(notice_for(READ_ONLY_RULES, authenticated()).contains("hidden"));
    let partial_rules =
        r#"service "orders" { policy = "read" } node_prefix "" { policy = "read" }"#;
    assert!(notice_for(partial_rules, authenticated()).contains("Some results may not be shown"));
    let denied = notice_for("", UserIdentity::Anonymous);
    assert!(denied.contains("needs service:read and node:read"), "{denied}");
    let partial = notice_for(partial_rules, UserIdentity::Anonymous);
    assert!(partial.contains("/ui/fra1/login?then=fra1%2Fservices"), "{partial}");
    assert!(
        notice_for(READ_ONLY_RULES, UserIdentity::InvalidToken)
            .contains("Your token is no longer valid")
    );
    let html = sample.data_with_rules("fra1/services/orders", "").html(&shell());
    assert!(html.contains("that your token can read"), "{html}");
    // Live updates are disabled, because an update rendered for an anonymous user would immediately
    // remove the invalid-token notice.
    let invalid_token = Shell { visitor: UserIdentity::InvalidToken, ..shell() };
    let html = sample.data_with_rules("fra1/services", "").html(&invalid_token);
    assert!(html.contains("data-updates=\"\""), "{html}");
}

#[test]
fn login_form_replaces_a_page_that_is_empty_without_a_token() {
    let sample = SampleCluster::new();
    let html = |path, rules, visitor| {
        sample.data_with_rules(path, rules).html(&Shell { visitor, ..shell() })
    };
    for path in ["fra1/services", "fra1/overview", "fra1/services/orders"] {
        let form = html(path, "", UserIdentity::Anonymous);
        assert!(form.contains(&format!(r#"data-login="/ui/{path}""#)), "{form}");
        assert!(form.contains("Log in with Example SSO") && form.contains(r#""Keep" checked"#));
        assert!(!html(path, "", shell().visitor).contains("data-login"));
        assert!(!html(path, READ_ONLY_RULES, UserIdentity::Anonymous).contains("data-login"));
    }
    let partial = html("fra1/overview", r#"peering = "read""#, UserIdentity::Anonymous);
    assert!(!partial.contains("data-login"));
}

#[test]
fn pages_never_contain_secrets() {
    let sample = SampleCluster::new();
    for path in PAGES {
        assert!(!sample.html(path).contains(SECRET), "{path}");
    }
    let token = sample.html(&format!("fra1/acls/tokens/{TOKEN_ACCESSOR_ID}"));
    assert!(token.contains(&format!("data-reads=\"/v1/acl/token/{TOKEN_ACCESSOR_ID}?")), "{token}");
}

#[test]
fn curl_commands_send_token_only_with_acls() {
    let html =
        |visitor| SampleCluster::new().data("fra1/peers").html(&Shell { visitor, ..shell() });
    let header = "--header &#34;X-Consul-Token: $CONSUL_HTTP_TOKEN&#34;";
    assert!(html(UserIdentity::Anonymous).contains(header));
    assert!(!html(UserIdentity::AclsDisabled).contains(header));
}

#[test]
fn disabled_acls_hide_login_and_show_instructions() {
    let shell = Shell { visitor: UserIdentity::AclsDisabled, ..shell() };
    let html = |path| SampleCluster::new().data(path).html(&shell);
    assert!(!html("fra1/peers").contains("Log in"));
    assert!(html("fra1/acls/tokens").contains("ACLs are disabled"));
}

#[test]
fn provider_button_includes_auth_method_partition() {
    let page = Page::parse("_team/fra1/login", "").unwrap();
    let mut data = SampleCluster::new().data_for_page(&page);
    let method = OidcProvider { method: "people".into(), name: "Example".into() };
    data.body = Body::Login(vec![method]);
    let html = data.html(&Shell { visitor: UserIdentity::Anonymous, ..shell() });
    let button = html.lines().find(|line| line.contains("data-provider")).unwrap();
    assert!(button.contains("&#34;Partition&#34;:&#34;team&#34;"), "{button}");
}

#[test]
fn error_page_shows_reason_and_has_no_updates() {
    let page = Page::parse("fra1/kv/app/edit", "").unwrap();
    let data = PageData::error(page, "Permission denied: <b>", Timestamp(0));
    let html = data.html(&Shell { visitor: UserIdentity::Anonymous, ..shell() });
    assert!(html.contains("Permission denied: &#60;b&#62;") && html.contains("data-updates=\"\""));
    assert!(html.contains("/ui/fra1/login?then=fra1%2Fkv%2Fapp%2Fedit"), "{html}");
}
