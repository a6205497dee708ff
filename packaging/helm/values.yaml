# Values for HashiCorp's `consul` chart: a secure cluster that can peer. Set global.datacenter for
# each cluster. See docs/start/kubernetes.md.
global:
  name: consul
  image: proconsul:0.7.0
  peering:
    enabled: true
  tls:
    enabled: true
  acls:
    manageSystemACLs: true
  gossipEncryption:
    autoGenerate: true
server:
  replicas: 3
meshGateway:
  enabled: true
