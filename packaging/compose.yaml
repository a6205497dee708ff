# Two peered clusters with mutual TLS, gossip encryption and default-deny ACLs. `web` in west calls
# `api` in east. See docs/start/containers.md.
name: proconsul

x-image: &image
  image: ${PROCONSUL_IMAGE:-proconsul:0.7.0}
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-server: &server
  <<: *image
  environment:
    # A published port cannot reach a listener on the container's loopback address.
    CONSUL_LOCAL_CONFIG: '{"addresses": {"http": "0.0.0.0"}}'

# Saves a service's token in its sidecar's volume, unless that has a valid one, and exits.
x-token: &token
  <<: *image
  restart: on-failure
  entrypoint:
    - docker-entrypoint.sh
    - sh
    - -ec
    - |
      export CONSUL_HTTP_ADDR=$$1:8500
      export CONSUL_HTTP_TOKEN_FILE=/server/.config/consul/tokens/management.token
      until consul acl token read -self >/dev/null; do sleep 2; done
      cd /consul/data && umask 077
      if ! consul acl token read -self -token-file service.token >/dev/null 2>&1; then
        token=$$(consul acl token create -service-identity "$$2" -format json)
        printf %s "$$token" | jq -er .SecretID >new.token
        mv new.token service.token
      fi
    - token

# A sidecar has only its service's token. Applications get no volume.
x-sidecar: &sidecar
  <<: *image
  environment:
    CONSUL_HTTP_TOKEN_FILE: /consul/data/service.token
  restart: on-failure
  entrypoint:
    - docker-entrypoint.sh
    - sh
    - -c
    - until consul acl token read -self >/dev/null; do sleep 2; done; exec consul "$$@"
    - sidecar

services:
  east:
    <<: *server
    # With -bind, the server adopts the address of a new container.
    command: cluster init -datacenter east -node east-1 -bind eth0
    ports: ["127.0.0.1:${EAST_PORT:-8500}:8500"]
    volumes: ["east:/consul/data"]

  west:
    <<: *server
    command: cluster init -datacenter west -node west-1 -bind eth0
    ports: ["127.0.0.1:${WEST_PORT:-9500}:8500"]
    volumes: ["west:/consul/data"]

  # Peers the clusters unless they are peered, and exits.
  peer:
    <<: *image
    depends_on: [east, west]
    restart: on-failure
    volumes: ["east:/east:ro", "west:/west:ro"]
    command:
      - sh
      - -ec
      - |
        on() {
          cluster=$$1 && shift
          CONSUL_HTTP_ADDR=$$cluster:8500 \
            CONSUL_HTTP_TOKEN_FILE=/$$cluster/.config/consul/tokens/management.token consul "$$@"
        }
        until on east peering list && peers=$$(on west peering list -format json); do sleep 2; done
        if ! printf %s "$$peers" | jq -e 'any(.Name == "east")' >/dev/null; then
          on east peering generate-token -name west -export api -allow web \
            -server-external-addresses east:8503 |
            on west peering establish -name east -peering-token -
        fi

  api:
    <<: *image
    depends_on: [east]
    network_mode: service:east
    command:
      - sh
      - -ec
      - |
        echo 'Hello from api in east' >/tmp/index.html
        exec busybox httpd -f -p 127.0.0.1:9001 -h /tmp

  api-token:
    <<: *token
    depends_on: [east]
    volumes: ["east:/server:ro", "api:/consul/data"]
    command: east api

  api-sidecar:
    <<: *sidecar
    depends_on: [east]
    network_mode: service:east
    volumes: ["api:/consul/data"]
    command: connect run api -port 9001 -protocol http

  web:
    <<: *image
    depends_on: [west]
    network_mode: service:west
    command: [sh, -c, "while sleep 2; do curl -sS -m 5 http://127.0.0.1:9100/; done"]

  web-token:
    <<: *token
    depends_on: [west]
    volumes: ["west:/server:ro", "web:/consul/data"]
    command: west web

  web-sidecar:
    <<: *sidecar
    depends_on: [west]
    network_mode: service:west
    volumes: ["web:/consul/data"]
    command: connect run web -upstream peer:east/api:9100

volumes:
  east:
  west:
  api:
  web:
