service_prefix "" { policy = "read" }
service "web" {
  policy = "write"
  intentions = "read"
}
key_prefix "app/" { policy = "list" }
node_prefix "" { policy = "read" }
operator = "read"
peering = "write"
