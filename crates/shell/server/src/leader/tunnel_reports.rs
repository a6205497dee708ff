//! Keeps the stored tunnels of mesh gateways true.
//!
//! A gateway repeats its report, which restores a row that a deregistration or a restore has lost.
//! The leader commits only changes, and removes a row that is no longer repeated: the kernel keeps
//! passing the TCP check of a frozen gateway, and an Envoy may take over a registration.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use model::{Str, peering::TUNNEL_REPORT_LIFETIME};
use parking_lot::Mutex;
use raft::rt::{self, Instant};
use state::{Accepted, Command, GatewayId, Key, Store, TUNNELS_VERSION, TableId, tunnels};

use crate::{replica::Replica, tasks::Term};

const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct TunnelReports {
    /// Time of the last report of each gateway that has a row.
    received_at: Mutex<BTreeMap<Key, Instant>>,
}

impl TunnelReports {
    /// Notes an authorized report. Returns the reply if there is nothing to commit.
    pub(crate) fn receive(
        &self,
        store: &Store,
        gateway: &GatewayId,
        peerings: Option<&BTreeSet<Str>>,
    ) -> Option<Accepted> {
        if store.apply_version() < TUNNELS_VERSION || !tunnels::is_registered(store, gateway) {
            return Some(Accepted::Bool(false));
        }
        if let Some(at) = self.received_at.lock().get_mut(&gateway.key()) {
            *at = rt::now();
        }
        (tunnels::reported(store, gateway) == peerings).then_some(Accepted::Bool(true))
    }

    /// Removes the rows of silent gateways until the term ends.
    pub(crate) async fn expire(&self, replica: &Replica, term: &Term) {
        // Another leader may have received reports since this server's last term.
        self.received_at.lock().clear();
        loop {
            let mut changes = replica.consensus().watch_tables(&[TableId::GatewayTunnels]);
            let gateways = tunnels::reporting_gateways(&replica.store());
            let is_idle = gateways.is_empty();
            for gateway in self.silent(gateways, rt::now()) {
                let command = Command::GatewayTunnelsPut { gateway, peerings: None };
                if let Err(error) = replica.command(command).await {
                    tracing::debug!(%error, "failed to remove a gateway's tunnels; retrying");
                }
            }
            let continues = if is_idle {
                term.next_change(&mut changes, false).await
            } else {
                term.sleep(EXPIRY_INTERVAL).await
            };
            if !continues {
                return;
            }
        }
    }

    /// Returns those of `gateways` whose report is overdue, and forgets all other gateways.
    fn silent(&self, mut gateways: Vec<GatewayId>, now: Instant) -> Vec<GatewayId> {
        let mut received_at = self.received_at.lock();
        let previous = std::mem::take(&mut *received_at);
        gateways.retain(|gateway| {
            let at = previous.get(&gateway.key()).copied().unwrap_or(now);
            received_at.insert(gateway.key(), at);
            now >= at + TUNNEL_REPORT_LIFETIME
        });
        gateways
    }
}

#[cfg(test)]
mod tests {
    use model::Tenancy;
    use serde_json::json;
    use state::{Envelope, FORMAT, RequestId};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeated_report_is_not_committed_and_a_silent_one_expires() {
        let tenancy = Tenancy::default();
        let gateway = GatewayId { tenancy, service: "g".into(), node: "N".into(), id: "g".into() };
        let sites: BTreeSet<Str> = ["east".into()].into();
        let register = json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": "N", "Address": "10.0.0.1", "Datacenter": "dc1"},
            "service": {"Kind": "mesh-gateway", "ID": "g", "Service": "g", "Port": 8443},
        }});
        let commands = [
            Command::RaiseApplyVersion { version: TUNNELS_VERSION },
            serde_json::from_value(register).unwrap(),
            Command::GatewayTunnelsPut { gateway: gateway.clone(), peerings: Some(sites.clone()) },
        ];
        let reports = TunnelReports::default();
        let mut store = Store::default();
        let replies = [Some(Accepted::Bool(false)), None, Some(Accepted::Bool(true))];
        for ((index, command), reply) in (2..).zip(commands).zip(replies) {
            let request_id = RequestId(index, 1);
            store.apply(index, &Envelope { format: FORMAT, now: index, request_id, command });
            assert_eq!(reports.receive(&store, &gateway, Some(&sites)), reply);
        }
        let silent = || reports.silent(tunnels::reporting_gateways(&store), rt::now()).len();
        assert_eq!(silent(), 0);
        tokio::time::advance(TUNNEL_REPORT_LIFETIME).await;
        assert_eq!(silent(), 1);
        reports.receive(&store, &gateway, Some(&sites));
        assert_eq!(silent(), 0);
    }
}
