"""Runs one Kubernetes scenario. `tests/tests/mesh/ecosystem/kubernetes.rs` starts this program.

Kubernetes's control plane, Helm, the chart and every container's program are real. `cluster`, `pod`
and `container` replace the scheduler, the kubelet and the container engine; `network` replaces the
CNI plugin, kube-proxy and CoreDNS. The logs of the containers are in DIRECTORY/CLUSTER/pods.
"""

import argparse
import os
from pathlib import Path

import defaults
import login
import peering
import vault
from system import announce, run

SCENARIOS = {
    "defaults": defaults.run_scenario,
    "login": login.run_scenario,
    "peering": peering.run_scenario,
    "vault": vault.run_scenario,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--oracle", action="store_true", help="skip what only Proconsul has")
    arguments = parser.parse_args()
    if os.getpid() != 1 or run("ip", "address", "show", "up"):
        parser.error("run this under: unshare --net --pid --kill-child --mount-proc")

    run("ip", "link", "set", "lo", "up")
    # Keeps the pods' namespace files and the lock of iptables off the host.
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    # Containers read their volumes as other users.
    os.umask(0o022)
    # Keeps helm and kubectl away from the user's settings and caches.
    os.environ["HOME"] = str(arguments.directory)
    os.environ["NO_PROXY"] = os.environ["no_proxy"] = "*"
    SCENARIOS[arguments.scenario](arguments.directory, arguments.oracle)
    announce("passed")


if __name__ == "__main__":
    main()
