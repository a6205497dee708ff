//! The `Operator` methods: Raft membership, Autopilot, usage counts and feature gates.

use consul_format::{GoValue, Message, MessageWriter, decode, encode, go};
use http_api::operator_logic::{Counts, Health, State, read_raft_configuration};
use model::{Scope, tenancy::ALL_NAMESPACES};
use serde_json::json;
use server::{Consistency, RemoveServer, TransferLeadership};
use state::{Command, query};
use tonic::Status;

use crate::{
    call::Call,
    error::Error,
    method::{GrpcMethod, Method, methods},
    reply::{GrpcReply, Meta, Reply},
};

pub(crate) const METHODS: &[Method] = methods! { Method:
    Exempt "Operator.AutopilotGetConfiguration" => autopilot_configuration,
    Exempt "Operator.AutopilotSetConfiguration" => set_autopilot_configuration,
    Exempt "Operator.AutopilotState" => autopilot_state,
    Exempt "Operator.FeatureGateGet" => feature_gates,
    Exempt "Operator.RaftGetConfiguration" => raft_configuration,
    Exempt "Operator.RaftRemovePeerByAddress" => remove_by_address,
    Exempt "Operator.RaftRemovePeerByID" => remove_by_id,
    Exempt "Operator.ServerHealth" => server_health,
    Read "Operator.Usage" => usage,
};

pub(crate) const GRPC_METHODS: &[GrpcMethod] = methods! { GrpcMethod:
    Exempt "/hashicorp.consul.internal.operator.OperatorService/TransferLeader" => transfer_leader,
};

/// Serf's member statuses, in the order of their numbers.
const SERF_STATUSES: [&str; 5] = ["none", "alive", "leaving", "left", "failed"];

async fn raft_configuration(call: &Call) -> Result<Reply, Error> {
    let is_stale = call.options.consistency == Consistency::Stale;
    let configuration = read_raft_configuration(call.cluster(), &call.caller, is_stale).await?;
    Ok(Reply::value(GoValue::of(&configuration)))
}

/// Tells an agent of Consul 2.1 that the cluster has no feature gates, which turns them all off.
/// The response reveals nothing, so it needs no permission.
async fn feature_gates(_: &Call) -> Result<Reply, Error> {
    // The agent clears its gates only if `LastContact` is 0. Otherwise it would poll without pause.
    let features: Vec<GoValue> = Vec::new();
    Ok(Reply::read(Meta::at(1), go! { "Features": features, "Uninitialized": true }))
}

async fn remove_by_address(call: &Call) -> Result<Reply, Error> {
    call.operate(RemoveServer::ByAddress(call.body().text("Address").into())).await?;
    Ok(Reply::empty())
}

async fn remove_by_id(call: &Call) -> Result<Reply, Error> {
    call.operate(RemoveServer::ById(call.body().text("ID").into())).await?;
    Ok(Reply::empty())
}

async fn transfer_leader(call: Call) -> Result<GrpcReply, Status> {
    let request =
        Message::read(&call.bytes).map_err(|_| Status::invalid_argument("malformed request"))?;
    let to = Some(request.text(1)).filter(|id| !id.is_empty()).map(Into::into);
    call.operate(TransferLeadership { to }).await?;
    Ok(GrpcReply::unary(None, MessageWriter::default().number(1, 1).finish()))
}

async fn autopilot_configuration(call: &Call) -> Result<Reply, Error> {
    let read = call.read_now(&query::AutopilotGet).await?;
    let config = read.result.value().as_ref().ok_or("autopilot config not initialized yet")?;
    Ok(Reply::value(encode::autopilot(config)))
}

async fn set_autopilot_configuration(call: &Call) -> Result<Reply, Error> {
    let body = call.body();
    let config = decode::autopilot(body.field("Config"))?;
    let cas = body.flag("CAS").then(|| body.field("Config").unsigned("ModifyIndex"));
    Ok(Reply::value(call.command(Command::AutopilotPut { config, cas }).await?.is_success()))
}

async fn server_health(call: &Call) -> Result<Reply, Error> {
    let mut health = json!(Health::from(call.cluster().server_health(&call.caller).await?));
    for server in health["Servers"].as_array_mut().into_iter().flatten() {
        let status = &mut server["SerfStatus"];
        *status = json!(SERF_STATUSES.iter().position(|name| status.as_str() == Some(name)));
    }
    Ok(health_reply(&health))
}

async fn autopilot_state(call: &Call) -> Result<Reply, Error> {
    let mut state = json!(State::from(call.cluster().server_health(&call.caller).await?));
    for (_, row) in state["Servers"].as_object_mut().into_iter().flatten() {
        *row = json!({
            "Server": {
                "ID": row["ID"],
                "Name": row["Name"],
                "Address": row["Address"],
                "NodeStatus": row["NodeStatus"],
                "Version": row["Version"],
                "Meta": row["Meta"],
                "RaftVersion": 3,
                "IsLeader": row["Status"] == "leader",
                "NodeType": row["NodeType"],
            },
            "State": row["Status"],
            "Stats": {
                "LastContact": row["LastContact"],
                "LastTerm": row["LastTerm"],
                "LastIndex": row["LastIndex"],
            },
            "Health": { "Healthy": row["Healthy"], "StableSince": row["StableSince"] },
        });
    }
    Ok(health_reply(&state))
}

fn health_reply(json: &serde_json::Value) -> Reply {
    Reply::value(GoValue::of(json).with_durations(&["LastContact"]).with_times(&["StableSince"]))
}

async fn usage(call: &Call) -> Result<Reply, Error> {
    let query =
        query::CatalogOverview { scope: Scope::default(), namespace: ALL_NAMESPACES.into() };
    let read = call.read(&query).await?;
    let rows = read.result.value();
    let counts = GoValue::of(&Counts::new(rows.nodes.len(), &rows.instances));
    let meta = Meta { filtered_by_acls: false, ..Meta::from(&read) };
    Ok(Reply::read(meta, go! { "Usage": GoValue::map([(call.datacenter(), counts)]) }))
}
