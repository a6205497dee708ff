//! `/v1/peering…`: tokens, establishing, reading and deleting peerings.

use http::Method;
use model::{
    Secret, Str,
    peering::{Peering, headers::ASKED},
};
use server::{AskForProof, DeletePeering, Establish, GenerateToken, GeneratedToken, RpcQuery};
use state::query;
use syntax::decoder::Fields;

use crate::{
    call::{Call, peer_meta::described_in_full, read::Read},
    endpoint::UNKNOWN,
    error::Failure,
    response::reply::Reply,
    shape::{peering_details::KnownPeering, peering_token::TokenAnswer},
};

/// The query parameter that adds stream details to each peering.
const DETAILS: &str = "details";

const UNDECODABLE: &str = "Body decoding failed: ";

/// `POST /v1/peering/token`
pub(super) async fn token(call: Call) -> Result<Reply, Failure> {
    let mut request = call.decode(UNDECODABLE, |fields| GenerateToken {
        peer_name: peer_name(fields),
        partition: fields.text("Partition"),
        meta: fields.text_map("Meta"),
        server_external_addresses: fields
            .texts("ServerExternalAddresses")
            .iter()
            .map(ToString::to_string)
            .collect(),
    })?;
    if request.peer_name.is_empty() {
        return Err(Failure::bad_request(
            "PeerName is required in the payload when generating a new peering token.",
        ));
    }
    request.partition = call.scope().partition_with(&request.partition)?;
    let GeneratedToken { token, warnings } = call.operate(request).await?;
    let reply = call.json(&TokenAnswer { peering_token: token.expose().clone() })?;
    Ok(warnings.iter().fold(reply, |reply, warning| reply.with_warning(warning)))
}

/// Reads `PeerName`, or its alias `Peer`, which some guides use.
fn peer_name(fields: &mut Fields<'_, '_>) -> Str {
    let (peer_name, peer) = (fields.text("PeerName"), fields.text("Peer"));
    if !peer.is_empty() && !peer_name.is_empty() && peer != peer_name {
        fields.conflict("PeerName", "Peer");
    }
    if peer_name.is_empty() { peer } else { peer_name }
}

/// `POST /v1/peering/establish`
pub(super) async fn establish(call: Call) -> Result<Reply, Failure> {
    let mut request = call.decode(UNDECODABLE, |fields| Establish {
        peer_name: peer_name(fields),
        partition: fields.text("Partition"),
        peering_token: Secret::new(fields.text("PeeringToken").to_string()),
        meta: fields.text_map("Meta"),
    })?;
    let missing = |key: &str| {
        let text = format!("{key} is required in the payload when establishing a peering.");
        Err(Failure::bad_request(text))
    };
    if request.peer_name.is_empty() {
        return missing("PeerName");
    }
    if request.peering_token.expose().is_empty() {
        return missing("PeeringToken");
    }
    request.partition = call.scope().partition_with(&request.partition)?;
    call.operate(request).await?;
    call.json(&serde_json::Map::new())
}

/// `GET`, `DELETE /v1/peering/NAME`
pub(super) async fn one(call: Call) -> Result<Reply, Failure> {
    let name = call.named("Must specify a name to fetch.")?;
    call.cluster().require_peering()?;
    let partition = call.partition()?;
    if call.method == Method::DELETE {
        call.operate(DeletePeering { partition, name }).await?;
        return Ok(Reply::done());
    }
    let query = query::PeeringGet { partition, name: name.clone() };
    let (stored, meta) = read_by_leader(&call, &query).await?.into_parts();
    match stored {
        Some(stored) => {
            let reply = match call.params.has(DETAILS) {
                true => call.json(&KnownPeering::new(&stored, meta.now))?,
                false => call.json(&stored.peering)?,
            };
            let reply = reply.with_meta(&meta);
            let reply = described_in_full(reply, &stored, meta.now);
            if !call.params.has("verify") {
                return Ok(reply);
            }
            let peering = &stored.peering;
            let number = call
                .operate(AskForProof {
                    partition: peering.partition.clone(),
                    peering_id: peering.id.clone(),
                })
                .await?;
            Ok(reply.with_header(ASKED, &number.to_string()))
        }
        None => Err(Failure::not_found(format!("Peering not found for {name:?}"))),
    }
}

/// `GET /v1/peerings`, with or without a slash at the end; `?partition=*` lists those of every
/// partition.
pub(super) async fn list(call: Call) -> Result<Reply, Failure> {
    if !call.rest.is_empty() {
        return Err(Failure::not_found(UNKNOWN));
    }
    call.cluster().require_peering()?;
    let query = query::PeeringList { partition: call.scope().listed_partition()? };
    let (stored, meta) = read_by_leader(&call, &query).await?.into_parts();
    if call.params.has(DETAILS) {
        let all: Vec<_> = stored.iter().map(|one| KnownPeering::new(one, meta.now)).collect();
        return Ok(call.json(&all)?.with_meta(&meta));
    }
    let peerings: Vec<&Peering> = stored.iter().map(|stored| &stored.peering).collect();
    Ok(call.json(&peerings)?.with_meta(&meta))
}

/// Reads from the leader, which alone has the stream state. `?stale` and `?consistent` are ignored.
async fn read_by_leader<Q: RpcQuery>(call: &Call, query: &Q) -> Result<Read<Q::Output>, Failure> {
    call.ask(query, call.read_request()?.by_leader()).await
}
