"""What a pod's containers share: a network namespace, volumes and resolver settings."""

import re
from pathlib import Path

from control_plane import ControlPlane
from network import Network
from system import Json


class Sandbox:
    def __init__(self, kube: ControlPlane, network: Network, manifest: Json) -> None:
        self.kube = kube
        self.network = network
        self.manifest = manifest
        self.spec = manifest["spec"]
        self.name: str = manifest["metadata"]["name"]
        self.namespace: str = manifest["metadata"]["namespace"]
        self.address = network.attach_pod()
        manifest["status"].update(podIP=self.address, hostIP=network.node_address)
        self.directory = kube.directory / "pods" / f"{self.name}-{self.address}"
        self.directory.mkdir(parents=True)
        self.volumes: dict[str, Path] = {}
        (self.directory / "hosts").write_text(f"127.0.0.1 localhost\n{self.address} {self.name}\n")
        self._write_resolv_conf()

    def _write_resolv_conf(self) -> None:
        config = self.spec.get("dnsConfig") or {
            "nameservers": [self.network.node_address],
            "searches": [
                f"{prefix}cluster.local" for prefix in (f"{self.namespace}.svc.", "svc.", "")
            ],
        }
        lines = [f"nameserver {server}" for server in config["nameservers"]]
        lines += [" ".join(["search", *config["searches"]]), "options ndots:5\n"]
        (self.directory / "resolv.conf").write_text("\n".join(lines))

    def write_volumes(self) -> None:
        """Fails with status 404 until the secrets and config maps exist."""
        for volume in self.spec.get("volumes", []):
            if claim := volume.get("persistentVolumeClaim"):
                directory = self.kube.directory / "claims" / claim["claimName"]
            else:
                directory = self.directory / "volumes" / volume["name"]
            directory.mkdir(parents=True, exist_ok=True)
            directory.chmod(0o777)
            for source in volume.get("projected", {}).get("sources", [volume]):
                for name, text in self._read_files(source).items():
                    (directory / name).write_text(text)
            self.volumes[volume["name"]] = directory

    def _read_files(self, source: Json) -> dict[str, str]:
        if token := source.get("serviceAccountToken"):
            return {token["path"]: self._request_token()}
        if fields := source.get("downwardAPI"):
            return {item["path"]: self._read_field(item) for item in fields["items"]}
        if reference := source.get("secret"):
            files = self.kube.read_secret(self.namespace, reference["secretName"])
        elif reference := source.get("configMap"):
            path = f"/api/v1/namespaces/{self.namespace}/configmaps/{reference['name']}"
            files = self.kube.api.get(path).get("data", {})
        else:
            assert source.keys() & {"emptyDir", "persistentVolumeClaim"}, f"unknown volume {source}"
            return {}
        return {item["path"]: files[item["key"]] for item in reference.get("items", [])} or files

    def _request_token(self) -> str:
        account = self.spec["serviceAccountName"]
        path = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{account}/token"
        pod = {"apiVersion": "v1", "kind": "Pod", "name": self.name}
        request = {"spec": {"boundObjectRef": pod, "expirationSeconds": 86400}}
        return str(self.kube.api.send("POST", path, request)["status"]["token"])

    def _read_field(self, source: Json) -> str:
        section, field = source["fieldRef"]["fieldPath"].split(".")
        return str(self.manifest[section][field])

    def environment(self, container: Json) -> dict[str, str]:
        variables = {
            "PATH": "/usr/local/bin:/usr/sbin:/usr/bin",
            "HOSTNAME": self.name,
            "HOME": "/",
            # Disables the update check of Consul, when the scenario runs against it.
            "CHECKPOINT_DISABLE": "1",
            "KUBERNETES_SERVICE_HOST": self.network.api_address,
            "KUBERNETES_SERVICE_PORT": "443",
        }
        for variable in container.get("env", []):
            source = variable.get("valueFrom", {})
            if secret := source.get("secretKeyRef"):
                value = self.kube.read_secret(self.namespace, secret["name"])[secret["key"]]
            elif source:
                value = self._read_field(source)
            else:
                value = expand(variable.get("value", ""), variables)
            variables[variable["name"]] = value
        return variables


def expand(text: str, variables: dict[str, str]) -> str:
    """Replaces `$(NAME)`, and keeps the references to unknown variables, as Kubernetes does."""
    return re.sub(r"\$\((\w+)\)", lambda match: variables.get(match[1], match[0]), text)
