node_id = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"
acl {
  enabled = true
  default_policy = "deny"
  tokens { initial_management = "root" }
}
connect {
  enabled = true
  ca_config { cluster_id = "cccccccc-cccc-cccc-cccc-cccccccccccc" }
}
