//! `/v1/operator/peering-terms`: the terms that this cluster sets for its peers.

use http::{Method, StatusCode};
use model::{
    PeerName, Peering, Scope, ServiceKind,
    peering::{PeeringTerms, referenced_group},
    tenancy::{ALL_PARTITIONS, DEFAULT},
};
use server::RpcError;
use state::{ApplyError, Command, query};

use super::peering_group;
use crate::{call::Call, error::HttpError, response::reply::Reply};

/// Maximum number of other peerings that a warning names, because it travels in a header.
const MAX_NAMED_PEERINGS: usize = 8;
/// Maximum number of tries of a `PATCH` under concurrent changes.
const MAX_ATTEMPTS: usize = 8;
const PREFIX: &str = "Error parsing peering terms: ";

/// `GET /v1/operator/peering-terms`
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let query = query::PeeringTermsList { partition: call.scope().partition_for_list()? };
    let (rows, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(&rows)?.with_meta(&meta))
}

/// `GET`, `PUT`, `PATCH`, `DELETE /v1/operator/peering-terms/NAME`
pub(super) async fn handle(call: Call) -> Result<Reply, HttpError> {
    let name = peering_group::peer_name(&call)?;
    if call.method == Method::PUT {
        return Box::pin(replace(&call, &decode(&call, name)?)).await;
    }
    if call.method == Method::PATCH {
        return Box::pin(patch(&call, &decode(&call, name)?)).await;
    }
    let none = PeeringTerms::new(call.partition()?, name.clone());
    if call.method == Method::DELETE {
        let is_written = write(&call, &none, cas_param(&call)?).await?;
        return call.json(&is_written);
    }
    // Absent terms are not an error, so that status 404 identifies an agent without this route.
    let query = query::PeeringTermsGet { partition: none.partition.clone(), name };
    let (stored, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(stored.as_deref().unwrap_or(&none))?.with_meta(&meta))
}

/// Returns the command of a write, without applying it.
pub(super) async fn plan(call: &Call) -> Result<Command, HttpError> {
    let name = peering_group::peer_name(call)?;
    let terms = match call.method {
        Method::DELETE => PeeringTerms::new(call.partition()?, name),
        Method::PATCH => merge(call, &decode(call, name)?).await?.0,
        _ => decode(call, name)?,
    };
    command(&terms, cas_param(call)?)
}

fn command(terms: &PeeringTerms, cas: Option<u64>) -> Result<Command, HttpError> {
    terms.validate().map_err(|error| HttpError::bad_request(error.to_string()))?;
    Ok(Command::PeeringTermsPut { terms: terms.clone(), cas })
}

/// Gives rejected terms status 400.
pub(super) fn write_error(error: RpcError) -> HttpError {
    match error {
        RpcError::Rejected(ApplyError::PeeringTerms(cause)) => HttpError::bad_request(cause),
        error => error.into(),
    }
}

fn decode(call: &Call, name: PeerName) -> Result<PeeringTerms, HttpError> {
    let terms = call.decode_body(PREFIX, PeeringTerms::read)?;
    let terms = terms.map_err(|error| HttpError::decode_failed(PREFIX, &error))?;
    // The decoder reads `null` as an empty object, which would lift every term.
    if call.body_bytes()?.trim_ascii_start().starts_with(b"null") {
        return Err(HttpError::bad_request("the terms are null; use DELETE to remove them"));
    }
    let partition = call.scope().partition_with_body(&terms.partition)?;
    Ok(PeeringTerms { partition, name, ..terms })
}

fn cas_param(call: &Call) -> Result<Option<u64>, HttpError> {
    let invalid = |_| HttpError::bad_request("invalid ?cas: expected the ModifyIndex of the terms");
    call.number_param("cas").map_err(invalid)
}

/// Returns `given` with the stored terms that the body omits, and the index of the stored terms.
async fn merge(call: &Call, given: &PeeringTerms) -> Result<(PeeringTerms, u64), HttpError> {
    let query =
        query::PeeringTermsGet { partition: given.partition.clone(), name: given.name.clone() };
    let options = call.read_options()?.on_leader().non_blocking();
    let Some(stored) = call.query(&query, options).await?.into_parts().0 else {
        return Ok((given.clone(), 0));
    };
    let merged = call.decode_body(PREFIX, |fields| given.with_omitted(&stored, fields))?;
    Ok((merged, stored.modify_index))
}

async fn replace(call: &Call, terms: &PeeringTerms) -> Result<Reply, HttpError> {
    let cas = cas_param(call)?;
    let removal = match merge(call, terms).await {
        // A client with `?cas`, such as the UI, has read the terms, and omits one to remove it.
        Ok((merged, _)) if cas.is_some() && merged.suspended == terms.suspended => None,
        Ok((merged, _)) => removal_warning(terms, &merged),
        // This read must not block a suspension. The write reports a cause that affects both.
        Err(_) => Some("PUT replaces all terms, and the earlier ones were not read".to_owned()),
    };
    if !write(call, terms, cas).await? {
        return call.json(&false);
    }
    let reply = success(call, terms).await?;
    Ok(removal.iter().fold(reply, |reply, warning| reply.with_warning(warning)))
}

/// Changes the named terms with a compare-and-set, so that a concurrent suspension is not lost.
async fn patch(call: &Call, given: &PeeringTerms) -> Result<Reply, HttpError> {
    let cas = cas_param(call)?;
    for _ in 0..MAX_ATTEMPTS {
        let (terms, index) = merge(call, given).await?;
        if cas.is_some_and(|cas| cas != index) {
            return call.json(&false);
        }
        if write(call, &terms, Some(index)).await? {
            return success(call, &terms).await;
        }
    }
    Err(HttpError::new(StatusCode::CONFLICT, "other clients keep changing the terms; try again"))
}

/// Returns `false` if `cas` does not match.
async fn write(call: &Call, terms: &PeeringTerms, cas: Option<u64>) -> Result<bool, HttpError> {
    Ok(call.apply_command(command(terms, cas)?).await.map_err(write_error)?.is_success())
}

/// Builds the response to a committed write, which a failure of these reads must not fail.
async fn success(call: &Call, terms: &PeeringTerms) -> Result<Reply, HttpError> {
    let group = peering_group::status(call, &terms.partition, &terms.name).await;
    let is_group = referenced_group(&terms.name).is_some();
    let shared = group.terms.as_deref().filter(|_| !is_group);
    let inherited = shared.and_then(|shared| inheritance_warning(terms, shared));
    let reply = inherited.iter().fold(call.json(&true)?, |reply, text| reply.with_warning(text));
    if terms.is_empty() {
        return Ok(reply);
    }
    let query = query::PeeringList { partition: ALL_PARTITIONS.into() };
    let warning = match call.read_non_blocking(&query).await {
        _ if is_group => group.warning(),
        Ok(read) => {
            let rows = read.into_parts().0;
            let live = rows.iter().map(|row| &row.peering).filter(|it| it.state.is_live());
            warning(terms, &live.collect::<Vec<_>>())
        }
        Err(_) => Some("the peerings were not checked; run `consul peering list`".to_owned()),
    };
    let gateway = gateway_warning(call, terms).await;
    Ok(warning.iter().chain(&gateway).fold(reply, |reply, warning| reply.with_warning(warning)))
}

/// Names the terms that a peer has from its group, because removing its own does not lift them.
fn inheritance_warning(own: &PeeringTerms, group: &PeeringTerms) -> Option<String> {
    let written = own.describe();
    let inherited = own.with_group(group).describe().into_iter().filter(|it| !written.contains(it));
    let labels = inherited.map(|(label, _)| label).collect::<Vec<_>>().join(", ");
    (!labels.is_empty()).then(|| format!("these terms of {} apply too: {labels}", group.name))
}

/// Names the terms of `merged` that `written` lacks. Their values may not fit in a header.
fn removal_warning(written: &PeeringTerms, merged: &PeeringTerms) -> Option<String> {
    let remaining = written.describe();
    let removed = merged.describe().into_iter().filter(|term| !remaining.contains(term));
    let labels = removed.map(|(label, _)| label).collect::<Vec<_>>().join(", ");
    let effect =
        if merged.suspended && !written.suspended { ", and lifted the suspension" } else { "" };
    (!labels.is_empty()).then(|| {
        format!(
            "PUT replaces all terms, so it removed the omitted ones ({labels}){effect}; use PATCH \
             to change only the named terms"
        )
    })
}

/// Warns of terms that withhold every export, because they need a mesh gateway.
async fn gateway_warning(call: &Call, terms: &PeeringTerms) -> Option<String> {
    if !terms.hide_instances && !terms.has_limits() {
        return None;
    }
    let scope = Scope::local(&terms.partition);
    let query = query::InstancesOfKind { scope, kind: ServiceKind::MeshGateway };
    if let Ok(read) = call.read_non_blocking(&query).await {
        let (gateways, meta) = read.into_parts();
        if !gateways.is_empty() || meta.filtered_by_acls {
            return None;
        }
    }
    Some(format!(
        "no mesh gateway was found, and without one these terms export nothing to {}, so all its \
         calls fail; run a gateway, or unset hidden instances and limits",
        terms.name
    ))
}

/// Warns of terms that restrict less than the operator may think.
fn warning(terms: &PeeringTerms, peerings: &[&Peering]) -> Option<String> {
    let PeeringTerms { partition, name, .. } = terms;
    let is_subject = |it: &&&Peering| it.partition == *partition && it.name.matches(name);
    let Some(subject) = peerings.iter().find(is_subject) else {
        return Some(format!("there is no peering {name} yet; the terms apply once there is"));
    };
    let is_same_cluster = |other: &&&Peering| {
        other.id != subject.id
            && other.remote.datacenter == subject.remote.datacenter
            && other.peer_ca_pems.iter().any(|root| subject.peer_ca_pems.contains(root))
    };
    let describe = |other: &&Peering| match &*other.partition {
        DEFAULT => other.name.escape_default().to_string(),
        partition => format!("{partition}/{}", other.name.escape_default()),
    };
    let others = peerings.iter().filter(is_same_cluster).map(describe);
    let others: Vec<String> = others.take(MAX_NAMED_PEERINGS).collect();
    (!others.is_empty()).then(|| {
        format!(
            "the cluster of {name} is also peered as {}; these terms do not apply there",
            others.join(", ")
        )
    })
}

#[test]
fn warns_of_a_missing_peering_and_of_others_with_the_same_cluster() {
    let peering = |name: &str, root: &str| -> Peering {
        let row = serde_json::json!({"ID": name, "Name": name, "PeerCAPems": [root]});
        serde_json::from_value(row).unwrap()
    };
    let [east, twin, west] = [peering("east", "a"), peering("twin", "a"), peering("west", "b")];
    let terms = PeeringTerms::new(DEFAULT.into(), "east".into());
    assert!(warning(&terms, &[&west]).unwrap().contains("no peering east"));
    assert_eq!(warning(&terms, &[&east, &west]), None);
    assert!(warning(&terms, &[&east, &twin, &west]).unwrap().contains("peered as twin;"));
}
