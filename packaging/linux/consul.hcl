# Configuration of the agent. All files of this folder are read, in the order of their names.
# Every setting: /usr/share/doc/proconsul/docs/reference/configuration.md
# After a change:   consul validate /etc/consul.d && systemctl restart consul

data_dir = "/opt/consul"

# One server that keeps its data.
server    = true
bootstrap = true

# The name of this cluster's datacenter.
#datacenter = "dc1"

# The address of this machine in its network. Needed when it has several.
#bind_addr = "10.9.0.1"

# Peering with other clusters. They come in on port 8503, which has to listen where they can reach it.
# The HTTP API stays on 127.0.0.1: whoever reaches it may do everything.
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
