//! `/v1/agent/service…`: the services of this node.

use std::time::Duration;

use agent::{
    Act,
    local::{RegisterOptions, Source},
};
use model::{
    Caller, Scope,
    agent::{AgentService, RowId, ServiceDefinition},
    tenancy::ALL_NAMESPACES,
};
use tokio::time::{Instant, timeout_at};

use crate::{
    call::Call,
    error::Failure,
    filter::fields::AGENT_SERVICE,
    request::{decode::UNDECODABLE, tenancy::InBody},
    response::reply::Reply,
    routes::agent::enable,
};

/// Default wait time of a blocking query with `?hash=`.
const HASH_WAIT: Duration = Duration::from_secs(300);

/// `GET /v1/agent/services`
pub(super) async fn list(call: Call) -> Result<Reply, Failure> {
    let namespace = call.scope().local_namespace()?;
    let services = call.api.agent().local().services(&namespace);
    let (identity, scope) = (call.identity()?, Scope::local(&call.scope().own_partition()));
    let all = services.len();
    let seen: Vec<AgentService> = services
        .into_values()
        .filter(|row| identity.sees_service(&scope, &row.namespace, &row.service))
        .collect();
    let is_cut = seen.len() < all;
    let services = call.filtered(seen, AGENT_SERVICE).await?;
    let id = |service: &AgentService| shown_id(&namespace, &service.namespace, &service.id);
    let by_id: std::collections::BTreeMap<String, &AgentService> =
        services.iter().map(|service| (id(service), service)).collect();
    Ok(call.json(&by_id)?.cut_for(&identity, is_cut))
}

/// Returns the map key of a service or check. IDs may repeat across namespaces, so a wildcard
/// listing uses `NAMESPACE/ID` outside `default`.
pub(super) fn shown_id(listed: &str, namespace: &str, id: &str) -> String {
    match listed {
        ALL_NAMESPACES => RowId::new(namespace, id).to_string(),
        _ => id.to_owned(),
    }
}

/// `GET /v1/agent/service/ID?hash=…`: blocks until the service's hash changes or the caller loses
/// access.
pub(super) async fn one(call: Call) -> Result<Reply, Failure> {
    let namespace = call.scope().one_local_namespace()?;
    let known = call.params.get("hash");
    let wait = call.read_request()?.wait_or(HASH_WAIT, call.params.get("wait").is_empty());
    let deadline = Instant::now() + wait.mul_f64(1.0 + rand::random::<f64>() / 16.0);
    let local = call.api.agent().local();
    let mut changes = local.subscribe();
    loop {
        changes.mark_unchanged();
        let identity = call.identity()?;
        let Some(service) = local.service(&namespace, &call.rest) else {
            return Err(Failure::not_found(format!("unknown service ID: {}", call.rest)));
        };
        call.permit(Act::SeeService(&namespace, &service.service))?;
        let same = !known.is_empty() && &*service.content_hash == known;
        let waited = same && {
            tokio::select! {
                changed = timeout_at(deadline, changes.changed()) => matches!(changed, Ok(Ok(()))),
                () = identity.changed() => true,
                () = call.api.stopping() => false,
            }
        };
        if !waited {
            let hash = service.content_hash.clone();
            return Ok(call.json(&service)?.with_header("x-consul-contenthash", &hash));
        }
    }
}

/// `PUT /v1/agent/service/register`
pub(super) async fn register(call: Call) -> Result<Reply, Failure> {
    let mut definition = call.decode(UNDECODABLE, ServiceDefinition::read)?;
    settle(&call, &mut definition)?;
    let options = RegisterOptions {
        source: Source::Api,
        replace_existing_checks: call.flag("replace-existing-checks")?,
    };
    call.api.agent().registration_acl().permit_service(&call.caller, &definition)?;
    call.api.agent().local().register_service(definition, options).await?;
    call.flush_local().await;
    Ok(Reply::done())
}

/// Fills in the definition's token, partition and namespace from the request, where absent.
fn settle(call: &Call, definition: &mut ServiceDefinition) -> Result<(), Failure> {
    let mut places = vec![InBody::new(&definition.partition, &definition.namespace)];
    if let Some(sidecar) = &definition.connect.sidecar_service {
        places.push(InBody::new(&sidecar.partition, &sidecar.namespace));
    }
    places.extend(
        definition.checks.iter().map(|check| InBody::new(&check.partition, &check.namespace)),
    );
    let namespace = call.scope().local_namespace_with(&places)?;
    let partition = call.scope().own_partition();
    if let Some(sidecar) = &mut definition.connect.sidecar_service {
        (sidecar.partition, sidecar.namespace) = (partition.clone(), namespace.clone());
    }
    for check in &mut definition.checks {
        (check.partition, check.namespace) = (partition.clone(), namespace.clone());
    }
    (definition.partition, definition.namespace) = (partition, namespace);
    if let Caller::Client(Some(token)) = &call.caller
        && definition.token.expose().is_empty()
    {
        definition.token = token.clone();
    }
    Ok(())
}

/// `PUT /v1/agent/service/deregister/ID`
pub(super) async fn deregister(call: Call) -> Result<Reply, Failure> {
    let namespace = call.scope().one_local_namespace()?;
    call.api.agent().registration_acl().permit_instance_called(
        &call.caller,
        &namespace,
        &call.rest,
    )?;
    call.api.agent().local().deregister_service(&namespace, &call.rest).await?;
    call.flush_local().await;
    Ok(Reply::done())
}

/// `PUT /v1/agent/service/maintenance/ID?enable=…&reason=…`
pub(super) async fn maintenance(call: Call) -> Result<Reply, Failure> {
    let (namespace, id) = (call.scope().one_local_namespace()?, call.named("Missing service ID")?);
    let enable = enable(&call)?;
    call.api.agent().registration_acl().permit_instance_called(&call.caller, &namespace, &id)?;
    let local = call.api.agent().local();
    local.set_service_maintenance(&namespace, &id, enable, call.params.get("reason")).await?;
    call.flush_local().await;
    Ok(Reply::done())
}
