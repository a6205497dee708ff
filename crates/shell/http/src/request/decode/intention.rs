//! The body of a write to `/v1/connect/intentions…`.

use std::collections::BTreeMap;

use model::{
    ConfigEntry, PeerName, ServiceName, Str,
    config_entry::Source,
    intention::{Caller, Service},
};
use serde_json::{Map, Value};
use syntax::decoder::Fields;

use crate::{error::HttpError, request::tenancy::NameSource};

/// An intention as submitted by a client.
#[derive(Debug)]
pub struct Body {
    pub(crate) source: ServiceName,
    /// The source's peer; empty for the local cluster.
    pub(crate) peer: PeerName,
    pub(crate) destination: ServiceName,
    pub meta: BTreeMap<Str, Str>,
    /// `true` if the body has a JWT requirement. JWT requirements can only be changed through a
    /// config entry.
    pub(crate) has_jwt: bool,
    /// The intention's other fields, keyed by the names that they have in a `service-intentions`
    /// config entry.
    entry_fields: Map<String, Value>,
    source_tenancy: (Str, Str),
    destination_tenancy: (Str, Str),
}

pub fn read(fields: &mut Fields<'_, '_>) -> Body {
    // Ignore response-only fields, so that a client can send back an intention that it has read.
    fields.ignore(&["ID", "Precedence", "CreatedAt", "UpdatedAt", "Hash"]);
    fields.ignore(&["CreateIndex", "ModifyIndex", "DefaultAddr", "DefaultPort"]);
    let has_jwt = fields
        .take("JWT")
        .is_some_and(|(_, jwt)| jwt.as_object().is_none_or(|jwt| !jwt.is_empty()));
    let mut entry_fields = Map::new();
    for (name, entry_key) in [
        ("Action", "Action"),
        ("Description", "Description"),
        ("SourceType", "Type"),
        ("SourceSamenessGroup", "SamenessGroup"),
    ] {
        let text = fields.text(name);
        if !text.is_empty() {
            entry_fields.insert(entry_key.to_owned(), Value::from(&*text));
        }
    }
    if let Some((_, permissions)) = fields.take("Permissions").filter(|(_, value)| !value.is_null())
    {
        entry_fields.insert("Permissions".to_owned(), permissions.clone());
    }
    Body {
        source: fields.text("SourceName").into(),
        peer: fields.text("SourcePeer").into(),
        destination: fields.text("DestinationName").into(),
        meta: fields.string_map("Meta"),
        has_jwt,
        entry_fields,
        source_tenancy: (fields.text("SourcePartition"), fields.text("SourceNS")),
        destination_tenancy: (fields.text("DestinationPartition"), fields.text("DestinationNS")),
    }
}

impl Body {
    /// Returns the source's partition and namespace, each with the body field it came from.
    pub(crate) fn source_tenancy_fields(&self) -> [(NameSource, &str); 2] {
        let (partition, namespace) = &self.source_tenancy;
        [
            (NameSource::Body("SourcePartition"), partition),
            (NameSource::Body("SourceNS"), namespace),
        ]
    }

    /// Returns the destination's partition and namespace, each with the body field it came from.
    pub(crate) fn destination_tenancy_fields(&self) -> [(NameSource, &str); 2] {
        let (partition, namespace) = &self.destination_tenancy;
        [
            (NameSource::Body("DestinationPartition"), partition),
            (NameSource::Body("DestinationNS"), namespace),
        ]
    }

    /// Rejects a body whose peer or tenancy contradicts the URL.
    pub(crate) fn require_matches_url(
        &self,
        caller: &Caller,
        destination: &Service,
    ) -> Result<(), HttpError> {
        let (source, destination) = (&caller.service.tenancy, &destination.tenancy);
        let (source_partition, source_namespace) = &self.source_tenancy;
        let (destination_partition, destination_namespace) = &self.destination_tenancy;
        let mismatch = |key: &str, in_body: &str, in_url: &str| {
            HttpError::bad_request(format!(
                "{key} is {in_body:?} in the request body but {in_url:?} in the URL"
            ))
        };
        if !self.peer.is_local() && !self.peer.matches(&caller.peer) {
            return Err(mismatch("SourcePeer", &self.peer, &caller.peer));
        }
        for (key, in_body, in_url) in [
            ("SourcePartition", source_partition, &source.partition),
            ("SourceNS", source_namespace, &source.namespace),
            ("DestinationPartition", destination_partition, &destination.partition),
            ("DestinationNS", destination_namespace, &destination.namespace),
        ] {
            if !in_body.is_empty() && !in_body.eq_ignore_ascii_case(in_url) {
                return Err(mismatch(key, in_body, in_url));
            }
        }
        Ok(())
    }

    /// Builds the config entry source for a legacy intention, with its UUID and metadata.
    pub fn to_legacy_source(&self, caller: &Caller, id: &str) -> Result<Source, HttpError> {
        let source = self.to_source(caller)?;
        Ok(Source { legacy_id: id.into(), legacy_meta: self.meta.clone(), ..source })
    }

    pub fn to_source(&self, caller: &Caller) -> Result<Source, HttpError> {
        let entry = ConfigEntry::decode(&self.to_config_entry(caller)).map_err(|error| {
            HttpError::bad_request(format!("Failed to decode request body: {error}"))
        })?;
        let source = match entry {
            ConfigEntry::ServiceIntentions(entry) => entry.sources.into_iter().next(),
            _ => None,
        };
        source.ok_or_else(|| HttpError::internal("the intention was decoded without a source"))
    }

    /// Builds a `service-intentions` config entry with this intention as its only source.
    fn to_config_entry(&self, caller: &Caller) -> Value {
        let Caller { peer, service: Service { name, tenancy } } = caller;
        let mut source = self.entry_fields.clone();
        let mut set = |key: &str, value: &str| source.insert(key.to_owned(), Value::from(value));
        set("Name", name);
        set("Peer", peer);
        set("Namespace", &tenancy.namespace);
        if peer.is_local() {
            set("Partition", &tenancy.partition);
        }
        serde_json::json!({
            "Kind": "service-intentions", "Name": &*self.destination, "Sources": [source],
        })
    }
}
