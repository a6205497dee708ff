//! Encodes rows as Consul's structures. Secrets are included, so a caller redacts a row first.

use model::{
    AutopilotConfig, CheckServiceNode, HealthCheck, KvEntry, Node, NodeCoordinate, NodeService,
    Peering, PeeringState, PreparedQuery, ServiceNode, Session, Str,
    acl::{AuthMethod, BindingRule, Policy, Role, Token},
    catalog::ConnectProxy,
    connect::{CaRoot, CaRoots},
    peering::TrustBundle,
};
use serde_json::Value as Json;
use state::consul_snapshot::rows::{AUTOPILOT_DURATIONS, CHECK_DURATIONS};

use crate::{go, go_value::GoValue, message_writer::MessageWriter};

/// Duration fields of config entries of all kinds.
pub const ENTRY_DURATIONS: [&str; 9] = [
    "BaseEjectionTime",
    "BaseInterval",
    "CacheDuration",
    "ConnectTimeout",
    "IdleTimeout",
    "Interval",
    "MaxInterval",
    "RequestTimeout",
    "TTL",
];
const ENTRY_TIMES: [&str; 3] = ["LastTransitionTime", "LegacyCreateTime", "LegacyUpdateTime"];

pub fn node(node: &Node) -> GoValue {
    GoValue::of(node)
}

pub fn service(service: &NodeService) -> GoValue {
    let encoded = GoValue::of(service);
    if has_settings(&service.proxy) {
        encoded.with("Proxy", proxy(&service.proxy))
    } else {
        encoded
    }
}

pub fn proxy(proxy: &ConnectProxy) -> GoValue {
    GoValue::of(proxy).with_float_settings()
}

fn has_settings(proxy: &ConnectProxy) -> bool {
    !proxy.config.is_empty()
        || !proxy.envoy_extensions.is_empty()
        || proxy.upstreams.iter().any(|upstream| !upstream.config.is_empty())
}

pub fn check(check: &HealthCheck) -> GoValue {
    let encoded = GoValue::of(check);
    if check.definition.is_empty() {
        return encoded;
    }
    // Convert only the definition's durations: Consul also stores the check's own `Interval` and
    // `Timeout` as text.
    encoded.with("Definition", GoValue::of(&check.definition).with_durations(&CHECK_DURATIONS))
}

pub fn service_node(instance: &ServiceNode) -> GoValue {
    GoValue::of(instance)
}

pub fn check_service_node(instance: &CheckServiceNode) -> GoValue {
    go! {
        "Node": node(&instance.node),
        "Service": service(&instance.service),
        "Checks": GoValue::list(instance.checks.iter().map(|row| check(row))),
    }
}

pub fn kv_entry(entry: &KvEntry) -> GoValue {
    let encoded = GoValue::of(entry);
    // Omit an empty value, so that Consul decodes it as nil and its API returns `null` for it.
    if entry.value.is_empty() { encoded.without("Value") } else { encoded }
}

pub fn session(session: &Session) -> GoValue {
    GoValue::of(session)
}

pub fn prepared_query(query: &PreparedQuery) -> GoValue {
    let mut encoded = GoValue::of(query).without("EmptyFields");
    for name in &query.empty_fields {
        encoded.edit_fields(&[&**name], &|value| {
            if *value == GoValue::Nil {
                *value = if name.ends_with("Meta") {
                    go! {}
                } else {
                    GoValue::List(Vec::new())
                };
            }
        });
    }
    encoded
}

pub fn coordinate(coordinate: &NodeCoordinate) -> GoValue {
    GoValue::of(coordinate)
}

pub fn autopilot(config: &AutopilotConfig) -> GoValue {
    GoValue::of(config).with_durations(&AUTOPILOT_DURATIONS)
}

pub fn token(token: &Token) -> GoValue {
    let fields = go! {
        "AccessorID": &token.accessor_id,
        "SecretID": token.secret_id.expose(),
        "Description": &token.description,
        "Roles": (!token.roles.is_empty()).then(|| GoValue::of(&token.roles)),
        "Local": token.local,
        "AuthMethod": &token.auth_method,
        "ExpirationTime": token.expiration_time,
        "CreateTime": token.create_time,
        "Hash": GoValue::of(&token.hash),
        "CreateIndex": token.create_index,
        "ModifyIndex": token.modify_index,
    };
    fields.merged(rename_variables(GoValue::of(&token.grants)))
}

/// Encodes a policy with a fresh hash. Consul caches parsed rules by that hash, so policies with
/// equal hashes would share their permissions.
pub fn policy(policy: &Policy) -> GoValue {
    GoValue::of(&policy.clone().with_hash())
}

pub fn role(role: &Role) -> GoValue {
    rename_variables(GoValue::of(role))
}

pub fn auth_method(method: &AuthMethod) -> GoValue {
    GoValue::of(method).with("MaxTokenTTL", method.max_token_ttl).with_float_settings()
}

pub fn binding_rule(rule: &BindingRule) -> GoValue {
    rename_variables(GoValue::of(rule))
}

/// Renames the template variable `name` of the HTTP API to the Go field `Name`.
fn rename_variables(mut object: GoValue) -> GoValue {
    object.edit_fields(&["TemplateVariables", "BindVars"], &|variables| {
        if let GoValue::Map(fields) = variables {
            fields
                .iter_mut()
                .filter(|(key, _)| key == "name")
                .for_each(|(key, _)| *key = "Name".into());
        }
    });
    object
}

pub fn ca_root(root: &CaRoot) -> GoValue {
    GoValue::of(root).with("NotBefore", root.not_before).with("NotAfter", root.not_after)
}

pub fn ca_roots(roots: &CaRoots) -> GoValue {
    go! {
        "ActiveRootID": &roots.active_root_id,
        "TrustDomain": &roots.trust_domain,
        "Roots": GoValue::list(roots.roots.iter().map(ca_root)),
    }
}

/// Encodes a config entry from its JSON in the HTTP API.
pub fn config_entry_json(entry: &Json) -> GoValue {
    let encoded = GoValue::of(entry)
        .with_durations(&ENTRY_DURATIONS)
        .with_times(&ENTRY_TIMES)
        .with_float_settings();
    if entry["Kind"] != "proxy-defaults" {
        return encoded;
    }
    // Copy the protocol from `Config` to the top-level `Protocol` field, which Consul reads when it
    // compiles discovery chains.
    let mut settings = entry["Config"].as_object().into_iter().flatten();
    let protocol = settings.find(|(key, _)| key.eq_ignore_ascii_case("protocol"));
    GoValue::packed([encoded.with("Protocol", protocol.and_then(|(_, value)| value.as_str()))])
}

/// Encodes the protobuf message `Peering`.
pub fn peering(peering: &Peering, manual_addresses: &[Str]) -> Vec<u8> {
    let state = match peering.state {
        PeeringState::Pending => 1,
        PeeringState::Establishing => 2,
        PeeringState::Active => 3,
        PeeringState::Failing => 4,
        PeeringState::Deleting => 5,
        PeeringState::Terminated => 6,
    };
    let status = &peering.stream_status;
    let status = MessageWriter::default()
        .texts(1, &status.imported_services)
        .texts(2, &status.exported_services)
        .time(3, status.last_heartbeat)
        .time(4, status.last_receive)
        .time(5, status.last_send);
    let mut remote = MessageWriter::default()
        .text(1, &peering.remote.partition)
        .text(2, &peering.remote.datacenter);
    if let Some(locality) = &peering.remote.locality {
        let locality = MessageWriter::default().text(1, &locality.region).text(2, &locality.zone);
        remote = remote.message(3, &locality.finish());
    }
    MessageWriter::default()
        .text(1, &peering.id)
        .text(2, &peering.name)
        .time(4, peering.deleted_at)
        .string_map(5, &peering.meta)
        .number(6, state)
        .text(7, &peering.peer_id)
        .texts(8, &peering.peer_ca_pems)
        .text(9, &peering.peer_server_name)
        .texts(10, &peering.peer_server_addresses)
        .number(11, peering.create_index)
        .number(12, peering.modify_index)
        .message(13, &status.finish())
        .message(17, &remote.finish())
        .texts(18, manual_addresses)
        .finish()
}

/// Encodes the protobuf message `PeeringTrustBundle`.
pub fn trust_bundle(bundle: &TrustBundle) -> Vec<u8> {
    MessageWriter::default()
        .text(1, &bundle.trust_domain)
        .text(2, &bundle.peer_name)
        .texts(4, &bundle.root_pems)
        .text(5, &bundle.exported_partition)
        .number(6, bundle.create_index)
        .number(7, bundle.modify_index)
        .finish()
}
