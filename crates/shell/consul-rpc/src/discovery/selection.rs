//! The filters and the sort order that catalog and health requests share.

use std::collections::BTreeMap;

use consul_format::Value;
use http_api::catalog_logic::sort_by_distance;
use model::{Node, NodeName, Scope, Str, Tenancy, tenancy::default_name};
use server::ReadOptions;
use state::{ServiceQuery, query::NodesByDistance};

use super::request::{self, text};
use crate::{call::Call, error::Error};

/// The filters and sort order of a request. A blocking query holds only these while it waits,
/// instead of the whole decoded body.
pub(super) struct Selection<'c> {
    pub(super) scope: Scope,
    pub(super) node_meta: BTreeMap<Str, Str>,
    pub(super) merge_central_config: bool,
    has_filter: bool,
    /// The node to sort by distance from, or `""`.
    near: &'c str,
}

impl<'c> Selection<'c> {
    pub(super) fn of(call: &'c Call) -> Result<Self, Error> {
        Self::read(&call.body())
    }

    pub(super) fn read(body: &Value<'c>) -> Result<Self, Error> {
        let scope = request::scope(body)?;
        let source = body.field("Source");
        // Sort only local rows, because imported nodes have no coordinates. A proxy's request sets
        // `DisableNode`, because it names its node without wanting an order.
        let is_sorted = scope.is_local() && !source.flag("DisableNode");
        Ok(Self {
            scope,
            node_meta: body.string_map("NodeMetaFilters"),
            merge_central_config: body.flag("MergeCentralConfig"),
            has_filter: !text(body, "Filter")?.is_empty(),
            near: if is_sorted { source.text("Node") } else { "" },
        })
    }

    /// Returns `true` if the response depends only on the query's result, so readers can share it.
    pub(super) fn is_plain(&self) -> bool {
        !self.is_filtered() && self.near.is_empty()
    }

    pub(super) fn is_filtered(&self) -> bool {
        self.has_filter || !self.node_meta.is_empty()
    }

    pub(super) fn matches(&self, node: &Node) -> bool {
        self.node_meta.iter().all(|(key, value)| node.meta.get(key) == Some(value))
    }

    /// Sorts rows nearest first, if the request asks for it.
    pub(super) async fn sort<T>(
        &self,
        call: &Call,
        rows: &mut [T],
        node: fn(&T) -> &NodeName,
    ) -> Result<(), Error> {
        if self.near.is_empty() || rows.len() < 2 {
            return Ok(());
        }
        let nodes = rows.iter().map(node).cloned().collect();
        let query = NodesByDistance { tenancy: Tenancy::default(), from: self.near.into(), nodes };
        let groups = call.read_with(&query, ReadOptions::STALE).await?.result.into_value();
        sort_by_distance(rows, groups, node);
        Ok(())
    }
}

/// Reads the service and tags of Consul's `ServiceSpecificRequest`.
pub(super) fn service_query(body: &Value<'_>) -> Result<ServiceQuery, Error> {
    if !text(body, "SamenessGroup")?.is_empty() {
        return Err("Consul's agents cannot query sameness groups; use a Proconsul agent".into());
    }
    let lossy = |tag: &Value<'_>| String::from_utf8_lossy(tag.bytes().unwrap_or_default()).into();
    let tags = match (body.flag("TagFilter"), text(body, "ServiceTag")?) {
        (false, _) => Vec::new(),
        (true, "") => body.field("ServiceTags").items().iter().map(lossy).collect(),
        (true, tag) => vec![tag.into()],
    };
    Ok(ServiceQuery {
        scope: request::scope(body)?,
        namespace: default_name(),
        name: request::required(body, "ServiceName", "service name")?.into(),
        connect: body.flag("Connect"),
        tags,
    })
}
