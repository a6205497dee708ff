//! Asks the other servers if their cluster works without this one, which is not running.
//!
//! A leader with a lease has every acknowledged write. Its lease may still rest on this server's
//! last response, so a majority of its voters must also respond themselves.

use std::{collections::BTreeSet, net::SocketAddr};

use futures_util::future::{BoxFuture, join_all};
use model::Str;
use raft::{ClusterId, ServerInfo, rt};

use crate::{
    RpcError,
    forward::{decode, encode},
    membership::server_probe::{DESCRIBE, Description, Inquiry, PROBE_TIMEOUT},
};

/// A reason why this server's files may still be needed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Obstacle {
    #[error("no server of the cluster responds")]
    NoResponse,
    #[error("no server that responds is the leader")]
    NoLeader,
    #[error(
        "{0:?} leads another cluster, or one that was recovered with peers.json; to join it, stop \
         this server and move its raft directory elsewhere"
    )]
    OtherCluster(Str),
    #[error("only {responding} of {voters} voters respond")]
    NoQuorum { responding: usize, voters: usize },
}

/// Returns the name of the leader of `cluster`, if a majority of its voters responds. Asks the
/// servers at `addresses`, and the voters that they name. `rpc` decides which servers are trusted.
///
/// # Errors
/// Returns the reason why there is no such confirmation.
pub fn confirm_quorum<'a>(
    rpc: &'a rpc::Client,
    cluster: ClusterId,
    addresses: &'a [SocketAddr],
) -> BoxFuture<'a, Result<Str, String>> {
    Box::pin(async move {
        let known: BTreeSet<SocketAddr> = addresses.iter().copied().collect();
        let mut responses = describe_all(rpc, &known).await;
        let named = &voter_addresses(cluster, &responses) - &known;
        responses.extend(describe_all(rpc, &named).await);
        let failure = responses.iter().find_map(|response| response.as_ref().err().cloned());
        let descriptions: Vec<Description> = responses.into_iter().flatten().collect();
        find_leader(cluster, &descriptions).map_err(|obstacle| match failure {
            Some(failure) => format!("{obstacle} ({failure})"),
            None => obstacle.to_string(),
        })
    })
}

async fn describe_all(
    rpc: &rpc::Client,
    addresses: &BTreeSet<SocketAddr>,
) -> Vec<Result<Description, String>> {
    let mut calls = Vec::new();
    for address in addresses {
        calls.push(describe(rpc, *address));
    }
    join_all(calls).await
}

async fn describe(rpc: &rpc::Client, address: SocketAddr) -> Result<Description, String> {
    let inquiry = Inquiry::without_cluster(rpc.hello().node_name.clone());
    let request = encode(&inquiry).map_err(|error| error.to_string())?;
    let call = Box::pin(rpc.call(address, rpc::Lane::Request, DESCRIBE, request));
    match rt::timeout_at(rt::now() + PROBE_TIMEOUT, call).await {
        Ok(Ok(bytes)) => match decode::<Result<Description, RpcError>>(&bytes) {
            Ok(Ok(description)) => Ok(description),
            Ok(Err(error)) | Err(error) => Err(format!("{address}: {error}")),
        },
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("{address} did not respond within {PROBE_TIMEOUT:?}")),
    }
}

fn voter_addresses(
    cluster: ClusterId,
    responses: &[Result<Description, String>],
) -> BTreeSet<SocketAddr> {
    let members = responses.iter().flatten().filter(|it| it.cluster_id == Some(cluster));
    members.flat_map(|it| &it.voters).filter_map(|it| it.address.parse().ok()).collect()
}

fn find_leader(cluster: ClusterId, descriptions: &[Description]) -> Result<Str, Obstacle> {
    let members: Vec<&Description> =
        descriptions.iter().filter(|it| it.cluster_id == Some(cluster)).collect();
    let Some(leader) = members.iter().find(|it| it.is_leader) else {
        return Err(match descriptions.iter().find(|it| it.is_leader) {
            Some(other) => Obstacle::OtherCluster(other.server.name.clone()),
            None if members.is_empty() => Obstacle::NoResponse,
            None => Obstacle::NoLeader,
        });
    };
    // Compare Raft IDs, because a server that has lost its files cannot use its former vote.
    let responds = |voter: &ServerInfo| members.iter().any(|it| it.server.raft_id == voter.raft_id);
    let responding = leader.voters.iter().filter(|voter| responds(voter)).count();
    let voters = leader.voters.len();
    if responding > voters / 2 {
        Ok(leader.server.name.clone())
    } else {
        Err(Obstacle::NoQuorum { responding, voters })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::server_probe::tests::{cluster_id, empty_server};

    /// Describes a server of a cluster whose voters are the servers 1 to `voters`. Server 1 leads.
    fn member(number: u64, voters: u64) -> Description {
        Description {
            cluster_id: Some(cluster_id(1)),
            has_log: true,
            voters: (1..=voters).map(|it| empty_server(it).server).collect(),
            is_leader: number == 1,
            ..empty_server(number)
        }
    }

    #[test]
    fn needs_the_leader_and_a_majority_of_the_same_cluster() {
        let foreign = |number| Description { cluster_id: Some(cluster_id(2)), ..member(number, 3) };
        let too_few = |responding, voters| Err(Obstacle::NoQuorum { responding, voters });
        let mut wiped = member(2, 3);
        wiped.server.raft_id = 22;
        for (descriptions, expected) in [
            (vec![member(1, 3), member(2, 3)], Ok(Str::from("s1"))),
            (vec![member(1, 5), member(2, 5), member(3, 5)], Ok(Str::from("s1"))),
            (vec![], Err(Obstacle::NoResponse)),
            (vec![empty_server(1), empty_server(2)], Err(Obstacle::NoResponse)),
            (vec![member(2, 3), member(3, 3)], Err(Obstacle::NoLeader)),
            (vec![foreign(1), foreign(2)], Err(Obstacle::OtherCluster("s1".into()))),
            (vec![member(1, 2)], too_few(1, 2)),
            (vec![member(1, 4), member(2, 4)], too_few(2, 4)),
            (vec![member(1, 3), member(1, 3)], too_few(1, 3)),
            (vec![member(1, 3), member(4, 3)], too_few(1, 3)),
            (vec![member(1, 3), foreign(2)], too_few(1, 3)),
            (vec![member(1, 3), wiped], too_few(1, 3)),
        ] {
            assert_eq!(find_leader(cluster_id(1), &descriptions), expected, "{descriptions:?}");
        }
    }
}
