# Agent configuration. Files in this directory are loaded in alphabetical order.
# Reference: /usr/share/doc/proconsul/docs/reference/configuration.md
# After a change: sudo -u consul consul validate /etc/consul.d && sudo systemctl restart consul

data_dir = "/opt/consul"

# `sudo consul cluster init` and `sudo consul cluster join TOKEN` set up a secure cluster. They write
# cluster.hcl and cluster-secrets.hcl beside this file, which then needs no change.
#
# Otherwise, choose a role before the first start. Without one, this is a client agent that has no
# servers.
# Guide: /usr/share/doc/proconsul/docs/operations/deployment.md
#
#   Client agent:         retry_join
#   Server of a cluster:  server, bootstrap_expect and retry_join
#   Single server:        server alone. It elects itself, and cannot join another cluster later.
#server = true
#bootstrap_expect = 3
#retry_join = ["10.9.0.1", "10.9.0.2", "10.9.0.3"]

# The gossip key, from `consul keygen`. All agents of a cluster need the same key.
#encrypt = "..."

# The name of this cluster's datacenter.
#datacenter = "dc1"

# The address for traffic between agents, on ports 8300 to 8302; all interfaces by default. Without
# ACLs or tls.internal_rpc, any host that reaches port 8300 can act as a server.
#bind_addr = "10.9.0.1"

# Cluster peering. Peers connect to port 8503, so set addresses.grpc_tls to an address that they can
# reach. Keep the HTTP API on 127.0.0.1: without ACLs, any client has full access.
peering {
  enabled = true
}
#addresses {
#  grpc_tls = "10.9.0.1"
#}

# The web UI, at http://127.0.0.1:8500/ui/
ui_config {
  enabled = true
}
