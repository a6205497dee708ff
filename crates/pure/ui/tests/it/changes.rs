//! The page with the record of changes.

use model::{Timestamp, change::NOT_RECORDING};
use serde_json::json;
use state::Command;
use ui::data::Body;

use super::{
    escaping::{XSS_PAYLOAD, find_injections},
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
    assert!(rows(&html)[0].ends_with(&format!("2026-12-18 10:41:07 UTC {TOKEN_ACCESSOR_ID}")));
    assert!(html.contains("discarded: host up to 1970-01-01 00:00:01 UTC."), "{html}");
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
