//! `/v1/operator/peering-terms`: the terms that this cluster sets for its peers.

use http::Method;
use model::{
    PeerName, Peering,
    peering::PeeringTerms,
    tenancy::{ALL_PARTITIONS, DEFAULT},
};
use server::RpcError;
use state::{ApplyError, Command, query};

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// Maximum number of other peerings that a warning names, because it travels in a header.
const MAX_NAMED_PEERINGS: usize = 8;

/// `GET /v1/operator/peering-terms`
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let query = query::PeeringTermsList { partition: call.scope().partition_for_list()? };
    let (rows, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(&rows)?.with_meta(&meta))
}

/// `GET`, `PUT`, `DELETE /v1/operator/peering-terms/NAME`
pub(super) async fn handle(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let name = PeerName::from(call.required_suffix("Must specify the name of a peer.")?).folded();
    if call.method == Method::PUT {
        return write(&call, PeeringTerms { name, ..decode(&call)? }).await;
    }
    let none = PeeringTerms::new(call.partition()?, name.clone());
    if call.method == Method::DELETE {
        return write(&call, none).await;
    }
    // Absent terms are not an error, so that status 404 identifies an agent without this route.
    let query = query::PeeringTermsGet { partition: none.partition.clone(), name };
    let (stored, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(stored.as_deref().unwrap_or(&none))?.with_meta(&meta))
}

fn decode(call: &Call) -> Result<PeeringTerms, HttpError> {
    const PREFIX: &str = "Error parsing peering terms: ";
    let terms = call.decode_body(PREFIX, PeeringTerms::read)?;
    let terms = terms.map_err(|error| HttpError::decode_failed(PREFIX, &error))?;
    // The decoder reads `null` as an empty object, which would lift every term.
    if call.body_bytes()?.trim_ascii_start().starts_with(b"null") {
        return Err(HttpError::bad_request("the terms are null; use DELETE to remove them"));
    }
    Ok(PeeringTerms { partition: call.scope().partition_with_body(&terms.partition)?, ..terms })
}

async fn write(call: &Call, terms: PeeringTerms) -> Result<Reply, HttpError> {
    terms.validate().map_err(|error| HttpError::bad_request(error.to_string()))?;
    let invalid = |_| HttpError::bad_request("invalid ?cas: expected the ModifyIndex of the terms");
    let cas = call.number_param("cas").map_err(invalid)?;
    let command = Command::PeeringTermsPut { terms: terms.clone(), cas };
    let is_written = match call.apply_command(command).await {
        Err(RpcError::Rejected(ApplyError::PeeringTerms(cause))) => {
            return Err(HttpError::bad_request(cause));
        }
        result => result?.is_success(),
    };
    let reply = call.json(&is_written)?;
    if !is_written || terms.is_empty() {
        return Ok(reply);
    }
    // The write is committed, so a failure of this read must not fail the request.
    let query = query::PeeringList { partition: ALL_PARTITIONS.into() };
    let warning = match call.read_non_blocking(&query).await {
        Ok(read) => {
            let rows = read.into_parts().0;
            let live = rows.iter().map(|row| &row.peering).filter(|it| it.state.is_live());
            warning(&terms, &live.collect::<Vec<_>>())
        }
        Err(_) => Some("the peerings were not checked; run `consul peering list`".to_owned()),
    };
    Ok(warning.iter().fold(reply, |reply, warning| reply.with_warning(warning)))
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
