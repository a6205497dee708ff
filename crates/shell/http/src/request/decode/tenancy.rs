//! The bodies of `PUT /v1/partition…` and `PUT /v1/namespace…`. Names are converted to lowercase.

use model::{Namespace, Partition, Str};
use syntax::decoder::Fields;

/// Response-only fields, which are ignored in requests.
const RESPONSE_ONLY_FIELDS: [&str; 3] = ["DeletedAt", "CreateIndex", "ModifyIndex"];

pub(crate) fn read_partition(fields: &mut Fields<'_, '_>) -> Partition {
    fields.ignore(&RESPONSE_ONLY_FIELDS);
    Partition {
        name: read_lowercase(fields, "Name"),
        description: fields.text("Description"),
        disable_gossip: fields.flag("DisableGossip").unwrap_or_default(),
        deleted_at: None,
        create_index: 0,
        modify_index: 0,
    }
}

/// Reads a namespace. An empty partition defaults to that of the request.
pub(crate) fn read_namespace(fields: &mut Fields<'_, '_>) -> Namespace {
    fields.ignore(&RESPONSE_ONLY_FIELDS);
    Namespace {
        name: read_lowercase(fields, "Name"),
        description: fields.text("Description"),
        meta: fields.string_map("Meta"),
        acls: fields.object("ACLs"),
        deleted_at: None,
        partition: fields.text("Partition"),
        create_index: 0,
        modify_index: 0,
    }
}

fn read_lowercase(fields: &mut Fields<'_, '_>, key: &'static str) -> Str {
    fields.text(key).to_lowercase().into()
}
