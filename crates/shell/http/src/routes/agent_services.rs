//! `/v1/agent/service…`: services registered with the local agent.

use std::time::Duration;

use agent::AgentAction;
use local_state::{RegisterOptions, Source};
use model::{
    Caller, Scope, Tenancy,
    agent::{AgentService, ScopedId, ServiceDefinition},
    tenancy::ALL_NAMESPACES,
};
use state::references::Reference;
use tokio::time::{Instant, timeout_at};

use crate::{
    call::Call,
    error::HttpError,
    filter::fields::AGENT_SERVICE,
    request::{decode::DECODE_FAILED, tenancy::BodyTenancy},
    response::reply::Reply,
    routes::{
        agent::{maintenance_mode, parse_enable},
        config::references,
    },
    uri::path::require_addressable,
};

/// Default wait time of a blocking query with `?hash=`.
const DEFAULT_HASH_WAIT: Duration = Duration::from_secs(300);

/// `GET /v1/agent/services`
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    let namespace = call.scope().local_namespace()?;
    let services = call.api.agent().local().services(&namespace);
    let (identity, scope) = (call.identity()?, Scope::local(&call.scope().agent_partition()));
    let total = services.len();
    let visible: Vec<AgentService> = services
        .into_values()
        .filter(|row| identity.can_read_service(&scope, &row.namespace, &row.service))
        .collect();
    let filtered_by_acls = visible.len() < total;
    let services = call.apply_filter(visible, AGENT_SERVICE).await?;
    let id = |service: &AgentService| listing_key(&namespace, &service.namespace, &service.id);
    let by_id: std::collections::BTreeMap<String, &AgentService> =
        services.iter().map(|service| (id(service), service)).collect();
    Ok(call.json(&by_id)?.with_acl_filter_header(&identity, filtered_by_acls))
}

/// Returns the key of a service or check in a listing response. The key is normally the ID. IDs may
/// repeat across namespaces, so a listing of all namespaces uses `NAMESPACE/ID` for entries outside
/// `default`.
pub(super) fn listing_key(requested_namespace: &str, namespace: &str, id: &str) -> String {
    match requested_namespace {
        ALL_NAMESPACES => ScopedId::new(namespace, id).to_string(),
        _ => id.to_owned(),
    }
}

/// `GET /v1/agent/service/ID?hash=…`: blocks until the service's hash changes or the caller loses
/// access.
pub(super) async fn get(call: Call) -> Result<Reply, HttpError> {
    let namespace = call.scope().single_local_namespace()?;
    let known_hash = call.params.get("hash");
    let wait = call.read_options()?.wait_or(DEFAULT_HASH_WAIT, call.params.get("wait").is_empty());
    let deadline = Instant::now() + wait.mul_f64(1.0 + rand::random::<f64>() / 16.0);
    let local = call.api.agent().local();
    let mut changes = local.subscribe();
    loop {
        changes.mark_unchanged();
        let identity = call.identity()?;
        let Some(service) = local.service(&namespace, &call.path_suffix) else {
            return Err(HttpError::not_found(format!("unknown service ID: {}", call.path_suffix)));
        };
        call.authorize(AgentAction::ReadService(&namespace, &service.service))?;
        let is_unchanged = !known_hash.is_empty() && &*service.content_hash == known_hash;
        let woken = is_unchanged && {
            tokio::select! {
                changed = timeout_at(deadline, changes.changed()) => matches!(changed, Ok(Ok(()))),
                () = identity.changed() => true,
                () = call.api.stopping() => false,
            }
        };
        if !woken {
            if !service.kind.is_typical() {
                let id = &call.path_suffix;
                super::proxy_config::record_registration_read(&call, local.node(), &namespace, id);
            }
            let hash = service.content_hash.clone();
            return Ok(call.json(&service)?.with_header("x-consul-contenthash", &hash));
        }
        call.cluster().prepare(&call.caller).await;
    }
}

/// `PUT /v1/agent/service/register`
pub(super) async fn register(call: Call) -> Result<Reply, HttpError> {
    let mut definition = call.decode_body(DECODE_FAILED, ServiceDefinition::read)?;
    fill_defaults(&call, &mut definition)?;
    let options = RegisterOptions {
        source: Source::Api,
        replace_existing_checks: call.flag_param("replace-existing-checks")?,
    };
    call.api.agent().registration_acl().authorize_service(&call.caller, &definition).await?;
    let referenced = upstream_references(&definition);
    let id: &str = if definition.id.is_empty() { &definition.name } else { &definition.id };
    if let Err(error) = require_addressable(id)
        && call.api.agent().local().service(&definition.namespace, id).is_none()
    {
        return Err(error.into());
    }
    require_mesh_ports(&call, &definition).await?;
    call.prepare_registration(&definition.namespace).await?;
    call.api.agent().local().register_service(definition, options).await?;
    call.flush_local().await;
    Ok(references::warn(&call, referenced, Reply::empty_ok()).await)
}

/// Rejects named ports if the servers are known not to store them. While no server responds, the
/// agent registers the instance, and anti-entropy reports a rejection later.
async fn require_mesh_ports(call: &Call, definition: &ServiceDefinition) -> Result<(), HttpError> {
    let mut definitions =
        std::iter::once(definition).chain(definition.connect.sidecar_service.as_deref());
    if !definitions.any(|it| it.instance().uses_mesh_ports()) {
        return Ok(());
    }
    match server::mesh_ports::require_support(|| call.cluster().status()).await {
        Err(server::RpcError::InvalidRequest(text)) => Err(HttpError::bad_request(text)),
        _ => Ok(()),
    }
}

/// Returns the peers, partitions, namespaces and prepared queries that the upstreams name. Their
/// services are left to `consul doctor`, because services start in any order.
fn upstream_references(definition: &ServiceDefinition) -> Vec<Reference> {
    let proxy = &definition.connect.sidecar_service.as_deref().unwrap_or(definition).proxy;
    let partition = definition.partition.clone();
    let home = Tenancy { partition, namespace: definition.namespace.clone() };
    references::of_upstreams(&home, &proxy.upstreams)
}

/// Sets the partition and namespace of the service, its sidecar and its checks. Also uses the
/// request's token if the definition has none.
fn fill_defaults(call: &Call, definition: &mut ServiceDefinition) -> Result<(), HttpError> {
    let mut tenancies = vec![BodyTenancy::new(&definition.partition, &definition.namespace)];
    if let Some(sidecar) = &definition.connect.sidecar_service {
        tenancies.push(BodyTenancy::new(&sidecar.partition, &sidecar.namespace));
    }
    tenancies.extend(
        definition.checks.iter().map(|check| BodyTenancy::new(&check.partition, &check.namespace)),
    );
    let namespace = call.scope().local_namespace_with_body(&tenancies)?;
    let partition = call.scope().agent_partition();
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
pub(super) async fn deregister(call: Call) -> Result<Reply, HttpError> {
    // An instance can outlast its namespace, as after the restore of an older snapshot.
    let namespace = call.scope().single_local_namespace().or_else(|error| {
        let local = call.api.agent().local();
        let requested = call.scope().requested;
        let is_local = requested.partition.iter().all(|it| it.name == local.node().partition);
        let named = requested.namespace.as_ref().map(|it| it.name.clone());
        named.filter(|it| is_local && local.service(it, &call.path_suffix).is_some()).ok_or(error)
    })?;
    call.api.agent().registration_acl().authorize_service_id(
        &call.caller,
        &namespace,
        &call.path_suffix,
    )?;
    call.api.agent().local().deregister_service(&namespace, &call.path_suffix).await?;
    call.flush_local().await;
    Ok(Reply::empty_ok())
}

/// `PUT /v1/agent/service/maintenance/ID?enable=…&reason=…`
pub(super) async fn maintenance(call: Call) -> Result<Reply, HttpError> {
    let (namespace, id) =
        (call.scope().single_local_namespace()?, call.required_suffix("Missing service ID")?);
    let enable = parse_enable(&call)?;
    call.api.agent().registration_acl().authorize_service_id(&call.caller, &namespace, &id)?;
    let local = call.api.agent().local();
    let mode = enable.then(|| maintenance_mode(&call));
    local.set_service_maintenance(&namespace, &id, mode).await?;
    call.flush_local().await;
    Ok(Reply::empty_ok())
}
