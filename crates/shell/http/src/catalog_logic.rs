//! The parts of the catalog, health and UI endpoints that do not depend on HTTP. Servers also use
//! them to answer the same requests from Consul's client agents.

use serde::Serialize;
use syntax::filter::Field;

pub use crate::{
    call::near::sort_by_distance,
    filter::fields::{INTENTION, SERVICE_DEFAULTS, SERVICE_NODE, SESSION},
    request::decode::{
        health_check::read as read_check, prepared_query::read as read_prepared_query,
    },
    routes::{
        catalog::tags_by_name,
        gateways::retain_visible_links,
        query_counters::{INGRESS_COUNTERS, catalog_counters, count_lookup, health_counters},
        ui_topology::{service_topology, topology_query},
    },
    shape::{
        prepared_query::PreparedQueryView,
        ui_node::{NODE_ROW, NodeRow, group_by_node},
        ui_overview::CatalogOverview,
        ui_topology::{Decision, Link, ServiceTopology},
    },
};

/// Returns the rows whose JSON form matches a filter expression, or all rows if it is empty.
///
/// # Errors
/// Fails if the expression is invalid or too costly, even if there are no rows.
pub async fn filter_rows<T: Serialize + Send + 'static>(
    expression: &str,
    fields: &'static [Field],
    rows: Vec<T>,
) -> Result<Vec<T>, String> {
    if expression.is_empty() {
        return Ok(rows);
    }
    let filtered = Box::pin(crate::filter::run::filter_rows(expression, fields, rows)).await;
    filtered.map_err(|error| error.text)
}
