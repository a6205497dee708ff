//! Tests for prepared query serialization, templates and validation.

use serde_json::{Value, json};

use super::*;

fn query(fields: &Value) -> PreparedQuery {
    let mut body = json!({"ID": "1", "Name": "geo-", "Service": {"Service": "web"}});
    body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    serde_json::from_value(body).unwrap()
}

fn validation_message(fields: &Value) -> String {
    query(fields).validate().map_or_else(|error| error.to_string(), |()| "none".to_owned())
}

#[test]
fn service_json_matches_consul() {
    let service_query = query(&json!({})).service;
    assert_eq!(
        serde_json::to_string(&service_query).unwrap(),
        r#"{"Service":"web","SamenessGroup":"","Failover":{"NearestN":0,"Datacenters":null,"Targets":null},"OnlyPassing":false,"IgnoreCheckIDs":null,"Near":"","Tags":null,"NodeMeta":null,"ServiceMeta":null,"Connect":false,"Peer":""}"#
    );
}

#[test]
fn token_is_omitted_from_debug_and_json() {
    let query = query(&json!({"Token": "hunter2"}));
    assert!(!format!("{query:?}").contains("hunter2"));
    assert!(serde_json::to_string(&query).is_err());
    assert_eq!(query.redacted().token.expose(), REDACTED);
    let bytes = rmp_serde::to_vec_named(&query).unwrap();
    assert_eq!(rmp_serde::from_slice::<PreparedQuery>(&bytes).unwrap(), query);
}

#[test]
fn renders_template_with_requested_name() {
    let template = query(&json!({
        "Template": {
            "Type": "name_prefix_match", "Regexp": "^geo-(.*?)-([^-]+)$", "RemoveEmptyTags": true,
        },
        "Service": {
            "Service": "${match(1)}", "Tags": ["${match(2)}", "${match(7)}", "!${agent.segment}x"],
            "NodeMeta": {"all": "${name.full}/${name.prefix}/${name.suffix}"},
            "Failover": {"Targets": [{"Peer": "${match(2)}"}]},
        },
    }));
    assert_eq!(template.validate(), Ok(()));
    let service = template.render("geo-web-east").unwrap().service;
    assert_eq!((&*service.service, &*service.failover.targets[0].peer), ("web", "east"));
    assert_eq!(service.tags.iter().map(|tag| &**tag).collect::<Vec<_>>(), ["east", "!x"]);
    assert_eq!(&*service.node_meta["all"], "geo-web-east/geo-/web-east");
    assert_eq!(&*template.render("GEO-x").unwrap().service.node_meta["all"], "GEO-x/geo-/x");
}

#[test]
fn limits_rendered_size_and_name_length() {
    let template = query(&json!({
        "Template": {"Type": "name_prefix_match"},
        "Service": {"Service": "web", "Tags": vec!["${name.full}".repeat(10); 20]},
    }));
    assert_eq!(template.validate(), Ok(()));
    assert!(template.render(&"x".repeat(253)).is_ok(), "the maximum length of a DNS name");
    assert_eq!(template.render(&"x".repeat(1_024)), Err(TemplateError::RenderedTooLarge));
    assert_eq!(template.render(&"x".repeat(1_025)), Err(TemplateError::NameTooLong));
}

#[test]
fn validation_errors_match_consul() {
    let template = |fields: Value| json!({"Template": fields});
    let service = |mut fields: Value| {
        fields["Service"] = fields.get("Service").cloned().unwrap_or_else(|| "web".into());
        json!({"Service": fields})
    };
    let bad_service = service(json!({"Service": "${nope}"}))["Service"].clone();
    for (fields, text) in [
        (json!({"Name": ""}), "Must be bound to a session"),
        (json!({"Name": "", "Session": "x"}), "none"),
        (
            json!({"Token": "<hidden>"}),
            "Bad Token '<hidden>', it looks like a query definition with a redacted token was submitted",
        ),
        (service(json!({"Service": ""})), "Must provide a Service name to query"),
        (service(json!({"Failover": {"NearestN": -1}})), "Bad NearestN '-1', must be >= 0"),
        (
            service(json!({"Failover": {"NearestN": 1, "Targets": [{"Peer": "a"}]}})),
            "Targets cannot be populated with NearestN or Datacenters",
        ),
        (service(json!({"NodeMeta": {"consul-version": "1.22.0"}})), "none"),
        (json!({"DNS": {"TTL": "soon"}}), "Bad DNS TTL 'soon': time: invalid duration \"soon\""),
        (json!({"DNS": {"TTL": "-1s"}}), "DNS TTL '-1000000000', must be >=0"),
        (template(json!({"Type": "x"})), "Bad Template.Type 'x'"),
        (
            template(json!({"Type": "name_prefix_match", "Regexp": "("})),
            "Bad Regexp: unclosed group",
        ),
        (
            json!({"Template": {"Type": "name_prefix_match"}, "Service": bad_service}),
            "Bad format '${nope}' in Service.Service: unknown variable accessed: nope",
        ),
    ] {
        assert_eq!(validation_message(&fields), text, "{fields}");
    }
    let meta = validation_message(&service(json!({"NodeMeta": {"": "x"}})));
    assert!(meta.contains("Key cannot be blank"), "{meta}");
}
