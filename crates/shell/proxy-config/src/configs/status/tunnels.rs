//! The tunnels that a built-in mesh gateway reports. They last no longer than its stream.

use model::{
    agent::ScopedId, mesh::proxy_status::ProxyStatus, peering::TUNNEL_REPORT_LIFETIME,
    tunnel::TunnelStatus,
};
use tokio::time::Instant;

use super::StatusBoard;
use crate::configs::proxy_key::ProxyKey;

impl StatusBoard {
    pub(in crate::configs) fn record_tunnels(&self, id: &ScopedId, mut tunnels: Vec<TunnelStatus>) {
        ProxyStatus::truncate_tunnels(&mut tunnels);
        let mut records = self.records.lock();
        let record = records.by_proxy.get_mut(&ProxyKey::Local(id.clone()));
        if let Some(stream) = record.and_then(|record| record.streams.values_mut().next_back()) {
            stream.tunnels = Some((Instant::now() + TUNNEL_REPORT_LIFETIME, tunnels));
            self.changed.notify_one();
        }
    }
}
