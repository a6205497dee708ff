"""A cluster outside Kubernetes: one agent and one Envoy sidecar, on a network of their own."""

import os
from pathlib import Path

from json_api import JsonApi
from network import Network
from system import run, spawn, wait_for
from workload import CURL

UPSTREAM_PORT = 9191


class VirtualMachine:
    def __init__(self, directory: Path, network: Network) -> None:
        directory.mkdir()
        self.directory = directory
        run("ip", "address", "add", f"{network.node_address}/32", "dev", "lo")
        address = network.attach_pod()
        self.enter = ["nsenter", f"--net=/run/netns/{address}"]
        flags = ["-dev", "-datacenter=vm", "-client=0.0.0.0", "-hcl=disable_update_check=true"]
        self._start("agent", *flags)
        self.api = JsonApi(f"http://{address}:8500")
        wait_for("the virtual machine's CA", lambda: self.api.get("/v1/connect/ca/roots")["Roots"])

    def _start(self, command: str, *arguments: str) -> None:
        consul = [*self.enter, os.environ["CONSUL_BINARY"]]
        spawn(self.directory / f"{command}.log", [*consul, command, *arguments])

    def start_sidecar(self, service: str, destination: str, peer: str) -> None:
        upstream = {
            "DestinationName": destination,
            "DestinationPeer": peer,
            "LocalBindPort": UPSTREAM_PORT,
        }
        connect = {"SidecarService": {"Proxy": {"Upstreams": [upstream]}}}
        definition = {"Name": service, "Port": 8080, "Connect": connect}
        self.api.send("PUT", "/v1/agent/service/register", definition)
        envoy = [f"-envoy-binary={os.environ['ENVOY_BINARY']}", "-ignore-envoy-compatibility"]
        envoy += ["-grpc-addr=127.0.0.1:8502"]
        self._start("connect", "envoy", f"-sidecar-for={service}", *envoy)

    def call_upstream(self) -> str:
        return run(*self.enter, *CURL, f"http://127.0.0.1:{UPSTREAM_PORT}")
