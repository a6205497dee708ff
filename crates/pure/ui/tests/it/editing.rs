//! The editors of config entries and L7 permissions, sessions, and KV folders.

use model::ConfigEntry;
use serde_json::{Value, json};
use ui::data::{Body, ConfigData, ConfigDocument};

use super::{
    sample::{SampleCluster, shell},
    text::{row, rows},
};

const PRIVATE_KEY_BODY: &str = "c2VjcmV0IGtleQ==";

fn document(sample: &SampleCluster, path: &str) -> ConfigDocument {
    let Body::Config(config) = sample.data(path).body else { panic!("{path}") };
    let ConfigData::Entry(document) = *config else { panic!("{path}") };
    document
}

/// Returns a cluster in which the session `s1` on the node `n1` locks two keys.
fn cluster_with_locks(behavior: &str) -> SampleCluster {
    let mut sample = SampleCluster::empty();
    sample.register("", "n1", "web", "passing");
    let session = json!({
        "ID": "s1", "Name": "leader", "Node": "n1", "Behavior": behavior,
        "LockDelay": 15_000_000_000_u64,
    });
    let mut apply = |command: Value| sample.apply(serde_json::from_value(command).unwrap());
    apply(json!({"SessionCreate": session}));
    for key in ["app/lock", "vault/lock"] {
        apply(json!({"KvAcquire": {"entry": {"Key": key, "Value": null, "Session": "s1"}}}));
    }
    sample
}

#[test]
fn editor_text_decodes_to_the_stored_entry() {
    let mut sample = SampleCluster::empty();
    for (path, entry) in [
        ("mesh/mesh", json!({"Kind": "mesh", "Meta": {"owner": "ops"}})),
        (
            "service-defaults/web",
            json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"}),
        ),
        (
            "service-intentions/%2A",
            json!({"Kind": "service-intentions", "Name": "*", "Sources": [
                {"Name": "web", "Peer": "east", "Action": "deny"},
            ]}),
        ),
    ] {
        sample.write_config_entry(&entry);
        let text = document(&sample, &format!("fra1/config/{path}")).json;
        assert!(!text.contains("ModifyIndex") && !text.contains("Hash"), "{text}");
        let [shown, written] = [serde_json::from_str(&text).unwrap(), entry].map(|value: Value| {
            let mut entry = ConfigEntry::decode(&value).unwrap();
            entry.normalize().unwrap();
            entry
        });
        assert_eq!(shown, written);
    }
}

#[test]
fn entry_is_written_and_deleted_with_its_index() {
    let sample = SampleCluster::new();
    let path = "fra1/config/service-defaults/products";
    let index = document(&sample, path).row.modify_index;
    let html = sample.html(&format!("{path}?delete=1"));
    assert!(index > 0 && html.contains(&format!("\"PUT /v1/config?cas={index}&")), "{html}");
    assert!(html.contains(&format!("DELETE /v1/config/service-defaults/products?cas={index}")));
    assert!(sample.html("fra1/config/create").contains("\"PUT /v1/config?cas=0&"));
    assert!(!sample.data("fra1/config/create?kind=nonsense").is_found());
}

#[test]
fn private_key_is_not_in_the_page_or_its_data() {
    let mut sample = SampleCluster::empty();
    let pem = |label, body| format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
    sample.write_config_entry(&json!({
        "Kind": "inline-certificate", "Name": "shop",
        "Certificate": pem("CERTIFICATE", "cHVibGlj"),
        "PrivateKey": pem("PRIVATE KEY", PRIVATE_KEY_BODY),
    }));
    for path in ["fra1/config", "fra1/config/inline-certificate/shop"] {
        let data = serde_json::to_string(&sample.data(path)).unwrap();
        assert!(data.contains(r#""name":"shop","modify_index""#), "{data}");
        assert!(!data.contains(PRIVATE_KEY_BODY), "{data}");
    }
    assert!(sample.html("fra1/config/inline-certificate/shop").contains("cHVibGlj"));
}

#[test]
fn config_pages_follow_the_permissions_of_each_kind() {
    let sample = SampleCluster::new();
    let rules = r#"service "products" { policy = "write" intentions = "read" }"#;
    let html = |path| sample.data_with_rules(path, rules).html(&shell());
    let list = html("fra1/config");
    assert_eq!(rows(&list).len(), 2, "{list}");
    assert!(list.contains("service:read, intention:read, mesh:read"), "{list}");
    assert!(html("fra1/config/service-defaults/products").contains(">Save changes<"));
    let intentions = html("fra1/config/service-intentions/products?delete=1");
    assert!(intentions.contains("Needs <code>intention:write on &#34;products&#34;</code>"));
    assert!(!intentions.contains(">Save changes<") && !intentions.contains("<dialog"));
    assert!(html("fra1/config/create?kind=mesh").contains("Needs <code>mesh:write</code>"));
    assert!(!html("fra1/config/exported-services/default").contains("customers-read"));
}

#[test]
fn l7_intention_is_described_and_prefills_the_form() {
    let html = SampleCluster::new().html("fra1/intentions?source=web&destination=products");
    assert!(row(&html, "web").contains("Allow if the path starts with /v1"), "{html}");
    assert!(html.contains(r#"value="l7" data-reviewed="intention" checked"#), "{html}");
    assert!(html.contains("&#34;PathPrefix&#34;:&#34;/v1&#34;"), "{html}");
}

#[test]
fn sameness_group_source_is_not_edited_as_the_local_service() {
    let mut sample = SampleCluster::empty();
    sample.write_config_entry(
        &json!({"Kind": "sameness-group", "Name": "shops", "Members": [{"Peer": "east"}]}),
    );
    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db", "Sources": [
        {"Name": "web", "SamenessGroup": "shops", "Action": "allow"},
    ]}));
    let html = sample.html("fra1/intentions");
    assert!(row(&html, "web").contains("(sameness group shops)"), "{html}");
    assert!(!html.contains("?source=web") && !html.contains("?delete="), "{html}");
    assert!(html.contains("config/service-intentions/db"), "{html}");
}

#[test]
fn ending_a_session_states_what_happens_to_its_keys() {
    let released = cluster_with_locks("release");
    assert!(row(&released.html("fra1/sessions"), "leader").contains("app/lock vault/lock"));
    for page in ["sessions", "nodes/n1", "kv/app/lock/edit"] {
        let html = released.html(&format!("fra1/{page}?end-session=s1"));
        for text in ["This unlocks 2 keys.", "locks for 15s.", "PUT /v1/session/destroy/s1"] {
            assert!(html.contains(text), "{page} lacks {text}: {html}");
        }
    }
    let html = cluster_with_locks("delete").html("fra1/kv/app/lock/edit?end-session=s1");
    assert!(html.contains("This deletes 2 keys.") && html.contains("then=\"/ui/fra1/kv/app/\""));
}

#[test]
fn sessions_hide_unreadable_locks_and_need_session_write() {
    let sample = cluster_with_locks("delete");
    let html = |path, session_policy: &str| {
        let rules = format!(
            r#"key_prefix "app/" {{ policy = "read" }} session "n1" {{ policy = "{session_policy}" }}"#
        );
        sample.data_with_rules(path, &rules).html(&shell())
    };
    let writer = html("fra1/sessions?end-session=s1", "write");
    assert!(writer.contains("This deletes 1 key, and any locked keys that"), "{writer}");
    assert!(!writer.contains("vault/lock"), "{writer}");
    let reader = html("fra1/kv/app/lock/edit?end-session=s1", "read");
    assert!(reader.contains("Needs <code>session:write on &#34;n1&#34;</code>"), "{reader}");
    assert!(!reader.contains("<dialog"), "{reader}");
    let denied = html("fra1/kv/app/lock/edit", "deny");
    assert!(
        denied.contains("needs <code>session:read</code>") && !denied.contains("<strong>leader")
    );
}

#[test]
fn folder_deletion_counts_nested_keys_and_needs_the_whole_prefix() {
    let mut sample = SampleCluster::new();
    sample.put_key("shopping", b"outside the folder");
    let path = "fra1/kv/shop/?delete=1";
    let html = sample.html(path);
    assert!(html.contains(">Delete 4 keys<") && html.contains("DELETE /v1/kv/shop/?recurse"));
    let rules = r#"key_prefix "" { policy = "write" } key "shop/banner" { policy = "read" }"#;
    let html = sample.data_with_rules(path, rules).html(&shell());
    assert!(html.contains("Needs <code>key:write on &#34;shop/&#34;</code>"), "{html}");
    assert!(!html.contains("<dialog"), "{html}");
    assert!(!sample.html("fra1/kv/?delete=1").contains("recurse"), "the root is not deletable");
}

#[test]
fn no_command_deletes_another_folder() {
    let mut sample = SampleCluster::empty();
    for key in ["/a", "b//c", "d/../e"] {
        sample.put_key(key, b"x");
    }
    for (folder, request) in [("/", "/v1/kv/%2F?recurse"), ("b//", "/v1/kv/b/%2F?recurse")] {
        let html = sample.html(&format!("fra1/kv/{folder}?delete=1"));
        assert!(html.contains(&format!("DELETE {request}")), "{html}");
        assert!(!html.contains("consul kv delete"), "{html}");
    }
    assert!(!sample.html("fra1/kv//a/edit?delete=1").contains("consul kv "));
    let html = sample.html("fra1/kv/d%2F../?delete=1");
    assert!(html.contains(">e<") && !html.contains("recurse"), "{html}");
    let command = "consul kv delete -partition default -namespace default -recurse b/";
    assert!(sample.html("fra1/kv/b/?delete=1").contains(command));
}

#[test]
fn search_finds_readable_keys_in_subfolders() {
    let sample = SampleCluster::new();
    let path = "fra1/kv/?filter=ITEMS";
    assert_eq!(rows(&sample.html(path)), ["shop/checkout/limits/items 3 B Delete"]);
    let rules = r#"key_prefix "" { policy = "read" } key_prefix "shop/" { policy = "deny" }"#;
    assert_eq!(rows(&sample.data_with_rules(path, rules).html(&shell())), Vec::<String>::new());
}

#[test]
fn key_page_has_a_breadcrumb_and_the_editor_before_the_listing() {
    let html = SampleCluster::new().html("fra1/kv/shop/banner/edit");
    let position = |text| html.find(text).unwrap_or_else(|| panic!("no {text} in {html}"));
    assert!(position("aria-label=\"Breadcrumb\"") < position("id=\"editor\""));
    assert!(position("id=\"editor\"") < position("id=\"listing\""));
}

#[test]
fn large_value_is_collapsed() {
    let mut sample = SampleCluster::empty();
    sample.put_key("small", &[b'x'; 64_000]);
    sample.put_key("large", &[b'x'; 64_001]);
    assert!(!sample.html("fra1/kv/small/edit").contains("This text is large"));
    assert!(sample.html("fra1/kv/large/edit").contains("This text is large"));
}
