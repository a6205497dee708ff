server = true
bootstrap_expect = 1
datacenter = "eu-west"
data_dir = "data"
bind_addr = "127.0.0.1"
client_addr = "127.0.0.1"
log_level = "warn"
log_json = true
node_meta { rack = "r1" }
ports { http = 8500 dns = 8600 grpc = 8502 grpc_tls = 8503 }
peering { enabled = true }
connect { enabled = true }
ui_config { enabled = true }
dns_config {
  allow_stale = true
  service_ttl { "*" = "5s" }
}
limits {
  http_max_conns_per_client = 400
  request_limits { mode = "permissive" read_rate = 100 write_rate = 10.5 }
}
telemetry { prometheus_retention_time = "1m" disable_hostname = true }
performance { raft_multiplier = 1 }
auto_reload_config = true
