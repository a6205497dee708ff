"""Installs the chart with Vault as the mesh CA. The server logs in with its service account."""

import json
import secrets
from pathlib import Path

from cluster import Cluster
from json_api import JsonApi
from release import IMAGE, NAMESPACE, Release
from system import assert_equal, spawn, wait_for
from workload import deploy, wait_for_response

POLICY = """
path "sys/mounts/mesh-*" { capabilities = ["create", "read", "update"] }
path "mesh-*" { capabilities = ["create", "read", "update", "delete", "list"] }
"""


def run_scenario(directory: Path, _is_oracle: bool) -> None:
    cluster = Cluster(directory, "solo", 1)
    vault = start_vault(directory, cluster)
    ca = {"address": vault.url, "rootPKIPath": "mesh-root", "intermediatePKIPath": "mesh-signing"}
    roles = {"consulServerRole": "consul", "consulClientRole": "unused"}
    backend = {"vault": {"enabled": True, "connectCA": ca, **roles}}
    values = {"global": {"name": "consul", "image": IMAGE, "secretsBackend": backend}}
    release = Release(cluster, json.dumps(values))
    deploy(cluster, "api")
    wait_for_response("api in solo 200", deploy(cluster, "web"), "http://api.virtual.consul")
    [root] = release.get("/v1/connect/ca/roots")["Roots"]
    vault_root = vault.get("/v1/mesh-root/cert/ca")["data"]["certificate"]
    assert_equal(root["RootCert"].strip(), vault_root.strip())
    release.assert_no_container_restarted()


def start_vault(directory: Path, cluster: Cluster) -> JsonApi:
    address = f"{cluster.network.node_address}:8200"
    token = secrets.token_hex()
    command = ["vault", "server", "-dev", "-dev-no-store-token", f"-dev-listen-address={address}"]
    spawn(directory / "vault.log", command, VAULT_DEV_ROOT_TOKEN_ID=token)
    vault = JsonApi(f"http://{address}", token)
    wait_for("Vault", lambda: vault.get("/v1/sys/mounts/secret"))
    vault.send("PUT", "/v1/sys/policy/mesh", {"policy": POLICY})
    vault.send("PUT", "/v1/sys/auth/kubernetes", {"type": "kubernetes"})
    config = {
        "kubernetes_host": cluster.kube.url,
        "kubernetes_ca_cert": cluster.kube.ca_file.read_text(),
        "token_reviewer_jwt": cluster.kube.create_token_reviewer(),
        "disable_local_ca_jwt": True,
    }
    vault.send("PUT", "/v1/auth/kubernetes/config", config)
    role = {
        "bound_service_account_names": "consul-server",
        "bound_service_account_namespaces": NAMESPACE,
        "token_policies": "mesh",
    }
    vault.send("PUT", "/v1/auth/kubernetes/role/consul", role)
    return vault
