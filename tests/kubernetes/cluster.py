"""A Kubernetes cluster: a real control plane, and one simulated node that runs every pod."""

import time
from pathlib import Path

from control_plane import ControlPlane, object_path
from network import Network
from pod import Pod
from sandbox import Sandbox
from system import POLL_SECONDS, start_thread, wait_for


class Cluster:
    def __init__(self, directory: Path, name: str, number: int) -> None:
        self.name = name
        self.node = f"{name}-node"
        self.network = Network(number)
        self.kube = ControlPlane(
            directory / name, self.network.node_address, self.network.service_range
        )
        # By UID, including the deleted pods.
        self.pods: dict[str, Pod] = {}
        labels = {"topology.kubernetes.io/region": name, "topology.kubernetes.io/zone": f"{name}-a"}
        node = {"metadata": {"name": self.node, "labels": labels}}
        self.kube.api.send("POST", "/api/v1/nodes", node)
        self.kube.start_controllers()
        self.network.start()
        start_thread(self._run_node)

    def _run_node(self) -> None:
        while True:
            self.network.sync_services(self.kube.api)
            self._sync_pods()
            time.sleep(2 * POLL_SECONDS)

    def _sync_pods(self) -> None:
        current = set()
        for manifest in self.kube.api.get("/api/v1/pods")["items"]:
            metadata = manifest["metadata"]
            if "deletionTimestamp" in metadata:
                continue
            current.add(metadata["uid"])
            if metadata["uid"] not in self.pods:
                binding = {"metadata": {"name": metadata["name"]}, "target": {"name": self.node}}
                self.kube.api.send("POST", object_path("pods", manifest) + "/binding", binding)
                manifest["spec"]["nodeName"] = self.node
                pod = Pod(Sandbox(self.kube, self.network, manifest))
                self.pods = self.pods | {pod.uid: pod}
                start_thread(pod.run)
        for uid in self.pods.keys() - current:
            self.pods[uid].deleted.set()

    def ready_pods(self, label: str, value: str) -> list[Pod]:
        return [
            pod
            for pod in self.pods.values()
            if pod.sandbox.manifest["metadata"]["labels"].get(label) == value
            and pod.ready
            and not pod.deleted.is_set()
        ]

    def wait_for_pod(self, label: str, value: str) -> Pod:
        return wait_for(f"a pod of {value} in {self.name}", lambda: self.ready_pods(label, value))[
            0
        ]

    def delete_pods(self, pods: list[Pod]) -> None:
        for pod in pods:
            self.kube.api.send("DELETE", pod.path)
        wait_for("the pods to start terminating", lambda: all(pod.deleted.is_set() for pod in pods))
