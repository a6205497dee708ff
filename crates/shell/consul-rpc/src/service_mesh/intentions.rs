//! `Intention.*`

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use consul_format::{GoValue, Value, go};
use failures::Failure;
use http_api::{
    catalog_logic::INTENTION,
    mesh_logic::{IntentionRow, read_intention, require_connect},
};
use mesh::{
    CallersQuery, Rule,
    consul_agent::{EnforcedIntentions, Enforcer},
};
use model::{
    ConfigEntry, Tenancy,
    acl::{Access, Permission, Resource},
    config_entry::ServiceIntentions,
    intention::{Caller, Intention, IntentionChange, Service, iter_intentions, sort_intentions},
    tenancy::{DEFAULT, default_name},
};
use server::{ChangeIntention, MAX_BATCH_QUERIES};
use state::query::{self, IntentionGet, IntentionLookup};
use throttle::KeyedLogThrottle;
use tokio::time::Instant;
use uuid::Uuid;

use super::request::{capabilities, default_policy, is_from_cache, read_struct, require_default};
use crate::{call::Call, error::Error, reply::Reply};

pub(super) async fn list(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let read =
        call.read(&query::IntentionList { tenancy: Tenancy::default(), keep_groups: true }).await?;
    let rows = call.filter(select(read.result.value(), |_| true), INTENTION).await?;
    Ok(Reply::read(&read, go! { "Intentions": encode_rows(&rows), "DataOrigin": "config" }))
}

pub(super) async fn get(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let id = call.body().text("IntentionID");
    let query = if id.is_empty() {
        let (source, destination) = read_pair(call.body().field("Exact"))?;
        IntentionGet::Between { source, destination }
    } else {
        IntentionGet::ById { partition: default_name(), id: legacy_id(id)?.into() }
    };
    let mut read = call.read(&query).await?;
    // Clear `filtered_by_acls`: the response has only one intention, so it does not matter if ACLs
    // have removed the config entry's other sources.
    read.filtered_by_acls = false;
    let found = match read.result.value() {
        IntentionLookup::Found(entry) => query.find_in(entry),
        IntentionLookup::Missing => None,
        IntentionLookup::Hidden => return Err("Permission denied".into()),
    };
    let row = IntentionRow::from(&found.ok_or("Intention not found")?);
    Ok(Reply::read(&read, go! { "Intentions": encode_rows(&[row]) }))
}

pub(super) async fn matches(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let services = read_entries(call)?;
    let by_source = match call.body().field("Match").text("Type") {
        "source" => true,
        "destination" => false,
        _ => return Err("invalid intention match type; use source or destination".into()),
    };
    if let ([service], false, Some(enforcer)) = (services.as_slice(), by_source, enforcer(call)) {
        if enforcer != Enforcer::Authorize {
            require_proxy_token(call, service)?;
        }
        let default = default_policy(call);
        let read = call
            .read(&EnforcedIntentions { service: service.name.clone(), default, enforcer })
            .await?;
        return Ok(Reply::cached(&read, "Matches", "Intention.Match", |rules| {
            GoValue::list([encode_rows(&rules.iter().map(rule_row).collect::<Vec<_>>())])
        }));
    }
    for Service { name, tenancy } in &services {
        let permission =
            Permission::named(Resource::Intention, Access::Read, tenancy, name.as_shared());
        call.cluster().require(&call.caller, &permission)?;
    }
    let read = if by_source {
        call.read(&query::IntentionList { tenancy: Tenancy::default(), keep_groups: false }).await?
    } else {
        call.read(&query::IntentionsTo { services: services.clone() }).await?
    };
    let lists = services.iter().map(|service| {
        encode_rows(&select(read.result.value(), |it| {
            if by_source { it.matches_source(service) } else { it.matches_destination(service) }
        }))
    });
    Ok(Reply::read(&read, go! { "Matches": GoValue::list(lists) }))
}

/// Checks the token with which the agent configures an Envoy, and reports a rejection.
///
/// That Envoy keeps its last intentions. A final denial would not reach it, because the agent
/// checks the token before each update. A query that is already waiting when its token is deleted
/// is not reported: the agent keeps one open even for a deregistered proxy, but does not retry it.
fn require_proxy_token(call: &Call, Service { name, tenancy }: &Service) -> Result<(), Error> {
    static WARNINGS: LazyLock<KeyedLogThrottle> = LazyLock::new(KeyedLogThrottle::default);
    let permission =
        Permission::named(Resource::Intention, Access::Read, tenancy, name.as_shared());
    let Err(error) = call.cluster().require(&call.caller, &permission) else { return Ok(()) };
    let proxy = format!("{} at {}", model::sanitize_name(name), call.remote.ip().to_canonical());
    if error.is_denial() && WARNINGS.is_due(&proxy, Instant::now()) {
        failures::raise!(
            warn,
            Failure::ProxyToken,
            proxy,
            "the Envoy of {proxy} gets no changes to its intentions, because its token was \
             deleted, has expired or may not read them"
        );
    }
    Err(error.into())
}

/// Returns the component that will enforce the intentions, or `None` if the agent only passes them
/// on to an HTTP client.
///
/// A request for Envoy is recognized by its missing datacenter, and a request for `Authorize` by
/// coming from the agent's cache.
fn enforcer(call: &Call) -> Option<Enforcer> {
    if call.body().text("Datacenter").is_empty() {
        return Some(Enforcer::Envoy(capabilities(call)));
    }
    is_from_cache(call).then_some(Enforcer::Authorize)
}

pub(super) async fn of_gateway(call: &Call) -> Result<Reply, Error> {
    let [Service { name, tenancy }] = <[Service; 1]>::try_from(read_entries(call)?)
        .map_err(|names| format!("Expected 1 gateway name, got {}", names.len()))?;
    let query = (
        query::GatewayServices { tenancy: tenancy.clone(), gateway: name },
        query::IntentionList { tenancy, keep_groups: false },
    );
    let read = call.read(&query).await?;
    let (links, entries) = read.result.value();
    let links = links.iter().filter(|link| &*link.service.namespace == DEFAULT);
    let services: Vec<_> =
        links.map(|link| Service::in_default_tenancy(&link.service.name)).collect();
    let rows = select(entries, |it| services.iter().any(|service| it.matches_destination(service)));
    Ok(Reply::read(&read, go! { "Intentions": encode_rows(&rows) }))
}

pub(super) async fn check(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let (source, service) = read_pair(call.body().field("Check"))?;
    let kind = call.body().field("Check").text("SourceType");
    if kind != "consul" {
        return Err(format!("unsupported SourceType: {kind:?}").into());
    }
    let read = call.read_now(&CallersQuery { service, source: Some(source.clone()) }).await?;
    let decision = read.result.value().decide(&source, default_policy(call));
    Ok(Reply::value(go! { "Allowed": decision.allowed }))
}

pub(super) async fn apply(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let request = call.body();
    let fields = request.field("Intention");
    let (caller, destination) = read_pair(fields)?;
    let body = read_struct(fields, read_intention)?;
    let partition = default_name();
    let mut id = fields.text("ID").to_owned();
    let change = match (request.text("Op"), id.is_empty()) {
        ("create", true) => {
            id = Uuid::new_v4().to_string();
            IntentionChange::Create { destination, source: body.to_legacy_source(&caller, &id)? }
        }
        ("create" | "upsert", false) => {
            return Err("ID must be empty when creating a new intention".into());
        }
        ("update", _) => {
            let source = body.to_legacy_source(&caller, legacy_id(&id)?)?;
            IntentionChange::Update { partition, destination, source }
        }
        ("upsert", true) => {
            IntentionChange::Put { destination, source: body.to_source(&caller)?, meta: body.meta }
        }
        ("delete", true) => IntentionChange::Delete { caller, destination },
        ("delete", false) => IntentionChange::DeleteById { partition, id: legacy_id(&id)?.into() },
        (other, _) => return Err(format!("Invalid Intention operation: {other}").into()),
    };
    call.operate(ChangeIntention(change)).await?;
    Ok(Reply::value(id))
}

fn legacy_id(id: &str) -> Result<&str, String> {
    Uuid::try_parse(id).map(|_| id).map_err(|_| format!("Invalid intention ID {id:?}: not a UUID"))
}

fn read_pair(fields: &Value<'_>) -> Result<(Caller, Service), String> {
    let service = read_service(fields, ["SourcePartition", "SourceNS", "SourceName"])?;
    let destination =
        read_service(fields, ["DestinationPartition", "DestinationNS", "DestinationName"])?;
    Ok((Caller { peer: fields.text("SourcePeer").into(), service }, destination))
}

fn read_entries(call: &Call) -> Result<Vec<Service>, String> {
    let body = call.body();
    let entries = body.field("Match").field("Entries").items();
    if entries.len() > MAX_BATCH_QUERIES {
        return Err(format!("too many names; match at most {MAX_BATCH_QUERIES} in one request"));
    }
    entries.iter().map(|it| read_service(it, ["Partition", "Namespace", "Name"])).collect()
}

fn read_service(fields: &Value<'_>, keys: [&str; 3]) -> Result<Service, String> {
    let [partition, namespace, name] = keys.map(|key| fields.text(key));
    require_default("partition", partition)?;
    require_default("namespace", namespace)?;
    Ok(Service::in_default_tenancy(name))
}

fn select(
    entries: &[Arc<ConfigEntry>],
    keep: impl Fn(&Intention<'_>) -> bool,
) -> Vec<IntentionRow> {
    let all = iter_intentions(entries.iter().map(|entry| &**entry));
    sort_intentions(all.filter(|it| keep(it))).iter().map(IntentionRow::from).collect()
}

fn rule_row(rule: &Rule) -> IntentionRow {
    let entry = ServiceIntentions {
        name: rule.destination.clone(),
        sources: Vec::new(),
        jwt: rule.jwt.clone(),
        meta: BTreeMap::new(),
        tenancy: rule.tenancy.clone(),
        create_index: 0,
        modify_index: 0,
    };
    IntentionRow::from(&Intention { entry: &entry, source: &rule.source })
}

fn encode_rows(rows: &[IntentionRow]) -> GoValue {
    GoValue::list(rows.iter().map(|row| {
        let encoded = GoValue::of(row);
        // Only legacy intentions have a hash and times.
        let Some(hash) = row.hash_bytes() else { return encoded };
        encoded.with("Hash", hash.as_slice()).with_times(&["CreatedAt", "UpdatedAt"])
    }))
}
