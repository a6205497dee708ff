"""The real etcd, kube-apiserver and kube-controller-manager of one cluster."""

import base64
import json
import secrets
from pathlib import Path

from json_api import JsonApi
from system import Json, run, spawn, wait_for

ISSUER = "https://kubernetes.default.svc.cluster.local"
# The node controllers are omitted because they would evict the pods of a node without a kubelet.
CONTROLLERS = (
    "deployment,replicaset,statefulset,job,endpoint,endpointslice,garbagecollector,"
    "serviceaccount,serviceaccount-token,root-ca-cert-publisher"
)


def object_path(resource: str, item: Json) -> str:
    metadata = item["metadata"]
    return f"/api/v1/namespaces/{metadata['namespace']}/{resource}/{metadata['name']}"


class ControlPlane:
    def __init__(self, directory: Path, address: str, service_range: str) -> None:
        """Adds `address` to the loopback interface, and starts etcd and the API server on it."""
        directory.mkdir(parents=True)
        self.directory = directory
        self.url = f"https://{address}:6443"
        self.kubeconfig = directory / "kubeconfig"
        # The API server writes its certificate and the CA that signed it to this file.
        self.ca_file = directory / "apiserver.crt"
        self.signing_key = directory / "service-accounts.key"
        token = secrets.token_hex()
        self._write_credentials(token)
        run("ip", "address", "add", f"{address}/32", "dev", "lo")
        self._start_api_server(address, service_range)
        wait_for("kube-apiserver", lambda: self._connect(token).get("/api/v1/namespaces/default"))
        wait_for("its readiness", lambda: self.kubectl("get", "--raw=/readyz"))
        self.api = self._connect(token)

    def _connect(self, token: str) -> JsonApi:
        return JsonApi(self.url, token, self.ca_file.read_text())

    def _write_credentials(self, token: str) -> None:
        run("openssl", "genrsa", "-out", self.signing_key, "2048")
        (self.directory / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
        cluster = {"server": self.url, "certificate-authority": str(self.ca_file)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        self.kubeconfig.write_text(json.dumps(config))

    def _start(self, program: str, *flags: str) -> None:
        spawn(self.directory / f"{program}.log", [program, *flags])

    def _start_api_server(self, address: str, service_range: str) -> None:
        etcd_url = f"http://{address}:2379"
        self._start(
            "etcd",
            f"--data-dir={self.directory}/etcd",
            f"--listen-client-urls={etcd_url}",
            f"--advertise-client-urls={etcd_url}",
            f"--listen-peer-urls=http://{address}:2380",
            "--unsafe-no-fsync",
        )
        self._start(
            "kube-apiserver",
            f"--etcd-servers={etcd_url}",
            f"--bind-address={address}",
            f"--advertise-address={address}",
            f"--cert-dir={self.directory}",
            f"--token-auth-file={self.directory}/tokens.csv",
            "--authorization-mode=RBAC",
            f"--service-account-issuer={ISSUER}",
            f"--service-account-key-file={self.signing_key}",
            f"--service-account-signing-key-file={self.signing_key}",
            f"--service-cluster-ip-range={service_range}",
            "--allow-privileged",
            # Calls webhooks at their pod addresses, since only pods can reach a cluster IP.
            "--enable-aggregator-routing",
        )

    def start_controllers(self) -> None:
        self._start(
            "kube-controller-manager",
            f"--kubeconfig={self.kubeconfig}",
            f"--controllers={CONTROLLERS}",
            f"--root-ca-file={self.ca_file}",
            f"--service-account-private-key-file={self.signing_key}",
            "--leader-elect=false",
            "--secure-port=0",
        )

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return run("kubectl", f"--kubeconfig={self.kubeconfig}", *arguments, stdin=stdin)

    def apply(self, manifest: str) -> str:
        return self.kubectl("apply", "--filename=-", stdin=manifest)

    def read_secret(self, namespace: str, name: str) -> dict[str, str]:
        data = self.api.get(f"/api/v1/namespaces/{namespace}/secrets/{name}").get("data", {})
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def create_jwt(self, account: str, *flags: str) -> str:
        return self.kubectl("create", "token", account, *flags).strip()

    def create_token_reviewer(self) -> str:
        """Creates the service account that an auth method needs, and returns its JWT."""
        self.kubectl("create", "serviceaccount", "reviewer")
        rules = ["--verb=get,create", "--resource=serviceaccounts,tokenreviews"]
        self.kubectl("create", "clusterrole", "reviewer", *rules)
        binding = ["--clusterrole=reviewer", "--serviceaccount=default:reviewer"]
        self.kubectl("create", "clusterrolebinding", "reviewer", *binding)
        return self.create_jwt("reviewer")
