"""Installs the chart with only the image set: one server, without ACLs and TLS."""

import base64
import json
from pathlib import Path

from cluster import Cluster
from container import Container
from control_plane import ISSUER
from release import IMAGE, Release, consul_resource
from system import announce, assert_equal
from workload import DENIED, deploy, expect_no_failed_call, wait_for_response

API_RESPONSE = "api in solo 200"


def run_scenario(directory: Path, is_oracle: bool) -> None:
    cluster = Cluster(directory, "solo", 1)
    release = Release(cluster, json.dumps({"global": {"image": IMAGE}}))
    release.sync(consul_resource("ServiceDefaults", "api", {"protocol": "http"}))
    deploy(cluster, "api")
    web = deploy(cluster, "web")
    wait_for_response(API_RESPONSE, web, "http://api.virtual.consul")
    # The dataplane sends this name to the server first, which must leave it to the cluster's DNS.
    wait_for_response(API_RESPONSE, web, "http://api")
    if not is_oracle:
        resolver = {"prioritizeByLocality": {"mode": "failover"}}
        release.sync(consul_resource("ServiceResolver", "api", resolver))
        release.wait_for_trace("web", "api")

    address = web.execute("getent", "hosts", "api").split()[0]
    with expect_no_failed_call(API_RESPONSE, web, f"http://{address}", is_oracle):
        announce("restarting the server")
        cluster.delete_pods(release.servers())
        cluster.wait_for_pod("component", "server")
        permission = {"action": "deny", "http": {"pathPrefix": "/admin"}}
        source = {"name": "web", "permissions": [permission]}
        intentions = {"destination": {"name": "api"}, "sources": [source]}
        release.sync(consul_resource("ServiceIntentions", "api", intentions))
        wait_for_response(DENIED, web, "http://api.virtual.consul/admin")
    check_lua_extension(release, web)
    if not is_oracle:
        # Under default allow, Consul admits a call without a JWT.
        check_jwt_rule(release, web)
        warnings = [line.split(": ")[0] for line in release.configuration_warnings()]
        assert_equal(warnings, ["the HTTP API listens on 0.0.0.0:8500 without access control"])
    release.assert_no_container_restarted()


def check_lua_extension(release: Release, web: Container) -> None:
    script = 'function envoy_on_response(handle) handle:headers():replace(":status", "203") end'
    arguments = {"proxyType": "connect-proxy", "listener": "inbound", "script": script}
    extension = {"name": "builtin/lua", "required": True, "arguments": arguments}
    defaults = {"protocol": "http", "envoyExtensions": [extension]}
    release.apply(consul_resource("ServiceDefaults", "api", defaults))
    wait_for_response("api in solo 203", web, "http://api")
    release.apply(consul_resource("ServiceDefaults", "api", {"protocol": "http"}))
    wait_for_response(API_RESPONSE, web, "http://api")


def check_jwt_rule(release: Release, web: Container) -> None:
    """Requires a JWT that the cluster's API server has issued for the audience `api`."""
    kube = release.kube
    keys = base64.b64encode(kube.kubectl("get", "--raw=/openid/v1/jwks").encode()).decode()
    provider = {"issuer": ISSUER, "audiences": ["api"], "jsonWebKeySet": {"local": {"jwks": keys}}}
    release.sync(consul_resource("JWTProvider", "cluster", provider))
    jwt = {"providers": [{"name": "cluster"}]}
    permission = {"action": "allow", "http": {"pathPrefix": "/"}, "jwt": jwt}
    sources = [{"name": "web", "permissions": [permission]}]
    intentions = {"destination": {"name": "api"}, "sources": sources}
    release.apply(consul_resource("ServiceIntentions", "api", intentions))
    wait_for_response(DENIED, web, "http://api")
    for audience, expected in (("api", API_RESPONSE), ("other", DENIED)):
        bearer = kube.create_jwt("web", f"--audience={audience}")
        wait_for_response(expected, web, "http://api", "--oauth2-bearer", bearer)
