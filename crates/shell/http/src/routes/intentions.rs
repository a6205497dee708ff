//! `/v1/connect/intentions…`: lists, matches and checks intentions. Each intention is stored as an
//! element of `Sources` in a `service-intentions` config entry.

use std::{collections::BTreeMap, sync::Arc};

use http::{Method, request::Parts};
use mesh::{DefaultPolicy, request::RequestSpec};
use model::{
    ConfigEntry, Str, Tenancy,
    acl::{Access, Permission, Resource},
    intention::{self, Service, iter_intentions, sort_intentions, sorted_by_precedence},
};
use state::query;

use super::{
    ca::require_connect,
    intention_names::{parse_service, parse_source},
    intention_writes::create,
};
use crate::{
    call::Call,
    error::HttpError,
    filter::fields::INTENTION,
    intention_policy,
    request::read_options::ReadRequest,
    response::{meta::Meta, reply::Reply},
    shape::{intention::Intention, intention_check::IntentionCheckResponse},
};

/// `GET`, `POST /v1/connect/intentions`
pub(super) async fn list_or_create(call: Call) -> Result<Reply, HttpError> {
    require_connect(&call)?;
    if call.method == Method::POST { create(call).await } else { list(call).await }
}

async fn list(call: Call) -> Result<Reply, HttpError> {
    // A token also reads intentions by their source, so the tenancy that it supplies must hide
    // neither those in `default` nor those in the agent's partition.
    let supplied = call.scope().tenancy_for_list().map(|tenancy| {
        let is_supplied = call.requested_tenancy.namespace.is_none()
            && &*tenancy.namespace != model::tenancy::DEFAULT;
        if is_supplied { Tenancy::all_namespaces(&tenancy.partition) } else { tenancy }
    });
    let query = |tenancy| query::IntentionList { tenancy, keep_groups: true };
    let (entries, meta) = match (supplied, call.scope().replaced_tenancy()) {
        (Ok(own), Some(replaced)) => {
            Box::pin(read_both(&call, &query(own), &query(replaced))).await?
        }
        // The requested namespace may exist only in the agent's partition.
        (Ok(only), None) | (Err(_), Some(only)) => call.read(&query(only)).await?.into_parts(),
        (Err(error), None) => return Err(error),
    };
    let all = sorted_by_precedence(entries.iter().map(|entry| &**entry));
    let rows: Vec<Intention> = all.iter().map(Intention::from).collect();
    let intentions = call.apply_filter(rows, INTENTION).await?;
    Ok(call.json(&intentions)?.with_meta(&meta))
}

/// Reads two lists, and blocks until either changes. They are separate queries, which servers of
/// every release answer.
async fn read_both(
    call: &Call,
    one: &query::IntentionList,
    another: &query::IntentionList,
) -> Result<(Vec<Arc<ConfigEntry>>, Meta), HttpError> {
    let (woken_index, woken, other) = tokio::select! {
        read = call.read(one) => (read?.meta.index, one, another),
        read = call.read(another) => (read?.meta.index, another, one),
    };
    let (mut entries, mut meta) = call.read_non_blocking(other).await?.into_parts();
    // Read the first list again, because the second one's index may cover a later change to it.
    // The index of this last read is left out for the same reason.
    let (more, last) = call.read_non_blocking(woken).await?.into_parts();
    entries.extend(more);
    meta.index = meta.index.max(woken_index);
    meta.filtered_by_acls |= last.filtered_by_acls;
    Ok((entries, meta))
}

/// `/v1/connect/intentions/match?by=source|destination&name=NAME…`
pub(super) async fn match_intentions(call: Call) -> Result<Reply, HttpError> {
    require_connect(&call)?;
    let by_source = match call.params.get("by") {
        "source" => true,
        "destination" => false,
        "" => return Err(HttpError::internal("required query parameter 'by' not set")),
        _ => {
            let text = "'by' parameter must be one of 'source' or 'destination'";
            return Err(HttpError::internal(text));
        }
    };
    let names: Vec<&str> = call.params.all("name").collect();
    if names.is_empty() {
        return Err(HttpError::internal("required query parameter 'name' not set"));
    }
    let services: Vec<Service> = names
        .iter()
        .map(|name| parse_service(&call, "name", name, true))
        .collect::<Result<_, HttpError>>()?;
    for Service { name, tenancy } in &services {
        let permission =
            Permission::named(Resource::Intention, Access::Read, tenancy, name.as_shared());
        call.cluster().require(&call.caller, &permission)?;
    }
    let partition = require_single_partition(&services)?;
    let key = ("match", by_source, &services);
    let (entries, meta) = if by_source {
        let query = query::IntentionList {
            tenancy: Tenancy::all_namespaces(&partition),
            keep_groups: false,
        };
        call.read_cacheable_by(&query, key).await?.into_parts()
    } else {
        let query = query::IntentionsTo { services: services.clone() };
        call.read_cacheable_by(&query, key).await?.into_parts()
    };
    let matches = |service: &Service| -> Vec<Intention> {
        let is_match = |item: &intention::Intention<'_>| {
            if by_source { item.matches_source(service) } else { item.matches_destination(service) }
        };
        let all = iter_intentions(entries.iter().map(|entry| &**entry));
        sort_intentions(all.filter(is_match)).iter().map(Intention::from).collect()
    };
    let by_name: BTreeMap<&str, Vec<Intention>> =
        names.into_iter().zip(&services).map(|(name, service)| (name, matches(service))).collect();
    Ok(call.json(&by_name)?.with_meta(&meta))
}

fn require_single_partition(services: &[Service]) -> Result<Str, HttpError> {
    let mut partitions: Vec<&Str> =
        services.iter().map(|service| &service.tenancy.partition).collect();
    partitions.dedup();
    match *partitions {
        [item] => Ok(item.clone()),
        _ => Err(HttpError::bad_request(
            "all 'name' parameters must refer to services in the same partition",
        )),
    }
}

/// `/v1/connect/intentions/check?source=NAME&destination=NAME`. The source may be `peer:PEER/NAME`.
/// With `&explain`, the response includes the reason. `&method`, `&path` and `&header` describe an
/// HTTP request.
pub(super) async fn check(call: Call) -> Result<Reply, HttpError> {
    require_connect(&call)?;
    let required = |name: &'static str| {
        let missing = || HttpError::internal(format!("required query parameter '{name}' not set"));
        call.params.value(name).ok_or_else(missing)
    };
    let source = parse_source(&call, required("source")?, false)?;
    let destination = parse_service(&call, "destination", required("destination")?, false)?;
    let kind = call.params.get("source-type");
    if !matches!(kind, "" | "consul") {
        return Err(HttpError::internal(format!("unsupported SourceType: {kind:?}")));
    }
    let request = described_request(&call)?;
    let query = mesh::CallersQuery { service: destination, source: Some(source.clone()) };
    let (callers, _) = call.query(&query, call.read_options()?.non_blocking()).await?.into_parts();
    let decision = match request {
        Some(head) => callers.decide_request(&source, head, default_policy(&call)),
        None => callers.decide(&source, default_policy(&call)),
    };
    call.json(&if call.flag_param("explain")? {
        IntentionCheckResponse::with_explanation(decision, &source, &callers)
    } else {
        IntentionCheckResponse::new(&decision)
    })
}

/// Returns the request that a check's parameters describe, or `None` for a check of a connection.
fn described_request(call: &Call) -> Result<Option<Parts>, HttpError> {
    let header = |text: &str| {
        let (name, value) = text.split_once(':').ok_or_else(|| {
            HttpError::bad_request("a 'header' parameter has no colon; write it as NAME: VALUE")
        })?;
        Ok::<_, HttpError>((name.to_owned(), value.to_owned()))
    };
    let spec = RequestSpec {
        method: call.params.get("method").to_owned(),
        path: call.params.get("path").to_owned(),
        headers: call.params.all("header").map(header).collect::<Result<_, _>>()?,
    };
    let is_described = spec != RequestSpec::default();
    is_described.then(|| spec.to_head().map_err(HttpError::bad_request)).transpose()
}

/// Reads the inbound policy that is used to authorize connections to a service.
pub(super) async fn read_inbound_policy(
    call: &Call,
    service: Service,
    request: ReadRequest,
) -> Result<(Arc<mesh::InboundPolicy>, Meta), HttpError> {
    Ok(call.query(&mesh::CallersQuery { service, source: None }, request).await?.into_parts())
}

/// Returns the policy that applies when no intention matches.
pub(super) fn default_policy(call: &Call) -> DefaultPolicy {
    intention_policy::effective_default(call.api.agent())
}
