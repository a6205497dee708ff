acl { infer_tenancy = true }
peering { use_https_proxy = false }
agent_ca { token_rotation_period = "240h" }
