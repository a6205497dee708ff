//! `/v1/internal/ui/…`: reads from which the web UI makes its pages. Without `?peer=`, lists hold
//! local and imported rows; with it, those of that peer alone.

use http::StatusCode;
use model::{Scope, Tenancy};
use server::{Question, RowSet};
use state::{Answer, Query};

use super::ui_rows::{self, Rows, finish};
use crate::{
    call::Call,
    error::Failure,
    filter::fields::CHECK_SERVICE_NODE,
    response::reply::Reply,
    shape::{
        ui_node::{NODE_ROW, NodeRow, join},
        ui_overview::CatalogOverview,
        ui_service::{link_gateways, summarise},
    },
};

/// `/v1/internal/ui/services`. `?filter=` is applied to instances, before they are summed up.
pub(super) async fn services(call: Call) -> Result<Reply, Failure> {
    let tenancy = call.scope().listed_tenancy()?;
    let gateways = Query::AllGatewayServices { partition: tenancy.partition.clone() };
    let instances = ui_rows::about(&call, &tenancy, RowSet::Instances);
    let question = Question::All(vec![instances, gateways.into()]);
    let call = &call;
    let (reply, meta) = ui_rows::shared(call, question, "summaries", |rows| async move {
        let mut services = summarise(&call.filtered(rows.instances, CHECK_SERVICE_NODE).await?);
        link_gateways(&mut services, &rows.gateways);
        call.printed(&services)
    })
    .await?;
    finish(call, reply, &meta).await
}

/// `/v1/internal/ui/nodes`: local nodes, then imported ones.
pub(super) async fn nodes(call: Call) -> Result<Reply, Failure> {
    let question = ui_rows::about(&call, &call.scope().listed_tenancy()?, RowSet::Everything);
    let call = &call;
    let (reply, meta) = ui_rows::shared(call, question, "nodes", |rows| async move {
        let Rows { nodes, instances, checks, .. } = rows;
        call.printed(&call.filtered(join(nodes, instances, checks), NODE_ROW).await?)
    })
    .await?;
    finish(call, reply, &meta).await
}

/// `/v1/internal/ui/node/NAME`: 404 without a body for a node that is not there.
pub(super) async fn node(call: Call) -> Result<Reply, Failure> {
    let ((scope, namespace), node) =
        (call.scope().listed_rows()?, call.named("Missing node name")?);
    let question = Question::from_iter([
        Query::Node { scope: scope.clone(), namespace: namespace.clone(), node: node.clone() },
        Query::ChecksOfNode { scope, namespace, node },
    ]);
    let (answers, mut meta) = call.read_rows(question, call.read_request()?).await?;
    let Ok([Answer::Node(found), Answer::Checks(checks)]) = <[Answer; 2]>::try_from(answers) else {
        return Err(Failure::mismatch());
    };
    // The header would tell a hidden node from one that is not there.
    meta.is_cut &= found.is_some();
    let reply = match found {
        Some((node, services)) => call.json(&NodeRow::new(node, services, checks))?,
        None => Reply::bare(StatusCode::NOT_FOUND),
    };
    finish(&call, reply, &meta).await
}

/// `/v1/internal/ui/catalog-overview`: counts local rows, or with `?peer=` those of that peer; it
/// never waits.
pub(super) async fn catalog_overview(call: Call) -> Result<Reply, Failure> {
    let Tenancy { partition, namespace } = call.scope().partition_wide()?;
    let scope = Scope { partition, peer: call.peer().into() };
    let question = Question::Overview { scope, namespace };
    let (answers, meta) = call.read_rows(question, call.read_request()?.at_once()).await?;
    let Rows { nodes, instances, checks, .. } = Rows::of(answers)?;
    let overview = CatalogOverview::new(&nodes, &instances, &checks);
    call.with_peer_meta(call.json(&overview)?, &meta).await
}
