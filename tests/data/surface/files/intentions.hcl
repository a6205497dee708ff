Kind = "service-intentions"
Name = "web"
Sources = [{ Name = "shop", Peer = "east", Action = "allow" }]
