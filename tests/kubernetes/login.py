"""Logs in over gRPC with service account tokens, which a real kube-apiserver reviews."""

import os
import re
import subprocess
from pathlib import Path

from control_plane import ControlPlane
from json_api import JsonApi
from system import Json, assert_equal, spawn, wait_for

MANAGEMENT_TOKEN = "5a1f6a0e-6f5e-4c0b-9d57-0c5d3c1e7b42"
METHOD = "kubernetes"
NODE = "node-virtual"
PROXY = "web-sidecar-proxy"


def run_scenario(directory: Path, _is_oracle: bool) -> None:
    kube = ControlPlane(directory / "kubernetes", "10.1.0.1", "10.1.2.0/24")
    for account in ("web", "unbound", "deleted"):
        kube.kubectl("create", "serviceaccount", account)
    consul = start_server(directory)
    create_auth_method(consul, kube)
    proxy = {"Kind": "connect-proxy", "Service": PROXY, "Port": 20000}
    service = proxy | {"Proxy": {"DestinationServiceName": "web"}}
    registration = {"Node": NODE, "Address": "10.1.0.1", "Service": service}
    consul.send("PUT", "/v1/catalog/register", registration)

    rejected = {
        "malformed": ("not-a-jwt", "Unauthenticated"),
        "audience": (kube.create_jwt("web", "--audience=other"), "Unauthenticated"),
        "deleted": (kube.create_jwt("deleted"), "Unauthenticated"),
        "unbound": (kube.create_jwt("unbound"), "PermissionDenied"),
    }
    kube.kubectl("delete", "serviceaccount", "deleted")
    for name, (jwt, code) in rejected.items():
        assert_equal(read_login_error(directory / f"{name}.log", jwt), code)
    assert_equal(list_tokens(consul), [])

    log = directory / "web.log"
    client = start_client(log, kube.create_jwt("web"))
    wait_for("the login", lambda: "relay is ready" in log.read_text())
    assert "bootstrap: web in dc1" in log.read_text(), log.read_text()
    [token] = list_tokens(consul)
    assert_equal(token["ServiceIdentities"], [{"ServiceName": "web"}])
    assert_equal(token["Description"], f'token created via login: {{"pod":"{PROXY}"}}')
    client.terminate()
    wait_for("the logout", lambda: assert_equal(list_tokens(consul), []))


def start_server(directory: Path) -> JsonApi:
    config = directory / "consul.hcl"
    config.write_text(f"""
        disable_update_check = true
        acl {{
          enabled = true
          default_policy = "deny"
          tokens {{ initial_management = "{MANAGEMENT_TOKEN}" }}
        }}
    """)
    command = [os.environ["CONSUL_BINARY"], "agent", "-dev", f"-config-file={config}"]
    spawn(directory / "consul.log", command)
    consul = JsonApi("http://127.0.0.1:8500", MANAGEMENT_TOKEN)
    wait_for("the management token", lambda: consul.get("/v1/acl/token/self"))
    return consul


def create_auth_method(consul: JsonApi, kube: ControlPlane) -> None:
    config = {
        "Host": kube.url,
        "CACert": kube.ca_file.read_text(),
        "ServiceAccountJWT": kube.create_token_reviewer(),
    }
    method = {"Name": METHOD, "Type": "kubernetes", "Config": config}
    consul.send("PUT", "/v1/acl/auth-method", method)
    rule = {
        "AuthMethod": METHOD,
        "Selector": "serviceaccount.name != unbound",
        "BindType": "service",
        "BindName": "${serviceaccount.name}",
    }
    consul.send("PUT", "/v1/acl/binding-rule", rule)


def start_client(log: Path, jwt: str) -> subprocess.Popen[bytes]:
    flags = ["-addresses=127.0.0.1", "-port=8502", f"-auth-method={METHOD}"]
    flags += [f"-node={NODE}", f"-proxy={PROXY}"]
    return spawn(log, [os.environ["DATAPLANE_CLIENT"], *flags], BEARER_TOKEN=jwt)


def read_login_error(log: Path, jwt: str) -> str:
    """Returns the gRPC status of the first failed login."""
    client = start_client(log, jwt)
    error = wait_for(
        f"an error in {log.name}", lambda: re.search(r"code = (\w+) ", log.read_text())
    )
    client.kill()
    return error[1]


def list_tokens(consul: JsonApi) -> Json:
    return consul.get(f"/v1/acl/tokens?authmethod={METHOD}")
