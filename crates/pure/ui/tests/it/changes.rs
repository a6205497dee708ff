//! The page with the record of changes.

use model::{Tenancy, Timestamp, change::NOT_RECORDING};
use serde_json::json;
use state::{Annotations, Command, Envelope, FORMAT, RequestId};
use ui::{
    Shell,
    data::{Body, Revisions},
};

use super::{
    escaping::{XSS_PAYLOAD, assert_every_string_is_escaped, find_injections},
    sample::{SampleCluster, TOKEN_ACCESSOR_ID, shell},
    text::rows,
};

const PAGE: &str = "fra1/changes";

/// Returns a cluster that has recorded the defaults of `web` and `db`, then the intentions of `db`.
pub(crate) fn recorded() -> SampleCluster {
    let mut sample = SampleCluster::empty();
    sample.apply(Command::RaiseApplyVersion { version: state::APPLY_VERSION });
    for name in ["web", "db"] {
        sample.write_config_entry(&json!({"Kind": "service-defaults", "Name": name}));
    }
    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "web", "Action": "deny"}]}));
    sample
}

fn objects(html: &str) -> Vec<String> {
    rows(html).iter().map(|row| row.split_once(" created ").unwrap().0.to_owned()).collect()
}

#[test]
fn lists_the_newest_first_and_filters_by_kind_and_text() {
    let sample = recorded();
    let listed = |query: &str| objects(&sample.html(&format!("{PAGE}?{query}")));
    let all = ["service-intentions db", "service-defaults db", "service-defaults web"];
    assert_eq!(listed(""), all);
    assert_eq!(listed("status=intentions"), [all[0]]);
    assert_eq!(listed("filter=WEB"), [all[2]]);
    assert_eq!(listed("filter=db&status=config-entry"), [all[1]]);
    assert!(sample.html("fra1/changes?filter=nosuch").contains("No matching changes."));
    assert!(sample.html("fra1/overview").contains(r#"/ui/fra1/changes">Recent changes"#));
}

#[test]
fn cluster_that_does_not_record_does_not_claim_that_nothing_changed() {
    let html = SampleCluster::empty().html(PAGE);
    assert!(html.contains(NOT_RECORDING) && !html.contains("has no changes"), "{html}");
    assert!(!recorded().html(PAGE).contains(NOT_RECORDING));
}

#[test]
fn rows_and_counts_cover_only_readable_objects() {
    let html = |rules: &str| recorded().data_with_rules(PAGE, rules).html(&shell());
    let own = html(r#"service "web" { policy = "read" }"#);
    assert_eq!(objects(&own), ["service-defaults web"]);
    assert!(own.contains("All <b>1</b>") && !own.contains("status=intentions"), "{own}");
    assert!(html("").contains("no changes that you may read"));
}

#[test]
fn names_the_token_and_the_discarded_changes() {
    let mut data = recorded().data(PAGE);
    let Body::Changes(record) = &mut data.body else { panic!("another page") };
    record.changes[0].accessor = TOKEN_ACCESSOR_ID.into();
    record.evicted_until.insert("host".into(), Timestamp::from_millis(1_000));
    let html = data.html(&shell());
    let end = format!("2026-12-18 10:41:07 UTC + deny web Token {TOKEN_ACCESSOR_ID}");
    assert!(rows(&html)[0].ends_with(&end), "{html}");
    assert!(html.contains("discarded: host up to 1970-01-01 00:00:01 UTC."), "{html}");
}

#[test]
fn token_is_named_by_its_description_for_readers_of_its_acls() {
    let mut sample = recorded();
    let mut apply = |accessor: Option<&str>, command| {
        let index = sample.store.index() + 1;
        let command = serde_json::from_value(command).unwrap();
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 7), command };
        let annotations =
            Annotations { accessor: accessor.map(Into::into), ..Annotations::default() };
        sample.store.apply_annotated(index, &envelope, &annotations);
    };
    let accessor = "0a1b2c3d-1a0f-4e9d-8c7b-6a5948372612";
    let token = json!({"accessor_id": accessor, "secret_id": "hunter2", "grants": {},
        "description": format!("Release bot {XSS_PAYLOAD}")});
    apply(None, json!({"Acl": {"TokenPut": {"token": token, "create": true}}}));
    let tenancy = Tenancy::default();
    let mut entry =
        model::ConfigEntry::decode(&json!({"Kind": "service-defaults", "Name": "ads"})).unwrap();
    entry.set_tenancy(&tenancy);
    entry.normalize().unwrap();
    apply(Some(accessor), json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));

    let html = sample.html(&format!("{PAGE}?filter=release"));
    let [row, creation] = &*rows(&html) else { panic!("{html}") };
    assert!(creation.starts_with("acl-token &#34;Release bot "), "{creation}");
    assert!(row.contains("Token &#34;Release bot ") && !row.contains(accessor), "{row}");
    assert!(find_injections(&html).is_empty());
    let rules = r#"service_prefix "" { policy = "read" }"#;
    let html = sample.data_with_rules(PAGE, rules).html(&shell());
    assert!(html.contains("service-defaults ads") && !html.contains("Release bot"), "{html}");
    assert!(
        rows(&sample.data_with_rules(&format!("{PAGE}?filter=release"), rules).html(&shell()))
            .is_empty()
    );
}

#[test]
fn every_string_of_a_change_is_escaped() {
    let mut data = recorded().data(PAGE);
    let Body::Changes(record) = &mut data.body else { panic!("another page") };
    let change = &mut record.changes[0];
    change.action = XSS_PAYLOAD.into();
    for text in [
        &mut change.subkind,
        &mut change.namespace,
        &mut change.name,
        &mut change.node,
        &mut change.accessor,
    ] {
        *text = XSS_PAYLOAD.into();
    }
    record.evicted_until.insert(XSS_PAYLOAD.into(), Timestamp(1));
    let html = data.html(&shell());
    assert!(rows(&html)[0].contains("evil=1 onclick=evil"), "{html}");
    assert_eq!(find_injections(&html), Vec::<String>::new());
}

/// Returns a cluster in which `web` was created, and then got each of these protocols.
fn with_protocols(protocols: &[&str]) -> SampleCluster {
    let mut sample = recorded();
    for protocol in protocols {
        sample.write_config_entry(
            &json!({"Kind": "service-defaults", "Name": "web", "Protocol": protocol}),
        );
    }
    sample
}

/// Returns the pages that the rollback buttons open, newest first.
fn rollback_pages(html: &str) -> Vec<String> {
    let links = html.split("changes?rollback=").skip(1);
    links.map(|rest| format!("{PAGE}?rollback={}", rest.split_once('"').unwrap().0)).collect()
}

fn dialog(html: &str) -> &str {
    html.split_once("<dialog").map_or("", |(_, dialog)| dialog)
}

#[test]
fn rollback_writes_the_replaced_version_at_the_current_index() {
    let sample = with_protocols(&["http", "grpc", "http2"]);
    let html = sample.html(PAGE);
    assert!(rows(&html)[0].contains("grpc") && rows(&html)[0].contains("http2"), "{html}");
    // A creation has a difference, but nothing to go back to.
    let pages = rollback_pages(&html);
    assert_eq!((html.matches(r#"class="diff""#).count(), pages.len()), (6, 3));
    let index = sample.store.index();
    let request = format!(r#"data-send="PUT /v1/config?cas={index}&"#);
    let latest = sample.html(&pages[0]);
    let latest = dialog(&latest);
    assert!(latest.contains(&request) && latest.contains(" data-preview="), "{latest}");
    assert!(latest.contains("grpc") && !latest.contains("also undoes"), "{latest}");
    assert!(latest.contains(&format!("-name web -version {}", index - 1)), "{latest}");
    let first = sample.html(&pages[2]);
    let first = dialog(&first);
    assert!(first.contains(&request) && first.contains("undoes 2 later changes"), "{first}");
    assert!(!first.contains("grpc"), "{first}");
}

#[test]
fn deleted_entry_is_restored_only_if_it_is_still_absent() {
    let mut sample = recorded();
    sample.apply(Command::ConfigDelete {
        tenancy: Tenancy::default(),
        kind: "service-intentions".into(),
        name: "db".into(),
        cas: None,
    });
    let html = sample.html(PAGE);
    assert!(rows(&html)[0].contains("- deny web"), "{html}");
    assert!(dialog(&sample.html(&rollback_pages(&html)[0])).contains("PUT /v1/config?cas=0&"));
}

#[test]
fn change_that_is_already_undone_has_no_rollback() {
    let page = rollback_pages(&with_protocols(&["http", "grpc"]).html(PAGE)).remove(0);
    let sample = with_protocols(&["http", "grpc", "http"]);
    assert!(!rollback_pages(&sample.html(PAGE)).contains(&page));
    let html = sample.html(&page);
    assert!(dialog(&html).contains("already equals") && !html.contains("data-send"), "{html}");
}

#[test]
fn difference_and_rollback_need_the_permission_to_write() {
    let sample = with_protocols(&["grpc"]);
    let page = rollback_pages(&sample.html(PAGE)).remove(0);
    let data = |policy: &str| {
        sample.data_with_rules(&page, &format!(r#"service "web" {{ policy = "{policy}" }}"#))
    };
    let writer = data("write").html(&shell());
    assert!(writer.contains("grpc") && !dialog(&writer).is_empty(), "{writer}");
    let viewer = data("read");
    assert_eq!(viewer.revisions, Revisions::default());
    let html = viewer.html(&shell());
    assert!(rows(&html).len() == 2 && !html.contains("Roll back"), "{html}");
}

#[test]
fn blocked_endpoint_hides_the_differences_that_it_serves() {
    let sample = with_protocols(&["grpc"]);
    let data = sample.data(&rollback_pages(&sample.html(PAGE))[0]);
    for prefix in ["/v1/config/service-defaults/w", "/v1/config-history/service-defaults"] {
        let html = data.html(&Shell { blocked_endpoints: vec![prefix.to_owned()], ..shell() });
        assert!(!html.contains("grpc") && !html.contains("Roll back"), "{prefix}: {html}");
        assert!(html.contains("+ deny web"), "{prefix}: {html}");
    }
}

#[test]
fn only_the_rows_of_the_selected_page_are_compared() {
    let mut sample = recorded();
    for number in 0..50 {
        let name = format!("filler-{number}");
        sample.write_config_entry(&json!({"Kind": "service-defaults", "Name": name}));
    }
    for (query, count) in [("", 50), ("page=2", 3), ("filter=web", 1), ("status=intentions", 1)] {
        let data = sample.data(&format!("{PAGE}?{query}"));
        let shown = data.html(&shell()).matches(r#"class="diff""#).count();
        assert_eq!((data.revisions.rows.len(), shown), (count, count), "{query}");
    }
}

#[test]
fn differences_and_the_rollback_dialog_are_escaped() {
    let mut sample = recorded();
    for owner in [XSS_PAYLOAD, "other"] {
        sample.write_config_entry(
            &json!({"Kind": "service-defaults", "Name": "web", "Meta": {"owner": owner}}),
        );
    }
    let page = rollback_pages(&sample.html(PAGE)).remove(0);
    let html = sample.html(&page);
    assert!(rows(&html)[0].contains("evil=1") && dialog(&html).contains("evil=1"), "{html}");
    assert_eq!(find_injections(&html), Vec::<String>::new());
    assert_every_string_is_escaped(&sample, &[&page]);
}
