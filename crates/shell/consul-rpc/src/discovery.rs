//! The methods for the catalog, health, KV, sessions, prepared queries, coordinates and events.

mod catalog;
mod coordinate;
mod health;
mod hints;
mod kv;
mod prepared_query;
mod protobuf;
mod request;
mod rows;
mod selection;
mod session;
mod subscribe;
mod txn;
mod ui;

use crate::{
    call::Call,
    error::Error,
    method::{GrpcMethod, Method, methods},
    reply::{Meta, Reply},
};

pub(crate) const METHODS: &[Method] = methods! { Method:
    Write "Catalog.Register" => catalog::register,
    Write "Catalog.Deregister" => catalog::deregister,
    Read "Catalog.ListDatacenters" => catalog::list_datacenters,
    Read "Catalog.ListNodes" => catalog::list_nodes,
    Read "Catalog.ListServices" => catalog::list_services,
    Read "Catalog.ServiceList" => catalog::service_list,
    Read "Catalog.ServiceNodes" => catalog::service_nodes,
    Read "Catalog.NodeServices" => catalog::node_services,
    Read "Catalog.NodeServiceList" => catalog::node_service_list,
    Read "Health.ServiceNodes" => health::service_nodes,
    Read "Health.NodeChecks" => health::node_checks,
    Read "Health.ServiceChecks" => health::service_checks,
    Read "Health.ChecksInState" => health::checks_in_state,
    Write "KVS.Apply" => kv::apply,
    Read "KVS.Get" => kv::get,
    Read "KVS.List" => kv::list,
    Read "KVS.ListKeys" => kv::list_keys,
    Write "Txn.Apply" => txn::apply,
    Read "Txn.Read" => txn::read,
    Write "Session.Apply" => session::apply,
    Write "Session.Renew" => session::renew,
    Read "Session.Get" => session::get,
    Read "Session.List" => session::list,
    Read "Session.NodeSessions" => session::node_sessions,
    Write "PreparedQuery.Apply" => prepared_query::apply,
    Read "PreparedQuery.Get" => prepared_query::get,
    Read "PreparedQuery.List" => prepared_query::list,
    Read "PreparedQuery.Explain" => prepared_query::explain,
    Read "PreparedQuery.Execute" => prepared_query::execute,
    Write "Coordinate.Update" => coordinate::update,
    Read "Coordinate.ListDatacenters" => coordinate::list_datacenters,
    Read "Coordinate.ListNodes" => coordinate::list_nodes,
    Read "Coordinate.Node" => coordinate::node,
    Write "Internal.EventFire" => fire_event,
    Read "Internal.NodeInfo" => ui::node_info,
    Read "Internal.NodeDump" => ui::node_dump,
    Read "Internal.ServiceDump" => ui::service_dump,
    Read "Internal.GatewayServiceDump" => ui::gateway_service_dump,
    Read "Internal.ServiceTopology" => ui::topology,
    Read "Internal.CatalogOverview" => ui::catalog_overview,
};

pub(crate) const GRPC_METHODS: &[GrpcMethod] = methods! { GrpcMethod:
    Read "/subscribe.StateChangeSubscription/Subscribe" => subscribe::subscribe,
};

async fn fire_event(call: &Call) -> Result<Reply, Error> {
    let payload = call.body().field("Payload").bytes().unwrap_or_default();
    call.agent.fire_encoded_event(&call.caller, payload)?;
    Ok(Reply::value(Meta::at(1).fields()))
}

#[cfg(test)]
pub(crate) mod test_server;
#[cfg(test)]
mod tests;
