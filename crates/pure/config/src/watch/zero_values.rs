//! Fills in fields that the HTTP API omits when they have zero values. Consul always passes these
//! fields to watch handlers, because it serializes the structs of its Go client.

use serde_json::{Map, Value, json};

/// Fills in the zero-valued fields of a `/v1/health/service/` entry.
pub(super) fn fill_instance_zero_values(instance: &mut Value) {
    if let Some(Value::Object(service)) = instance.get_mut("Service") {
        service.entry("Port").or_insert_with(|| 0.into());
    }
    if let Some(Value::Array(checks)) = instance.get_mut("Checks") {
        checks.iter_mut().for_each(fill_check_zero_values);
    }
}

/// Fills in the zero-valued fields of a health check.
pub(super) fn fill_check_zero_values(check: &mut Value) {
    let Value::Object(check) = check else { return };
    let definition = check.entry("Definition").or_insert_with(|| Map::new().into());
    let Value::Object(definition) = definition else { return };
    let durations = ["Interval", "Timeout", "DeregisterCriticalServiceAfter"];
    let texts = ["HTTP", "Method", "Body", "TLSServerName", "TCP", "UDP", "GRPC", "OSService"];
    for (names, zero) in [
        (&durations[..], json!("0s")),
        (&texts[..], json!("")),
        (&["TLSSkipVerify", "TCPUseTLS", "GRPCUseTLS"][..], json!(false)),
        (&["Header"][..], Value::Null),
    ] {
        for name in names {
            definition.entry(*name).or_insert_with(|| zero.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::watch::{Parameters, WatchQuery};

    #[test]
    fn handlers_get_the_zero_fields_of_the_go_client() {
        let check = json!({"Interval": "", "Definition": {"HTTP": "http://a", "Interval": "5s"}});
        // The check's `Definition`, as printed by `consul watch` in Consul 1.22.
        let printed = json!({"Interval": "", "Definition": {
            "Interval": "5s", "Timeout": "0s", "DeregisterCriticalServiceAfter": "0s",
            "HTTP": "http://a", "Header": null, "Method": "", "Body": "", "TLSServerName": "",
            "TLSSkipVerify": false, "TCP": "", "TCPUseTLS": false, "UDP": "", "GRPC": "",
            "OSService": "", "GRPCUseTLS": false,
        }});
        let params = Parameters { service: "web", ..Default::default() };
        let value = |kind, body| WatchQuery::new(kind, &params).unwrap().to_payload(Some(body));
        assert_eq!(value("checks", json!([check])), json!([printed]));
        assert_eq!(
            value(
                "service",
                json!([{"Service": {}, "Checks": [check]}, {"Service": {"Port": 80}}])
            ),
            json!([{"Service": {"Port": 0}, "Checks": [printed]}, {"Service": {"Port": 80}}])
        );
    }
}
