"""One container, run under bubblewrap as PID 1 with the command, user and mounts of its spec.

Proconsul's image is the root in `CONSUL_IMAGE_ROOT`, and every other image is the host's /usr. Both
get the programs under test in /usr/local/bin. Resource limits, liveness probes and startup probes
are not applied.
"""

import contextlib
import os
import socket
import subprocess
import time
import urllib.request
from pathlib import Path

from sandbox import Sandbox, expand
from system import PROJECT_ROOT, Arguments, Json, run, spawn

# The programs of the images, and the environment variables that hold their paths.
PROGRAMS = {
    "consul": "CONSUL_BINARY",
    "consul-k8s-control-plane": "CONSUL_K8S_CONTROL_PLANE",
    "consul-dataplane": "CONSUL_DATAPLANE",
    "envoy": "ENVOY_BINARY",
}
SYSTEM_PATHS = ("/usr", "/bin", "/lib", "/lib64", "/etc/alternatives", "/etc/protocols")
IMAGE_USER = 100
IMAGE_GROUP = 1000
PROBE_TIMEOUT_SECONDS = 30


class Container:
    def __init__(self, sandbox: Sandbox, spec: Json) -> None:
        self.sandbox = sandbox
        self.spec = spec
        self.name: str = spec["name"]
        self.log = sandbox.directory / f"{self.name}.log"
        self.environment = sandbox.environment(spec)
        self.process: subprocess.Popen[bytes] | None = None
        self.starts = 0
        self.ready = False
        self.next_probe = 0.0

    def start(self) -> None:
        # Only the dataplane's containers rely on the entrypoint of their image.
        command = self.spec.get("command", ["consul-dataplane"]) + self.spec.get("args", [])
        arguments = [expand(argument, self.environment) for argument in command]
        self.process = spawn(self.log, [*self._launcher(), *arguments])
        self.starts += 1
        self.ready = False

    def execute(self, *command: str, stdin: str = "") -> str:
        """Runs a command with the container's network, mounts, user and environment."""
        return run(*self._launcher(), *command, stdin=stdin)

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def exit_code(self) -> int | None:
        return self.process.poll() if self.process else None

    def send_signal(self, number: int) -> None:
        """Signals the container's PID 1, which is the only child of bubblewrap."""
        if self.process and self.is_running():
            for status in Path("/proc").glob("[0-9]*/status"):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    if f"\nPPid:\t{self.process.pid}\n" in status.read_text():
                        os.kill(int(status.parent.name), number)

    def update_readiness(self) -> None:
        probe = self.spec.get("readinessProbe")
        if not probe or not self.is_running():
            self.ready = self.is_running()
        elif time.monotonic() >= self.next_probe:
            self.ready = self._passes(probe)
            self.next_probe = time.monotonic() + (probe["periodSeconds"] if self.ready else 1)

    def _passes(self, probe: Json) -> bool:
        address = self.sandbox.address
        try:
            if tcp := probe.get("tcpSocket"):
                socket.create_connection((address, tcp["port"]), PROBE_TIMEOUT_SECONDS).close()
            elif http := probe.get("httpGet"):
                url = f"http://{address}:{http['port']}{http['path']}"
                urllib.request.urlopen(url, timeout=PROBE_TIMEOUT_SECONDS).close()
            else:
                self.execute(*probe["exec"]["command"])
        except OSError:
            return False
        return True

    def _launcher(self) -> Arguments:
        security = self.sandbox.spec["securityContext"] | self.spec.get("securityContext", {})
        command: list[str | Path] = ["nsenter", f"--net=/run/netns/{self.sandbox.address}"]
        command += ["bwrap", "--unshare-pid", "--as-pid-1", "--cap-add", "ALL", "--clearenv"]
        command += ["--unshare-uts", "--hostname", self.sandbox.name, *self._mount_flags()]
        if security.get("readOnlyRootFilesystem"):
            command += ["--remount-ro", "/"]
        for name, value in self.environment.items():
            command += ["--setenv", name, value]
        command += ["--chdir", self.spec.get("workingDir", "/"), "setpriv", "--clear-groups"]
        command += ["--inh-caps=-all", f"--reuid={security.get('runAsUser', IMAGE_USER)}"]
        return [*command, f"--regid={security.get('runAsGroup', IMAGE_GROUP)}", "--"]

    def _mount_flags(self) -> Arguments:
        flags: list[str | Path] = ["--proc", "/proc", "--dev", "/dev", "--dir", "/etc"]
        flags += ["--dir", "/run", "--perms", "1777", "--dir", "/tmp"]
        root = (
            os.environ["CONSUL_IMAGE_ROOT"] if self.spec["image"].startswith("proconsul:") else ""
        )
        for path in SYSTEM_PATHS:
            flags += ["--ro-bind-try", root + path, path]
        for name in ("hosts", "resolv.conf"):
            flags += ["--ro-bind", self.sandbox.directory / name, f"/etc/{name}"]
        flags += ["--tmpfs", "/usr/local/bin"]
        for name, variable in PROGRAMS.items():
            flags += ["--ro-bind", os.environ[variable], f"/usr/local/bin/{name}"]
        entrypoint = PROJECT_ROOT / "packaging/container/entrypoint.sh"
        flags += ["--ro-bind", entrypoint, "/usr/local/bin/docker-entrypoint.sh"]
        for mount in self.spec.get("volumeMounts", []):
            # Without --dir, only root could enter the parents of the mount point.
            flags += ["--dir", mount["mountPath"]]
            flags += ["--ro-bind" if mount.get("readOnly") else "--bind"]
            flags += [self.sandbox.volumes[mount["name"]], mount["mountPath"]]
        return flags
