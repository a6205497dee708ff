//! Decodes the request body of a prepared query. Response-only fields are ignored.

use model::{
    PreparedQuery, Secret, Str,
    prepared_query::{Failover, FailoverTarget, PreparedQueryService, QueryDns, QueryTemplate},
};
use syntax::{decoder::Fields, lazy_pattern::LazyPattern};

/// Reads a query. An empty partition defaults to that of the request.
pub fn read(fields: &mut Fields<'_, '_>) -> PreparedQuery {
    fields.ignore(&["CreateIndex", "ModifyIndex"]);
    let mut empty_fields = Vec::new();
    PreparedQuery {
        id: fields.text("ID"),
        name: fields.text("Name"),
        session: fields.text("Session"),
        token: Secret::new(fields.text("Token").to_string()),
        template: fields.nested("Template", read_template).unwrap_or_default(),
        service: fields
            .nested("Service", |nested| read_service(nested, &mut empty_fields))
            .unwrap_or_default(),
        dns: QueryDns { ttl: fields.nested("DNS", |dns| dns.text("TTL")).unwrap_or_default() },
        partition: fields.text("Partition"),
        empty_fields,
        create_index: 0,
        modify_index: 0,
    }
}

fn read_template(fields: &mut Fields<'_, '_>) -> QueryTemplate {
    QueryTemplate {
        kind: fields.text("Type"),
        regexp: LazyPattern::new(&fields.text("Regexp")),
        remove_empty_tags: fields.flag("RemoveEmptyTags").unwrap_or_default(),
    }
}

/// Appends to `empty` each field in `names` whose value is `[]` or `{}`.
fn record_empty_fields(fields: &Fields<'_, '_>, names: &[&str], empty: &mut Vec<Str>) {
    let found = names.iter().filter(|name| fields.is_empty_collection(name));
    empty.extend(found.map(|name| Str::from(*name)));
}

fn read_service(fields: &mut Fields<'_, '_>, empty: &mut Vec<Str>) -> PreparedQueryService {
    record_empty_fields(fields, &["IgnoreCheckIDs", "Tags", "NodeMeta", "ServiceMeta"], empty);
    PreparedQueryService {
        service: fields.text("Service").into(),
        sameness_group: fields.text("SamenessGroup"),
        failover: fields
            .nested("Failover", |nested| read_failover(nested, empty))
            .unwrap_or_default(),
        only_passing: fields.flag("OnlyPassing").unwrap_or_default(),
        ignore_check_ids: fields.strings("IgnoreCheckIDs"),
        near: fields.text("Near"),
        tags: fields.strings("Tags"),
        node_meta: fields.string_map("NodeMeta"),
        service_meta: fields.string_map("ServiceMeta"),
        connect: fields.flag("Connect").unwrap_or_default(),
        peer: fields.text("Peer").into(),
        namespace: fields.text("Namespace"),
        partition: fields.text("Partition"),
    }
}

fn read_failover(fields: &mut Fields<'_, '_>, empty: &mut Vec<Str>) -> Failover {
    record_empty_fields(fields, &["Datacenters", "Targets"], empty);
    Failover {
        nearest_n: fields.number("NearestN"),
        datacenters: fields.strings("Datacenters"),
        targets: fields.objects("Targets", |target| FailoverTarget {
            peer: target.text("Peer").into(),
            datacenter: target.text("Datacenter"),
            partition: target.text("Partition"),
            namespace: target.text("Namespace"),
        }),
    }
}
