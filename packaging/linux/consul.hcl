# Agent configuration. Files in this directory are loaded in alphabetical order.
# Reference: /usr/share/doc/proconsul/docs/reference/configuration.md
# After a change:   consul validate /etc/consul.d && systemctl restart consul

data_dir = "/opt/consul"

# Run as a single server with persistent storage.
server    = true
bootstrap = true

# The name of this cluster's datacenter.
#datacenter = "dc1"

# The address to bind to. Required if the machine has several.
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
