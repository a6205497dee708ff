//! JSON representations of prepared queries and their results.

use model::{
    CheckServiceNode, PreparedQuery, Str,
    prepared_query::{QueryDns, QueryTemplate},
};
use serde::Serialize;
use serde_json::{Value, json};
use state::Executed;

use super::{is_default, query_meta::QueryMeta};
use crate::response::meta::Meta;

/// A prepared query including its token, which the server has already redacted if the caller may
/// not read it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct PreparedQueryView<'q> {
    #[serde(rename = "ID")]
    id: &'q str,
    name: &'q str,
    session: &'q str,
    token: &'q str,
    template: &'q QueryTemplate,
    service: Value,
    #[serde(rename = "DNS")]
    dns: &'q QueryDns,
    #[serde(skip_serializing_if = "is_default")]
    partition: &'q str,
    create_index: u64,
    modify_index: u64,
}

impl<'q> From<&'q PreparedQuery> for PreparedQueryView<'q> {
    fn from(query: &'q PreparedQuery) -> Self {
        Self {
            id: &query.id,
            name: &query.name,
            session: &query.session,
            token: query.token.expose(),
            template: &query.template,
            service: service_json(query),
            dns: &query.dns,
            partition: &query.partition,
            create_index: query.create_index,
            modify_index: query.modify_index,
        }
    }
}

impl<'q> PreparedQueryView<'q> {
    /// Returns the view of a query whose template has been rendered.
    pub fn explained(query: &'q PreparedQuery) -> Self {
        let mut view = Self::from(query);
        if query.template.remove_empty_tags {
            replace_null_with_empty(&mut view.service, "Tags");
        }
        view
    }
}

/// Serializes the query's `Service` field. An empty collection is written as `[]` or `{}` if the
/// client sent it that way, and as `null` otherwise.
fn service_json(query: &PreparedQuery) -> Value {
    let mut service = json!(query.service);
    for name in &query.empty_fields {
        replace_null_with_empty(&mut service, name);
    }
    service
}

fn replace_null_with_empty(service: &mut Value, name: &str) {
    let (path, empty) = match name {
        "Datacenters" | "Targets" => (format!("/Failover/{name}"), json!([])),
        "NodeMeta" | "ServiceMeta" => (format!("/{name}"), json!({})),
        _ => (format!("/{name}"), json!([])),
    };
    if let Some(field) = service.pointer_mut(&path).filter(|field| field.is_null()) {
        *field = empty;
    }
}

/// Response of the explain endpoint: the query that a name resolves to.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ExplainResponse<'q> {
    query: PreparedQueryView<'q>,
    #[serde(flatten)]
    meta: QueryMeta,
}

impl<'q> ExplainResponse<'q> {
    pub(crate) fn new(query: &'q PreparedQuery, meta: &Meta) -> Self {
        Self { query: PreparedQueryView::explained(query), meta: meta.into() }
    }
}

/// Result of executing a prepared query.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ExecuteResponse<'e> {
    service: &'e str,
    #[serde(skip_serializing_if = "is_default")]
    namespace: &'e str,
    #[serde(skip_serializing_if = "is_default")]
    partition: &'e str,
    nodes: &'e [CheckServiceNode],
    #[serde(rename = "DNS")]
    dns: QueryDns,
    /// The local datacenter, or empty if the instances were imported from a peer.
    datacenter: &'e str,
    peer_name: &'e str,
    failovers: usize,
    #[serde(flatten)]
    meta: QueryMeta,
}

impl<'e> ExecuteResponse<'e> {
    pub(crate) fn new(executed: &'e Executed, datacenter: &'e Str, meta: &Meta) -> Self {
        Self {
            service: &executed.service,
            namespace: &executed.namespace,
            partition: &executed.scope.partition,
            nodes: &executed.nodes,
            dns: QueryDns { ttl: executed.ttl.clone() },
            datacenter: if executed.scope.is_local() { &**datacenter } else { "" },
            peer_name: &executed.scope.peer,
            failovers: executed.failovers,
            meta: meta.into(),
        }
    }
}
