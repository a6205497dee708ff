//! Tells voters of a `peers.json` recovery that they have missed, while the recovered cluster has
//! no leader and may need their votes. Once it has one, autopilot tells all other servers.

use std::time::Duration;

use futures_util::future::join_all;
use raft::{Consensus, rt};
use throttle::KeyedLogThrottle;

use crate::{replica::Replica, tasks::Tasks};

const OFFER_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) fn start(replica: &Replica, tasks: &Tasks) {
    let consensus = replica.consensus().clone();
    let stop = tasks.clone();
    tasks.spawn(async move {
        tokio::select! {
            biased;
            () = stop.stopping() => {}
            () = offer_while_leaderless(&consensus) => {}
        }
    });
}

async fn offer_while_leaderless(consensus: &Consensus) {
    let mut leader = consensus.watch_leader();
    let log = KeyedLogThrottle::default();
    while leader.wait_for(Option::is_none).await.is_ok() {
        let identity = consensus.identity();
        let others = identity.voters.iter().filter(|it| it.raft_id != identity.server.raft_id);
        let offers: Vec<_> = others.clone().map(|it| consensus.offer_recovery(it)).collect();
        let names: Vec<_> = others.map(|it| &it.name).collect();
        for (outcome, server) in join_all(offers).await.into_iter().zip(names) {
            if let Err(error) = outcome
                && log.is_due(&error, rt::now())
            {
                tracing::warn!(%server, error, "a voter is not available to the recovered cluster");
            }
        }
        rt::sleep(OFFER_INTERVAL).await;
    }
}
