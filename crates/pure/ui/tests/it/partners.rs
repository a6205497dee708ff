//! Tests a peer's terms and tunnels on its page.

use std::sync::Arc;

use model::peering::{LiveStatus, PeeringState, StoredPeering};
use serde_json::{Value, json};
use state::{Command, Reader, query};

use super::{
    escaping::assert_every_string_is_escaped,
    sample::{SampleCluster, shell},
};

const DETAILS: &str = "fra1/peers/ams1";
const TERMS: &str = "fra1/peers/ams1/terms";

/// Returns a cluster whose active peering `ams1` has terms and the summary `tunnel`.
fn sample(is_suspended: bool, tunnel: Value) -> SampleCluster {
    let mut sample = SampleCluster::new();
    let terms = json!({
        "Partition": "default", "Name": "ams1", "Suspended": is_suspended, "Imports": ["stock"],
        "EndsAt": "2030-06-30T00:00:00Z", "MaxRate": 200,
    });
    let terms = serde_json::from_value(terms).unwrap();
    sample.apply(Command::PeeringTermsPut { terms, cas: None });
    let query = query::PeeringGet { partition: "default".into(), name: "ams1".into() };
    let mut row: StoredPeering = Arc::unwrap_or_clone(sample.store.query(&query).unwrap());
    row.peering.state = PeeringState::Active;
    row.peering.stream_status.offered_services = vec!["payroll".into()];
    row.live = Some(LiveStatus {
        terms: Reader::new(&sample.store).peering_terms("default", "ams1"),
        tunnel: serde_json::from_value(tunnel).unwrap(),
        ..LiveStatus::default()
    });
    sample.set_peering(&row);
    sample
}

fn failing_tunnel() -> Value {
    let error = json!({"Cause": "proxy-unauthorized", "Detail": "wrong password"});
    let gateway =
        json!({"Node": "n1", "ID": "edge", "IsUsed": false, "Status": {"LastError": error}});
    json!({"Role": "site", "Problem": "no-tunnel", "Gateways": [gateway]})
}

/// Returns the body that a page's form sends in addition to its fields.
fn entry(html: &str) -> Value {
    let (_, rest) = html.split_once("data-entry=\"").unwrap();
    let (text, _) = rest.split_once('"').unwrap();
    serde_json::from_str(&text.replace("&#34;", "\"").replace("&quot;", "\"")).unwrap()
}

#[test]
fn forms_keep_the_other_terms_and_compare_their_index() {
    for is_suspended in [false, true] {
        let sample = sample(is_suspended, Value::Null);
        let stored = Reader::new(&sample.store).peering_terms("default", "ams1").unwrap();
        let request = format!("PUT /v1/operator/peering-terms/ams1?cas={}", stored.modify_index);
        let [details, form] = [DETAILS, TERMS].map(|path| sample.html(path));
        assert!(details.contains(&request) && form.contains(&request), "{form}");
        let mut switched = json!(stored);
        switched["Suspended"] = (!is_suspended).into();
        assert_eq!(entry(&details), switched);
        assert_eq!(entry(&form), json!({"Suspended": is_suspended}));
        assert!(details.contains("200 per second") && details.contains("payroll"), "{details}");
        assert!(form.contains("value=\"200\"") && form.contains(">stock</textarea>"), "{form}");
    }
}

#[test]
fn peering_without_calls_is_not_shown_as_active() {
    for (sample, word, cause) in [
        (sample(true, Value::Null), "Suspended", "The peering with ams1 is suspended."),
        (sample(false, failing_tunnel()), "No tunnel", "wants other credentials."),
    ] {
        for path in [DETAILS, "fra1/peers"] {
            let html = sample.html(path);
            assert!(html.contains(&format!("{word}<")) && html.contains(cause), "{html}");
        }
    }
    assert!(sample(false, failing_tunnel()).html(DETAILS).contains("wrong password"));
}

#[test]
fn suspended_exports_are_not_shown_as_removed() {
    for is_suspended in [false, true] {
        let html = sample(is_suspended, Value::Null).html("fra1/peers/ams1/exported-services");
        assert_eq!(html.contains("Resuming restores those"), is_suspended, "{html}");
    }
}

#[test]
fn changing_terms_needs_peering_write() {
    let sample = sample(false, Value::Null);
    for path in [DETAILS, TERMS] {
        for (access, is_denied) in [("read", true), ("write", false)] {
            let rules = format!("peering = \"{access}\"");
            let html = sample.data_with_rules(path, &rules).html(&shell());
            assert_eq!(html.contains("Needs <code>peering:write</code>"), is_denied, "{html}");
        }
        assert!(!sample.data_with_rules(path, "").html(&shell()).contains("2030-06-30"));
    }
}

#[test]
fn terms_and_tunnels_are_escaped() {
    assert_every_string_is_escaped(
        &sample(false, failing_tunnel()),
        &[DETAILS, TERMS, "fra1/peers"],
    );
}

#[test]
fn token_form_proposes_seven_days() {
    let html = SampleCluster::new().html("fra1/peers?add=generate");
    assert!(
        html.contains("name=\"ExpiresIn\" value=\"168h\"") && html.contains("-expires-in 168h")
    );
}

/// Returns a cluster in which `ams1` has terms of its own, and is in a group with other terms.
fn member(is_suspended: bool, is_group_suspended: bool) -> SampleCluster {
    let mut sample = sample(is_suspended, Value::Null);
    let terms = json!({
        "Partition": "default", "Name": "group:shops", "Suspended": is_group_suspended,
        "MaxConnections": 77,
    });
    for command in [
        json!({"PeeringTermsPut": {"terms": terms}}),
        json!({"PeerGroupPut": {"partition": "default", "name": "ams1", "group": "shops"}}),
    ] {
        sample.apply(serde_json::from_value(command).unwrap());
    }
    let services = json!([{"Name": "orders", "Consumers": [{"Peer": "group:shops"}]}]);
    let sources = json!([{"Name": "till", "Peer": "group:shops", "Action": "allow"}]);
    for entry in [
        json!({"Kind": "exported-services", "Name": "default", "Services": services}),
        json!({"Kind": "service-intentions", "Name": "orders", "Sources": sources}),
    ] {
        sample.write_config_entry(&entry);
    }
    sample
}

#[test]
fn inherited_values_are_shown_but_never_written_back() {
    let sample = member(false, false);
    let export = "fra1/peers/ams1/export";
    for (path, expected) in [
        (DETAILS, "77 (from group:shops)"),
        (DETAILS, "200 per second (own)"),
        (DETAILS, ">from group:shops<"),
        (TERMS, "DELETE /v1/operator/peering-group/ams1"),
        (export, "exported through group:shops, even if not selected"),
        ("fra1/services/orders", "(allow, from group:shops)"),
        ("fra1/intentions", "<option value=\"group:shops\""),
        ("fra1/peers?add=generate", "name=\"Group\""),
        ("fra1/peers?add=establish", "name=\"Group\""),
    ] {
        assert!(sample.html(path).contains(expected), "{path} lacks {expected}");
    }
    assert_eq!(entry(&sample.html(DETAILS))["MaxConnections"], Value::Null);
    assert!(!sample.html(TERMS).contains("value=\"77\""));
    let html = sample.html(export);
    let mut tags = html.split('<').filter(|tag| tag.starts_with("input"));
    let (tag, _) = tags.find(|it| it.contains("group:shops")).unwrap().split_once('>').unwrap();
    assert!(tag.matches("group:shops").count() == 2 && !tag.contains("checked"), "{tag}");
    assert_every_string_is_escaped(&sample, &[DETAILS, TERMS, export]);
}

#[test]
fn member_of_a_suspended_group_cannot_be_resumed_alone() {
    for is_suspended in [false, true] {
        let html = member(is_suspended, true).html(DETAILS);
        assert!(html.contains("resume -name group:shops") && !html.contains("Resume peering"));
        assert!(html.contains("Resuming restores those"), "{html}");
    }
}
