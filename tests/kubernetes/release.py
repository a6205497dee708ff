"""A release of the Consul chart, and the files that the Kubernetes guide tells users to apply."""

import json
import os
import re

from cluster import Cluster
from json_api import JsonApi
from pod import Pod
from system import (
    PROJECT_ROOT,
    TIMEOUT_SECONDS,
    Json,
    announce,
    assert_equal,
    run,
    wait_for,
)

IMAGE = "proconsul:0.7.0"
NAMESPACE = "consul"


def guide_file(name: str) -> str:
    """Returns the guide's YAML block that starts with the comment `name`."""
    guide = (PROJECT_ROOT / "docs/start/kubernetes.md").read_text()
    return guide.split(f"```yaml\n# {name}\n")[1].split("```")[0]


def consul_resource(kind: str, name: str, spec: Json) -> str:
    version = "consul.hashicorp.com/v1alpha1"
    resource = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
    return json.dumps(resource)


class Release:
    def __init__(self, cluster: Cluster, values: str, *flags: str) -> None:
        self.cluster = cluster
        self.kube = cluster.kube
        announce(f"installing the chart in {cluster.name}")
        self.helm("install", "--create-namespace", "--values=-", *flags, stdin=values)
        self.token = self._read_secret("consul-bootstrap-acl-token").get("token", "")
        self.ca = self._read_secret("consul-ca-cert").get("tls.crt", "")

    def helm(self, verb: str, *arguments: str, stdin: str = "") -> None:
        flags = [f"--kubeconfig={self.kube.kubeconfig}", f"--namespace={NAMESPACE}"]
        flags += ["--wait", f"--timeout={TIMEOUT_SECONDS}s"]
        run("helm", verb, "consul", os.environ["CONSUL_K8S_CHART"], *arguments, *flags, stdin=stdin)

    def _read_secret(self, name: str) -> dict[str, str]:
        path = f"/api/v1/namespaces/{NAMESPACE}/secrets?fieldSelector=metadata.name={name}"
        return self.kube.read_secret(NAMESPACE, name) if self.kube.api.get(path)["items"] else {}

    def servers(self) -> list[Pod]:
        servers = self.cluster.ready_pods("component", "server")
        assert servers, f"no server is ready in {self.cluster.name}"
        return servers

    def get(self, path: str) -> Json:
        address = self.servers()[0].sandbox.address
        url = f"https://{address}:8501" if self.ca else f"http://{address}:8500"
        return JsonApi(url, self.token, self.ca).get(path)

    def consul(self, *arguments: str, exit_code: int = 0) -> str:
        """Runs the CLI in a server's container, and asserts its exit code."""
        container = self.servers()[0].containers["consul"]
        script = f'CONSUL_HTTP_TOKEN=$(cat) consul "$@"; [ $? = {exit_code} ]'
        return container.execute("sh", "-c", script, "sh", *arguments, stdin=self.token)

    def wait_for_trace(self, source: str, destination: str) -> None:
        """Waits until every hop works, except the two that a server cannot see."""

        def passes() -> bool:
            command = ["troubleshoot", "call", "-format=json", source, destination]
            findings = json.loads(self.consul(*command, exit_code=3))["Findings"]
            codes = {each["Code"] for each in findings if each["Status"].lower() != "ok"}
            # A recent call shows that the pod's network works.
            return assert_equal(codes - {"reach.other-node"}, {"upstream.transparent"})

        wait_for(f"the trace from {source} to {destination}", passes)

    def sync(self, manifest: str) -> None:
        """Applies custom resources, and waits until the controller has written them to Consul."""
        self.apply(manifest)
        flags = ["--for=condition=Synced", f"--timeout={TIMEOUT_SECONDS}s", "--filename=-"]
        self.kube.kubectl("wait", *flags, stdin=manifest)

    def apply(self, manifest: str) -> None:
        kinds = ", ".join(re.findall(r'(?:^kind|"kind"): "?(\w+)', manifest, re.MULTILINE))
        wait_for(f"the webhooks to admit {kinds}", lambda: self.kube.apply(manifest))

    def find_leader(self) -> Pod | None:
        address = self.get("/v1/status/leader").split(":")[0]
        return next((pod for pod in self.servers() if pod.sandbox.address == address), None)

    def wait_for_voters(self, count: int) -> None:
        def has_voters() -> bool:
            pods = {f"{pod.sandbox.address}:8300" for pod in self.servers()}
            members = self.get("/v1/operator/raft/configuration")["Servers"]
            assert_equal({member["Address"] for member in members if member["Voter"]}, pods)
            return assert_equal(len(pods), count)

        wait_for(f"{count} voters in {self.cluster.name}", has_voters)

    def configuration_warnings(self) -> list[str]:
        script = "consul validate /consul/config /consul/extra-config 2>&1"
        server = self.servers()[0].containers["consul"]
        # `validate` prints the warnings that a server logs, and also upgrade notices.
        lines = server.execute("sh", "-c", script).splitlines()
        return [line for line in lines if line in server.log.read_text()]

    def assert_no_container_restarted(self) -> None:
        """Checks the servers and dataplanes, whose restart would hide a failure to recover."""
        for pod in self.cluster.pods.values():
            for container in pod.containers.values():
                if re.search("proconsul|dataplane", container.spec["image"]):
                    assert container.starts == 1, f"a container restarted; see {container.log}"
