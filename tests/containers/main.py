"""Builds the image from the packaged archive, and runs it and the Compose file under Podman.

Each step runs as the child of PID 1 in new mount and PID namespaces. `build DIRECTORY ARCHIVE BASE`
needs Debian's mirror. `run DIRECTORY` also gets a network namespace, which confines the containers.
Podman keeps its state in DIRECTORY.
"""

import json
import os
import shlex
import subprocess
import sys
import time
from pathlib import Path

DIRECTORY = Path(sys.argv[2]).resolve()
UNPACKED = DIRECTORY / "unpacked"
IMAGE = "proconsul:0.7.0"
COMPOSE = f"{shlex.quote(sys.executable)} -m podman_compose --file packaging/compose.yaml"
TOKEN_FILE = "/consul/data/.config/consul/tokens/management.token"
SERVICE_TOKEN_FILE = "/consul/data/service.token"
SERVER = "agent -server -bootstrap-expect=1 -client=0.0.0.0 -hcl='peering { enabled = true }'"
INIT = "cluster init -bind eth0"
TIMEOUT_SECONDS = 120


def attempt(script: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["sh", "-ec", script],
        cwd=UNPACKED,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
        timeout=600,
    )


def run(script: str) -> str:
    result = attempt(script)
    assert result.returncode == 0, result
    return result.stdout.strip()


def wait_for(script: str, expected: str = "") -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while (result := attempt(script)).returncode or expected not in result.stdout:
        assert time.monotonic() < deadline, result
        time.sleep(1)


def assert_rejected(arguments: str, message: str) -> None:
    result = attempt(f"podman run --rm --timeout 60 {arguments}")
    assert result.returncode == 1 and message in result.stderr, result


def configure_podman() -> None:
    files = {
        "CONTAINERS_CONF": f"""
            [containers]
            log_driver = "k8s-file"
            http_proxy = false
            default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
            [engine]
            runtime = "runc"
            cgroup_manager = "cgroupfs"
            events_logger = "file"
            lock_type = "file"
            [network]
            network_backend = "netavark"
            network_config_dir = "{DIRECTORY}/networks"
            """,
        "CONTAINERS_STORAGE_CONF": f"""
            [storage]
            driver = "overlay"
            graphroot = "{DIRECTORY}/storage"
            runroot = "/run/containers/storage"
            """,
    }
    for variable, text in files.items():
        path = DIRECTORY / variable.lower()
        path.write_text(text)
        os.environ[variable] = str(path)
    # Hide the state of the machine's own Podman. /etc/resolv.conf may be a link into /run.
    resolver = Path("/etc/resolv.conf").resolve()
    settings = resolver.read_text()
    run("mount -t tmpfs tmpfs /run")
    if not resolver.exists():
        resolver.parent.mkdir(parents=True, exist_ok=True)
        resolver.write_text(settings)


def build(archive: str, base: str) -> None:
    run(f"tar --extract --strip-components=1 --file {shlex.quote(archive)}")
    run(f"podman import {shlex.quote(base)} docker.io/library/debian:bookworm-slim")
    flags = "--pull=never --network host --quiet --build-arg FROM=archive"
    run(f"podman build {flags} --tag {IMAGE} --file packaging/Containerfile .")


def start_clusters() -> list[str]:
    """Starts the Compose file, checks it, and returns the tokens and peering IDs."""
    run(f"{COMPOSE} up --detach")
    wait_for(f"{COMPOSE} exec -T web curl -sS -m 5 127.0.0.1:9100", "Hello from api in east")
    identity = []
    for cluster, peer, port in [("east", "west", 8500), ("west", "east", 9500)]:
        execute = f"{COMPOSE} exec -T {cluster}"
        curl = f"curl -sS -m 30 --noproxy '*' http://127.0.0.1:{port}"
        assert "<html" in run(f"{curl}/ui/ --location")
        assert "Permission denied" in run(f"{curl}/v1/kv/key -X PUT")
        wait_for(f"{execute} consul peering read -name {peer}", "ACTIVE")
        wait_for(f"{execute} consul doctor")
        peering = json.loads(run(f"{execute} consul peering read -name {peer} -format json"))
        identity += [peering["ID"], run(f"{execute} cat {TOKEN_FILE}")]
        assert run(f"{execute} consul cluster token list -format json") == "[]"
        log = run(f"podman logs proconsul_{cluster}_1 2>&1")
        assert "consul cluster token create -role client" in log and identity[-1] not in log
    for job in ("peer", "api-token", "web-token"):
        assert run(f"podman wait proconsul_{job}_1") == "0"
    for service in ("api", "web"):
        execute = f"{COMPOSE} exec -T {service}-sidecar"
        assert run(f"{execute} find /consul -name '*.token'") == SERVICE_TOKEN_FILE
        assert "Permission denied" in attempt(f"{execute} consul acl token list").stderr
        identity.append(run(f"{execute} cat {SERVICE_TOKEN_FILE}"))
    return identity


def compose_file_keeps_its_clusters() -> None:
    identity = start_clusters()
    address = f"{COMPOSE} exec -T east hostname -i"
    old_address = run(address)
    run(f"{COMPOSE} down")
    assert run("podman ps --all --quiet") == ""
    # An engine need not give a new container the address of the old one.
    run("podman network rm --force proconsul_default")
    run("podman network create --subnet 10.99.0.0/24 proconsul_default")
    assert start_clusters() == identity
    assert run(address) != old_address
    run(f"{COMPOSE} down --volumes")


def replace_container(flags: str, command: str) -> None:
    run("podman rm --force --ignore box")
    run(f"podman run --detach --name box {flags} {IMAGE} {command}")
    if command == INIT:
        wait_for("podman logs box 2>&1", "reaches its leader")
    wait_for("podman exec box consul kv put ready")


def root_takes_over_a_volume_and_drops_privileges() -> None:
    run("mkdir owned-by-root")
    volume = "--volume ./owned-by-root:/consul/data"
    for command in (SERVER, INIT):
        assert_rejected(f"{volume} {IMAGE} {command}", "chown -R 100:1000")
    ports = "--env CONSUL_ALLOW_PRIVILEGED_PORTS= --sysctl net.ipv4.ip_unprivileged_port_start=1024"
    assert_rejected(f"{ports} {IMAGE} {SERVER} -dns-port=53", "with --user 0")
    replace_container(f"--user 0 --cap-add NET_RAW {volume} {ports}", f"{SERVER} -dns-port=53")
    assert run("stat -c %u:%g owned-by-root/node-id") == "100:1000"
    for check in [
        "nc -z 127.0.0.1 53",
        "wget -qO- http://127.0.0.1:8500/v1/status/leader",
        "ping -c 1 127.0.0.1",
        "ip route",
    ]:
        run(f"podman exec --user 100 box {check}")
    assert_rejected(f"{volume} {IMAGE} {INIT}", "has the data of `agent`")


def setup_reads_mounted_configuration_on_a_read_only_root() -> None:
    run("""mkdir mounted; echo 'node_meta { rack = "seven" }' >mounted/rack.hcl""")
    flags = "--read-only --volume setup:/consul/data --volume ./mounted:/consul/config:ro"
    replace_container(flags, f"{INIT} -https -gateway 127.0.0.1:8443")
    wait_for("podman exec box consul catalog nodes -detailed", "rack=seven")
    assert_rejected(f"{flags} {IMAGE} {SERVER}", "has the data of `cluster init`")


def setup_in_the_former_home_stays_in_use() -> None:
    volumes = "--volume data:/consul/data"
    replace_container(f"{volumes} --env HOME=/consul", INIT)
    run("podman exec box consul kv put key old")
    run("podman stop box")
    for name in ("config", "local"):
        run(f"podman cp box:/consul/.{name} {name}; chown -R 100:1000 {name}")
        volumes += f" --volume ./{name}:/consul/.{name}"
    replace_container(volumes, INIT)
    assert run("podman exec box consul kv get key") == "old"
    assert_rejected(f"--volume data:/consul/data {IMAGE} {INIT}", "mount them again")


def mounted_former_home_receives_a_new_setup() -> None:
    for flags in ("--volume home:/consul", "--user 0 --volume root:/root"):
        replace_container(flags, INIT)
        run("podman exec box consul kv put key kept")
        replace_container(flags, INIT)
        assert run("podman exec box consul kv get key") == "kept"


def token_warns_of_the_containers_address() -> None:
    generate = "podman exec box consul peering generate-token -name west 2>&1"
    warning = "address on a container network"
    # The host's network is the test's namespace.
    run("ip link add lan type bridge; ip address add 192.0.2.1/24 dev lan; ip link set lan up")
    replace_container("--network host", f"{SERVER} -bind=192.0.2.1")
    wait_for(generate)
    assert warning not in run(generate)
    for command in (SERVER, INIT):
        replace_container("", command)
        wait_for(generate, warning)
        assert warning not in run(f"{generate} -server-external-addresses 192.0.2.1:8503")


def run_scenarios() -> None:
    run("ip link set lo up")
    try:
        for scenario in [
            compose_file_keeps_its_clusters,
            root_takes_over_a_volume_and_drops_privileges,
            setup_reads_mounted_configuration_on_a_read_only_root,
            setup_in_the_former_home_stays_in_use,
            mounted_former_home_receives_a_new_setup,
            token_warns_of_the_containers_address,
        ]:
            print(scenario.__name__)
            scenario()
    finally:
        for name in run("podman ps --all --format '{{.Names}}'").split():
            print(f"Log of {name}:\n{attempt(f'podman logs --tail 30 {name} 2>&1').stdout}")
        attempt("podman rm --all --force --depend --time 0")


assert os.getppid() == 1, "run this script in new namespaces"
UNPACKED.mkdir(parents=True, exist_ok=True)
configure_podman()
if sys.argv[1] == "build":
    build(*sys.argv[3:])
else:
    run_scenarios()
