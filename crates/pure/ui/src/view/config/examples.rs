//! The initial text of a new config entry of each kind.

use serde_json::{Value, json};

/// Returns an entry with the kind's usual fields. Names that only the user knows are empty, so the
/// server rejects an example that was not filled in.
pub(super) fn example(kind: &str, name: &str, partition: &str) -> Value {
    let name = match kind {
        "exported-services" => partition,
        "proxy-defaults" => "global",
        _ => name,
    };
    let mut entry = match kind {
        "mesh" => json!({"Kind": kind}),
        _ => json!({"Kind": kind, "Name": name}),
    };
    if let (Some(entry), Value::Object(fields)) = (entry.as_object_mut(), fields(kind)) {
        entry.extend(fields);
    }
    entry
}

fn fields(kind: &str) -> Value {
    let named = json!([{"Name": ""}]);
    let parents = json!([{"Kind": "api-gateway", "Name": ""}]);
    match kind {
        "api-gateway" => json!({"Listeners": [{"Name": "http", "Port": 8080, "Protocol": "http"}]}),
        "exported-services" => json!({"Services": [{"Name": "", "Consumers": [{"Peer": ""}]}]}),
        "file-system-certificate" | "inline-certificate" => {
            json!({"Certificate": "", "PrivateKey": ""})
        }
        "http-route" => json!({"Parents": parents, "Rules": [{"Services": named}]}),
        "ingress-gateway" => {
            json!({"Listeners": [{"Port": 8080, "Protocol": "tcp", "Services": named}]})
        }
        "jwt-provider" => json!({"Issuer": "", "JSONWebKeySet": {"Remote": {"URI": ""}}}),
        "mesh" => json!({"Peering": {"PeerThroughMeshGateways": false}}),
        "proxy-defaults" => json!({"Config": {"protocol": "tcp"}}),
        "sameness-group" => json!({"IncludeLocal": true, "Members": [{"Peer": ""}]}),
        "service-defaults" => json!({"Protocol": "http"}),
        "service-intentions" => json!({"Sources": [{"Name": "", "Action": "deny"}]}),
        "service-resolver" => json!({"ConnectTimeout": "5s"}),
        "service-router" => json!({"Routes": [
            {"Match": {"HTTP": {"PathPrefix": "/"}}, "Destination": {"Service": ""}},
        ]}),
        "service-splitter" => json!({"Splits": [{"Weight": 100, "Service": ""}]}),
        "tcp-route" => json!({"Parents": parents, "Services": named}),
        "terminating-gateway" => json!({"Services": named}),
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use model::{ConfigEntry, config_entry::KINDS};

    use super::*;

    #[test]
    fn every_kind_has_an_example_with_known_fields() {
        for kind in KINDS {
            assert!(fields(kind).is_object(), "{kind}");
            let entry = ConfigEntry::decode(&example(kind, "web", "default"));
            assert_eq!(entry.map(|entry| entry.kind()), Ok(kind));
        }
    }
}
