//! The parts of an agent that the server of Consul's RPC protocol needs.

use std::sync::Arc;

use super::Agent;

impl Agent {
    /// Passes the connections of Consul's client agents to `handler`. Has no effect on a client
    /// agent, which has no RPC listener.
    pub fn serve_consul_agents(&self, handler: Arc<dyn rpc::ConsulHandler>) {
        if let Some(listener) = &self.shared.node.rpc_listener {
            listener.serve_consul_agents(handler);
        }
    }

    /// Returns the operator's CA certificates for RPC, as PEM.
    pub fn rpc_ca_pems(&self) -> Vec<String> {
        let (authority, _) = self.shared.node.rpc_tls.credentials();
        authority.map(|bundle| bundle.to_pems()).unwrap_or_default()
    }
}
