//! Detects a client agent that has joined a cluster whose servers run Consul.
//!
//! Such an agent can sync nothing. As a live member, it would keep its instances in the catalog
//! with their last status.

use std::time::Duration;

use model::member::Members;
use tokio::{sync::watch, time::timeout};

use super::role::has_consul_server;

/// Time for gossip to deliver the tags of servers that have just become active.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Returns `true` if the pool has Consul servers, and no Proconsul server other than standbys.
///
/// A failed Proconsul server counts too, so that a stray Consul server cannot stop the client
/// agents during an outage.
fn is_consul_cluster(members: &Members) -> bool {
    has_consul_server(members)
        && members.values().all(|member| member.server_address().is_none() || member.is_standby())
}

/// Returns `true` once only Consul has served the pool for [`GRACE_PERIOD`], or `false` if gossip
/// stops.
pub(super) async fn detect(mut members: watch::Receiver<Members>) -> bool {
    while members.wait_for(is_consul_cluster).await.is_ok() {
        match timeout(GRACE_PERIOD, members.wait_for(|it| !is_consul_cluster(it))).await {
            Ok(Ok(_)) => {}
            Ok(Err(_)) => break,
            Err(_) => return true,
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::member::{
        Member,
        MemberStatus::{self, Alive, Failed},
    };

    use super::*;

    const CONSUL: &str = "role=consul port=8300";
    const ACTIVE: &str = "role=consul port=8300 impl=proconsul";
    const STANDBY: &str = "role=consul port=8300 impl=proconsul standby=1";

    fn pool(servers: &[(&str, MemberStatus)]) -> Members {
        let members = servers.iter().map(|&(name, status)| {
            let pairs = name.split(' ').filter_map(|pair| pair.split_once('='));
            let tags = pairs.map(|(key, value)| (key.into(), value.into())).collect();
            let address = ([127, 0, 0, 1], 1).into();
            (
                name.into(),
                Arc::new(Member { name: name.into(), address, tags, status, versions: [0; 6] }),
            )
        });
        Arc::new(members.collect())
    }

    #[tokio::test(start_paused = true)]
    async fn detects_only_a_cluster_that_consul_serves() {
        for (members, expected) in [
            (pool(&[(CONSUL, Alive)]), true),
            (pool(&[(CONSUL, Alive), (STANDBY, Alive)]), true),
            (pool(&[(CONSUL, Alive), (ACTIVE, Alive)]), false),
            (pool(&[(CONSUL, Alive), (ACTIVE, Failed)]), false),
            (pool(&[(CONSUL, Failed)]), false),
        ] {
            let (sender, receiver) = watch::channel(members);
            let is_detected = timeout(GRACE_PERIOD * 2, detect(receiver)).await == Ok(true);
            assert_eq!(is_detected, expected, "{:?}", sender.borrow().keys());
        }
    }
}
