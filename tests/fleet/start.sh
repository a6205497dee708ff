#!/bin/sh
# Starts the Consul fleet that tests/tests/migration/fleet.rs describes. It must run in network and
# mount namespaces of its own, with bin/ first in the PATH.
# shellcheck disable=SC2029 # Remote commands are meant to be expanded here.
set -eu
cd "$FLEET_DIR"

retry() {
  deadline=$(($(date +%s) + 60))
  while [ "$(date +%s)" -lt "$deadline" ]; do
    if "$@" 2>retry.log; then return; fi
    sleep 0.5
  done
  cat retry.log >&2
  return 1
}

# connect HOST BRIDGE ADDRESS
connect() {
  ssh "$1" "ip link add $2 type veth peer name $1-$2 netns $$ &&
    ip address add $3/24 dev $2 && ip link set $2 up"
  ip link set "$1-$2" master "$2" up
}

# host NAME DATACENTER ADDRESS, with the rest of its configuration on stdin
host() {
  dir=$FLEET_DIR/hosts/$1
  mkdir -p "$dir/bin" "$dir/etc/consul.d" "$dir/opt/consul" "$dir/run"
  ln -s "$1" "hosts/$3"
  ln -s "$FLEET_CONSUL" "$dir/bin/consul"
  ln -s "$FLEET_PROCONSUL" "$dir/proconsul"
  touch "$dir/netns" "$dir/signal"
  unshare --net="$dir/netns" ip link set lo up
  connect "$1" "$2" "$3"
  cat >"$dir/etc/consul.d/role.hcl"
  cat >"$dir/etc/consul.d/consul.hcl" <<EOF
node_name = "$1"
datacenter = "$2"
data_dir = "$dir/opt/consul"
bind_addr = "$3"
encrypt = "$gossip_key"
retry_interval = "1s"
disable_update_check = true
ports { grpc = 8502, grpc_tls = 8503 }
connect { enabled = true }
peering { enabled = true }
acl { enabled = true, default_policy = "deny", enable_token_persistence = true }
tls {
  defaults { ca_file = "$FLEET_DIR/consul-agent-ca.pem", verify_outgoing = true }
  internal_rpc { verify_server_hostname = true }
}
EOF
}

certificate() {
  echo "tls { defaults {
    cert_file = \"$FLEET_DIR/$1-consul-0.pem\", key_file = \"$FLEET_DIR/$1-consul-0-key.pem\"
  }, internal_rpc { verify_incoming = true } }"
}

# api HOST METHOD PATH BODY
api() {
  printf %s "$4" | ssh "$1" "curl -sS --noproxy '*' --fail-with-body -X $2 --data-binary @- \
    -H 'X-Consul-Token: $CONSUL_HTTP_TOKEN' 127.0.0.1:8500/v1/$3"
}

entry() { retry api "$1" PUT config "$2"; }

# token HOST FLAGS…
token() {
  on=$1
  shift
  retry ssh "$on" consul acl token create "$@" | sed -n 's/^SecretID: *//p' | grep .
}

# envoy HOST NAME TOKEN FLAGS
envoy() {
  admin_port=$((admin_port + 1))
  retry ssh "$1" "consul connect envoy -token $3 -admin-bind 0.0.0.0:$admin_port $4 \
    -grpc-addr 127.0.0.1:8502 -bootstrap >$2.json"
  ssh "$1" "exec '$FLEET_ENVOY' -c $2.json --concurrency 1 --disable-hot-restart >$2.log 2>&1" &
}

# upstream SERVICE PEER PORT
upstream() {
  echo '{"DestinationName": "'"$1"'", "DestinationPeer": "'"$2"'", "LocalBindPort": '"$3"',
    "LocalBindAddress": "0.0.0.0", "MeshGateway": {"Mode": "local"}}'
}

# service HOST NAME PORT UPSTREAMS
service() {
  secret=$(token "$1" -service-identity "$2")
  ssh "$1" "exec '$FLEET_SERVE_HTTP' $3" &
  CONSUL_HTTP_TOKEN=$secret retry api "$1" PUT agent/service/register '{
    "Name": "'"$2"'", "Port": '"$3"', "Connect": {"SidecarService": {
      "Check": {"TCP": "127.0.0.1:21000", "Interval": "2s"}, "Proxy": {"Upstreams": ['"$4"']}}}}'
  envoy "$1" "$2" "$secret" "-sidecar-for $2"
}

# gateway HOST LAN_ADDRESS WAN_ADDRESS
gateway() {
  connect "$1" wan "$3"
  entry "$1" '{"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}}'
  retry api "$1" PUT acl/policy '{"Name": "gateway", "Rules": "mesh = \"write\"\npeering = \"read\""}'
  secret=$(token "$1" -service-identity mesh-gateway -policy-name gateway)
  envoy "$1" gateway "$secret" \
    "-gateway mesh -register -address $2:8443 -wan-address $3:8443 -bind-address all=0.0.0.0:8443"
}

# share HOST SERVICE PEER SOURCES
share() {
  consumers='"Consumers": [{"Peer": "'$3'"}]'
  entry "$1" '{"Kind": "exported-services", "Name": "default",
    "Services": [{"Name": "'"$2"'", '"$consumers"'}, {"Name": "probe", '"$consumers"'}]}'
  entry "$1" '{"Kind": "service-intentions", "Name": "'"$2"'", "Sources": ['"$4"']}'
}

# peer ACCEPTOR ITS_DATACENTER DIALER ITS_DATACENTER
peer() {
  secret=$(retry ssh "$1" consul peering generate-token -name "$4")
  retry ssh "$3" consul peering establish -name "$2" -peering-token "$secret"
}

for bridge in east west wan; do ip link add "$bridge" up type bridge; done
ip address add 10.1.0.254/24 dev east
ip address add 10.2.0.254/24 dev west
admin_port=19000
gossip_key=$("$FLEET_CONSUL" keygen)
"$FLEET_CONSUL" tls ca create
"$FLEET_CONSUL" tls cert create -server -dc east
"$FLEET_CONSUL" tls cert create -client -dc east
"$FLEET_CONSUL" tls cert create -server -dc west

servers=$(seq "$FLEET_SERVERS")
join="retry_join = [$(seq -s, -f '"10.1.0.%g"' "$FLEET_SERVERS")]"
management="acl { tokens { initial_management = \"$CONSUL_HTTP_TOKEN\" } }"
for n in $servers; do
  host "server$n" east "10.1.0.$n" <<EOF
server = true
bootstrap_expect = $FLEET_SERVERS
auto_encrypt { allow_tls = true }
addresses { grpc_tls = "0.0.0.0" }
$join
$management
$(certificate east-server)
EOF
  ssh "server$n" systemctl enable --now consul
done
host peer west 10.2.0.1 <<EOF
server = true
bootstrap = true
client_addr = "0.0.0.0"
$management
$(certificate west-server)
EOF
ssh peer systemctl enable --now consul
for n in $servers; do
  secret=$(token server1 -node-identity "server$n:east")
  retry ssh "server$n" consul acl set-agent-token agent "$secret"
done
# Real data directories have been through reloads and restarts, which rewrite Consul's files.
for n in $servers; do
  retry ssh "server$n" consul reload
done
for n in $servers; do
  ssh "server$n" 'systemctl stop consul && systemctl enable --now consul'
done
retry ssh peer consul acl set-agent-token agent "$(token peer -node-identity peer:west)"

for n in 1 2 3; do
  tls='auto_encrypt { tls = true }'
  [ "$n" != 2 ] || tls=$(certificate east-client)
  host "client$n" east "10.1.0.1$n" <<EOF
client_addr = "0.0.0.0"
acl { tokens { agent = "$(token server1 -node-identity "client$n:east")" } }
$join
$tls
EOF
  ssh "client$n" systemctl enable --now consul
done

gateway client2 10.1.0.12 10.9.0.1
gateway peer 10.2.0.1 10.9.0.2
service client2 api 8081 ''
if [ "$FLEET_DIALER" = west ]; then peer client1 east peer west; else peer peer west client1 east; fi
share client1 api west '{"Name": "web", "Action": "allow"},
  {"Name": "shop", "Peer": "west", "Action": "allow"}'
share peer shop east '{"Name": "web", "Peer": "east", "Action": "allow"}'
service client1 web 8080 "$(upstream api '' 9001), $(upstream shop west 9002)"
service peer shop 8082 "$(upstream api east 9001)"
retry api client3 PUT agent/service/register \
  '{"Name": "batch", "Port": 80, "Check": {"TCP": "10.1.0.11:8500", "Interval": "10s"},
    "Connect": {"SidecarService": {}}}'
# The agents with Envoys are not reloaded. Consul would add the default checks to their sidecars, and
# reset those to critical whenever a server stops.
retry ssh client3 consul reload
ssh client3 'systemctl stop consul && systemctl enable --now consul'
