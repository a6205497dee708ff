//! The intention API's format for one source of a `service-intentions` entry.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use model::{
    PeerName, ServiceName, Str, Timestamp,
    acl::hmac,
    config_entry::{Action, IntentionPermission, JwtRequirement},
    intention,
};
use serde::Serialize;
use serde_json::json;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Intention {
    #[serde(rename = "ID", skip_serializing_if = "str::is_empty")]
    id: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    description: Str,
    #[serde(rename = "SourceNS")]
    source_namespace: Str,
    source_name: ServiceName,
    #[serde(rename = "DestinationNS")]
    destination_namespace: Str,
    destination_name: ServiceName,
    #[serde(skip_serializing_if = "super::is_default")]
    source_partition: Str,
    #[serde(skip_serializing_if = "super::is_default")]
    destination_partition: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    source_peer: PeerName,
    #[serde(skip_serializing_if = "str::is_empty")]
    source_sameness_group: Str,
    source_type: Str,
    #[serde(skip_serializing_if = "Option::is_none")]
    action: Option<Action>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    permissions: Vec<IntentionPermission>,
    #[serde(rename = "JWT", skip_serializing_if = "Option::is_none")]
    jwt: Option<JwtRequirement>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    meta: BTreeMap<Str, Str>,
    precedence: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    updated_at: Option<Timestamp>,
    /// A base64 digest of the intention's content. Only legacy intentions, which have an ID, have a
    /// hash.
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
    create_index: u64,
    modify_index: u64,
}

impl Intention {
    pub fn hash_bytes(&self) -> Option<Vec<u8>> {
        STANDARD.decode(self.hash.as_ref()?).ok()
    }
}

impl From<&intention::Intention<'_>> for Intention {
    fn from(intention: &intention::Intention<'_>) -> Self {
        let intention::Intention { entry, source } = *intention;
        let (caller, destination) = (intention.caller().service, intention.destination());
        // A legacy intention has its own metadata. Any other intention uses the metadata of its
        // config entry.
        let meta = if source.legacy_id.is_empty() { &entry.meta } else { &source.legacy_meta };
        let hash = (!source.legacy_id.is_empty()).then(|| {
            let (peer, description) = (&source.peer, &source.description);
            let content = json!([peer, caller, destination, source.action, description, meta]);
            STANDARD.encode(hmac(source.legacy_id.as_bytes(), content.to_string().as_bytes()))
        });
        Self {
            hash,
            id: source.legacy_id.clone(),
            description: source.description.clone(),
            source_namespace: caller.tenancy.namespace,
            source_name: caller.name,
            destination_namespace: destination.tenancy.namespace,
            destination_name: destination.name,
            source_partition: caller.tenancy.partition,
            destination_partition: destination.tenancy.partition,
            source_peer: source.peer.clone(),
            source_sameness_group: source.sameness_group.clone(),
            source_type: source.kind.clone(),
            action: source.action,
            permissions: source.permissions.clone(),
            jwt: entry.jwt.clone(),
            meta: meta.clone(),
            precedence: source.precedence,
            created_at: source.legacy_create_time,
            updated_at: source.legacy_update_time,
            create_index: entry.create_index,
            modify_index: entry.modify_index,
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{ConfigEntry, Indexed};
    use serde_json::json;

    use super::*;

    #[test]
    fn json_matches_golden() {
        let source = json!([{"Name": "frontend-service", "Peer": "cluster-02", "Action": "allow"}]);
        let json =
            json!({"Kind": "service-intentions", "Name": "backend-service", "Sources": source});
        let mut entry = ConfigEntry::decode(&json).unwrap();
        entry.set_tenancy(&model::Tenancy::default());
        entry.normalize().unwrap();
        entry.set_indexes(37, 37);
        let intentions: Vec<Intention> =
            intention::sorted_by_precedence([&entry]).iter().map(Intention::from).collect();
        let expected = r#"[{"SourceNS":"default","SourceName":"frontend-service","DestinationNS":"default","DestinationName":"backend-service","SourcePeer":"cluster-02","SourceType":"consul","Action":"allow","Precedence":9,"CreateIndex":37,"ModifyIndex":37}]"#;
        assert_eq!(serde_json::to_string(&intentions).unwrap(), expected);
    }
}
