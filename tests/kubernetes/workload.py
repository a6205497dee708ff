"""Applications with injected sidecars, and the calls between them."""

import contextlib
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from string import Template

from cluster import Cluster
from container import Container
from pod import Pod
from system import CommandError, announce, assert_equal, start_thread, wait_for

CALL_INTERVAL_SECONDS = 0.2
CURL = ("curl", "--silent", "--show-error", "--max-time", "60", "--write-out", " %{http_code}")
DENIED = "RBAC: access denied 403"


def deploy(cluster: Cluster, name: str) -> Container:
    """Deploys a service, and returns its application's container."""
    template = Template(Path(__file__).with_name("workload.yaml").read_text())
    cluster.kube.apply(template.substitute(name=name, cluster=cluster.name))

    def find_ready_pods() -> list[Pod]:
        # consul-k8s skips a pod whose address its cache lacks, until the Endpoints change again.
        change = {"metadata": {"annotations": {"polled": str(time.monotonic())}}}
        cluster.kube.api.send("PATCH", f"/api/v1/namespaces/default/endpoints/{name}", change)
        return cluster.ready_pods("app", name)

    pod = wait_for(f"a pod of {name} in {cluster.name}", find_ready_pods)[0]
    assert "consul-dataplane" in pod.containers, f"{name} has no sidecar"
    return pod.containers[name]


def call(source: Container, *curl_arguments: str) -> str:
    """Returns the response's body and status, or curl's error."""
    try:
        return source.execute(*CURL, *curl_arguments)
    except CommandError as error:
        return str(error)


def wait_for_response(expected: str, source: Container, *curl_arguments: str) -> None:
    description = f"{curl_arguments[0]} to return {expected!r}"
    wait_for(description, lambda: assert_equal(call(source, *curl_arguments), expected))


@contextlib.contextmanager
def expect_no_failed_call(
    expected: str, source: Container, url: str, is_oracle: bool
) -> Iterator[None]:
    """Calls `url` on new connections while the block runs, and once more after it."""
    responses = []
    finished = threading.Event()

    def call_repeatedly() -> None:
        while not finished.wait(CALL_INTERVAL_SECONDS):
            responses.append(call(source, url))

    thread = start_thread(call_repeatedly)
    yield
    finished.set()
    thread.join()
    responses.append(call(source, url))
    failures = [response for response in responses if response != expected]
    announce(f"{len(failures)} of {len(responses)} calls failed")
    # Consul sometimes loses a call while its servers are replaced.
    assert is_oracle or not failures, set(failures)
