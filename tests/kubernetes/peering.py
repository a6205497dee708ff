"""Follows the Kubernetes guide in two clusters, and then replaces their servers during calls."""

from pathlib import Path

from cluster import Cluster
from container import Container
from network import Network
from release import Release, consul_resource, guide_file
from system import PROJECT_ROOT, announce, assert_equal, run, wait_for
from virtual_machine import VirtualMachine
from workload import (
    CURL,
    DENIED,
    call,
    deploy,
    expect_no_failed_call,
    wait_for_response,
)

API_HOST = "api.virtual.east.consul"
API_RESPONSE = "api in east 200"
SERVERS = 3


def run_scenario(directory: Path, is_oracle: bool) -> None:
    east = install(Cluster(directory, "east", 1))
    west = install(Cluster(directory, "west", 2))
    api = deploy(east.cluster, "api")
    web = deploy(west.cluster, "web")
    establish_peering(east, west)
    export_and_allow(east, api, web)
    if not is_oracle:
        check_diagnosis(east, west)

    # DNS needs a server, so these calls use the address that the name resolves to.
    address = web.execute("getent", "hosts", API_HOST).split()[0]
    with expect_no_failed_call(API_RESPONSE, web, f"http://{address}", is_oracle):
        for release in (east, west):
            kill_leader(release)
        announce("replacing all servers in east at once")
        for server in (servers := east.servers()):
            server.crash()
        east.cluster.delete_pods(servers)
        east.wait_for_voters(SERVERS)
        upgrade_release(west)
        check_changes_propagate(east, web)
    if not is_oracle:
        check_diagnosis(east, west)

    check_pod_cleanup(east)
    check_api_gateway(west, directory)
    check_virtual_machine_peer(east, VirtualMachine(directory / "vm", Network(3)))
    east.kube.kubectl("delete", "serviceintentions", "api")
    wait_for_response(DENIED, web, f"http://{API_HOST}")
    west.kube.kubectl("delete", "peeringdialer", "east")
    wait_for("the peering's deletion", lambda: assert_equal(west.get("/v1/peerings"), []))
    for release in (east, west):
        release.assert_no_container_restarted()
        if not is_oracle:
            assert_equal(release.configuration_warnings(), [])


def install(cluster: Cluster) -> Release:
    values = (PROJECT_ROOT / "packaging/helm/values.yaml").read_text()
    release = Release(cluster, values, f"--set=global.datacenter={cluster.name}")
    release.wait_for_voters(SERVERS)
    release.sync(guide_file("mesh.yaml"))
    return release


def establish_peering(east: Release, west: Release) -> None:
    east.sync(guide_file("acceptor.yaml"))
    token = east.kube.read_secret("default", "peering-token")["data"]
    secret = ["secret", "generic", "peering-token", "--from-file=data=/dev/stdin"]
    west.kube.kubectl("create", *secret, stdin=token)
    west.sync(guide_file("dialer.yaml"))
    wait_for("the peering", lambda: assert_equal(west.get("/v1/peering/east")["State"], "ACTIVE"))


def export_and_allow(east: Release, api: Container, web: Container) -> None:
    east.sync(guide_file("export.yaml"))
    wait_for_response(DENIED, web, f"http://{API_HOST}/denied")
    east.sync(guide_file("intention.yaml"))
    wait_for_response(API_RESPONSE, web, f"http://{API_HOST}/allowed")
    wait_for("api to log the call", lambda: "/allowed" in api.log.read_text())
    assert "/denied" not in api.log.read_text(), "a denied call reached api"


def check_diagnosis(east: Release, west: Release) -> None:
    west.wait_for_trace("web", "peer:east/api")
    print(wait_for("doctor in east", lambda: east.consul("doctor")))
    print(wait_for("doctor in west", lambda: west.consul("doctor")))


def kill_leader(release: Release) -> None:
    """Kills the leader, and replaces its pod, which gets a new address, after an election."""
    leader = wait_for(f"the leader of {release.cluster.name}", release.find_leader)
    leader.crash()
    wait_for("another leader", lambda: release.find_leader() not in (None, leader))
    release.cluster.delete_pods([leader])
    release.wait_for_voters(SERVERS)


def upgrade_release(release: Release) -> None:
    """Changes a setting, so that each server leaves and returns, and server-acl-init runs again."""
    announce(f"upgrading the release in {release.cluster.name}")
    servers = release.servers()
    release.helm("upgrade", "--reuse-values", "--set=server.logLevel=info")
    release.wait_for_voters(SERVERS)
    assert_equal([pod.containers["consul"].exit_code() for pod in servers], [0] * SERVERS)


def check_changes_propagate(east: Release, web: Container) -> None:
    """Exports a new service, which needs the controllers, the peering and the proxies' streams."""
    deploy(east.cluster, "billing")
    services = [{"name": name, "consumers": [{"peer": "west"}]} for name in ("api", "billing")]
    east.apply(consul_resource("ExportedServices", "default", {"services": services}))
    permission = {"action": "allow", "http": {"pathPrefix": "/invoices"}}
    source = {"name": "web", "peer": "west", "permissions": [permission]}
    intentions = {"destination": {"name": "billing"}, "sources": [source]}
    east.sync(consul_resource("ServiceIntentions", "billing", intentions))
    wait_for_response("billing in east 200", web, "http://billing.virtual.east.consul/invoices")
    assert_equal(call(web, "http://billing.virtual.east.consul/admin"), DENIED)


def check_pod_cleanup(east: Release) -> None:
    """A killed pod cannot log out, so the controller must find and delete its token."""
    pod = east.cluster.wait_for_pod("app", "billing")

    def has_token() -> bool:
        return any(pod.sandbox.name in token["Description"] for token in east.get("/v1/acl/tokens"))

    assert has_token(), "billing has not logged in"
    pod.crash()
    east.kube.kubectl("delete", "deployment", "billing")
    wait_for("billing's deregistration", lambda: not east.get("/v1/catalog/service/billing"))
    wait_for("the deletion of its token", lambda: not has_token())


def check_api_gateway(west: Release, directory: Path) -> None:
    certificate = directory / "edge.crt"
    key = directory / "edge.key"
    names = ["-subj", "/CN=edge", "-addext", "subjectAltName=DNS:shop.test"]
    run("openssl", "req", "-x509", "-nodes", "-keyout", key, "-out", certificate, *names)
    secret = ["secret", "tls", "edge-certificate", f"--cert={certificate}", f"--key={key}"]
    west.kube.kubectl("create", *secret)
    west.apply(Path(__file__).with_name("api_gateway.yaml").read_text())
    intentions = {"destination": {"name": "web"}, "sources": [{"name": "edge", "action": "allow"}]}
    west.sync(consul_resource("ServiceIntentions", "web", intentions))
    address = west.cluster.wait_for_pod("component", "api-gateway").sandbox.address

    def get(path: str) -> str:
        flags = ["--cacert", str(certificate), "--resolve", f"shop.test:8443:{address}"]
        return run(*CURL, *flags, f"https://shop.test:8443{path}")

    wait_for("a call through the API gateway", lambda: assert_equal(get("/web"), "web in west 200"))
    assert_equal(get("/other"), " 404")


def check_virtual_machine_peer(east: Release, machine: VirtualMachine) -> None:
    secret = {"name": "vm-token", "key": "data", "backend": "kubernetes"}
    east.sync(consul_resource("PeeringAcceptor", "vm", {"peer": {"secret": secret}}))
    token = east.kube.read_secret("default", "vm-token")["data"]
    machine.api.send("POST", "/v1/peering/establish", {"PeerName": "east", "PeeringToken": token})
    peers = ("west", "vm")
    services = [{"name": "api", "consumers": [{"peer": peer} for peer in peers]}]
    east.apply(consul_resource("ExportedServices", "default", {"services": services}))
    sources = [{"name": "web", "peer": peer, "action": "allow"} for peer in peers]
    intentions = {"destination": {"name": "api"}, "sources": sources}
    east.apply(consul_resource("ServiceIntentions", "api", intentions))
    machine.start_sidecar("web", "api", "east")
    wait_for("a call from the machine", lambda: assert_equal(machine.call_upstream(), API_RESPONSE))
