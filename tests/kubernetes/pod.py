"""A pod's life cycle, as a kubelet runs it and reports it to the API server."""

import signal
import threading
import time
from http import HTTPStatus

from container import Container
from control_plane import object_path
from json_api import ApiError
from sandbox import Sandbox
from system import POLL_SECONDS, Json


class Pod:
    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.path = object_path("pods", sandbox.manifest)
        self.uid: str = sandbox.manifest["metadata"]["uid"]
        self.init_containers: list[Container] = []
        self.containers: dict[str, Container] = {}
        self.deleted = threading.Event()
        self.restarts_enabled = True
        self.ready = False
        self.reported: Json = None

    def run(self) -> None:
        while not self.deleted.wait(POLL_SECONDS):
            if self.containers or self._create_containers():
                self._report(self._advance())
        self._terminate()

    def crash(self) -> None:
        """Kills the containers, and keeps them down until the pod is replaced."""
        self.restarts_enabled = False
        for container in self.containers.values():
            container.send_signal(signal.SIGKILL)

    def _create_containers(self) -> bool:
        sandbox = self.sandbox
        try:
            sandbox.write_volumes()
            specs = sandbox.spec.get("initContainers", [])
            self.init_containers = [Container(sandbox, spec) for spec in specs]
            specs = sandbox.spec["containers"]
            self.containers = {spec["name"]: Container(sandbox, spec) for spec in specs}
        except ApiError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
        return bool(self.containers)

    def _advance(self) -> str:
        """Starts the containers that are due, and returns the pod's phase."""
        for container in self.init_containers:
            if container.exit_code() != 0:
                if container.exit_code() or not container.starts:
                    container.start()
                return "Pending"
        is_job = self.sandbox.spec["restartPolicy"] == "Never"
        for container in self.containers.values():
            has_exited = container.exit_code() is not None
            if not container.starts or (has_exited and self.restarts_enabled and not is_job):
                container.start()
            container.update_readiness()
        codes = [container.exit_code() for container in self.containers.values()]
        if is_job and None not in codes:
            return "Failed" if any(codes) else "Succeeded"
        return "Running"

    def _report(self, phase: str) -> None:
        self.ready = phase == "Running" and all(each.ready for each in self.containers.values())
        if self.reported == (phase, self.ready):
            return
        self.reported = (phase, self.ready)
        status = {
            "phase": phase,
            "podIP": self.sandbox.address,
            "hostIP": self.sandbox.network.node_address,
            "conditions": [{"type": "Ready", "status": str(self.ready)}],
        }
        self._send("PATCH", "/status", {"status": status})

    def _terminate(self) -> None:
        containers = [*self.init_containers, *self.containers.values()]
        deadline = time.monotonic() + self.sandbox.spec["terminationGracePeriodSeconds"]
        for container in containers:
            container.send_signal(signal.SIGTERM)
        for container in containers:
            while container.is_running():
                if time.monotonic() >= deadline:
                    container.send_signal(signal.SIGKILL)
                time.sleep(POLL_SECONDS)
        self.sandbox.network.detach_pod(self.sandbox.address)
        self._send("DELETE", "", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def _send(self, method: str, subresource: str, body: Json) -> None:
        try:
            self.sandbox.kube.api.send(method, self.path + subresource, body)
        except ApiError as error:
            # The API server removes a finished pod without waiting for its node.
            if error.status != HTTPStatus.NOT_FOUND:
                raise
