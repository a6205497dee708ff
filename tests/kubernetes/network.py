"""A cluster's pod network, service addresses, load balancers and DNS.

Cluster N owns 10.N.0.0/16, and the test's network namespace is its router. Pods reach another
cluster only through its load balancers, so a call to a peer must pass a mesh gateway.
"""

import itertools
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

from control_plane import object_path
from json_api import JsonApi
from system import Json, run, start_thread

DNS_HEADER_SIZE = 12
DNS_TYPE_A = b"\0\1"
DNS_NOERROR = 0x8580
DNS_NXDOMAIN = 0x8583
# A pointer to the question's name, type A, class IN, a TTL of 0 and the length of an address.
DNS_RECORD_HEADER = struct.pack("!HHHIH", 0xC000 | DNS_HEADER_SIZE, 1, 1, 0, 4)


class Network:
    def __init__(self, number: int) -> None:
        self.prefix = f"10.{number}"
        self.range = f"{self.prefix}.0.0/16"
        self.node_address = f"{self.prefix}.0.1"
        self.service_range = f"{self.prefix}.2.0/24"
        self.api_address = f"{self.prefix}.2.1"
        self.chain = f"SERVICES-{number}"
        self.hosts = itertools.count(1)
        self.records: dict[str, list[str]] = {}
        self.rules: list[str] = []

    def start(self) -> None:
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        script = f"""
            iptables -t nat -N {self.chain}
            iptables -t nat -A PREROUTING -j {self.chain}
            iptables -A FORWARD -d {self.range} ! -s {self.range} \
                -m conntrack ! --ctstate DNAT -j REJECT
        """
        run("sh", "-ec", script)
        start_thread(self._serve_dns)

    def attach_pod(self) -> str:
        """Creates a network namespace, and returns its name, which is also its unique address."""
        address = f"{self.prefix}.1.{next(self.hosts)}"
        script = f"""
            ip netns add {address}
            ip link add name v{address} up type veth peer name eth0 netns {address}
            ip route add {address} dev v{address} src {self.node_address}
            ip -n {address} link set lo up
            ip -n {address} link set eth0 up
            ip -n {address} address add {address}/32 dev eth0
            ip -n {address} route add default via {self.node_address} dev eth0 onlink
        """
        run("sh", "-ec", script)
        return address

    def detach_pod(self, address: str) -> None:
        run("ip", "netns", "delete", address)

    def sync_services(self, api: JsonApi) -> None:
        all_endpoints = api.get("/api/v1/endpoints")["items"]
        subsets = {object_path("services", item): item.get("subsets", []) for item in all_endpoints}
        records = {}
        rules: list[str] = []
        for service in api.get("/api/v1/services")["items"]:
            path = object_path("services", service)
            name = "{name}.{namespace}.svc.cluster.local".format(**service["metadata"])
            backends = subsets.get(path, [])
            cluster_ip = service["spec"]["clusterIP"]
            if cluster_ip == "None":
                records[name] = [address for subset in backends for address in ready_ips(subset)]
                continue
            records[name] = [cluster_ip]
            rules += self._nat_rules(f"-s {self.range} -d {cluster_ip}", service, backends)
            if service["spec"]["type"] == "LoadBalancer":
                address = f"{self.prefix}.3.{cluster_ip.split('.')[-1]}"
                rules += self._nat_rules(f"-d {address}", service, backends)
                if not service["status"]["loadBalancer"]:
                    status = {"loadBalancer": {"ingress": [{"ip": address}]}}
                    api.send("PATCH", f"{path}/status", {"status": status})
        self.records = records
        if rules != self.rules:
            table = ["*nat", f":{self.chain} -", *rules, "COMMIT\n"]
            run("iptables-restore", "--noflush", stdin="\n".join(table))
            self.rules = rules

    def _nat_rules(self, match: str, service: Json, subsets: Json) -> Iterator[str]:
        """Sends each port of a service to its first ready endpoint."""
        ports = {port.get("name"): port["port"] for port in service["spec"]["ports"]}
        for subset in subsets:
            for address, port in itertools.product(ready_ips(subset)[:1], subset["ports"]):
                yield (
                    f"-A {self.chain} {match} -p {port['protocol']} "
                    f"--dport {ports[port.get('name')]} -j DNAT --to {address}:{port['port']}"
                )

    def _serve_dns(self) -> None:
        with socket.socket(type=socket.SOCK_DGRAM) as listener:
            listener.bind((self.node_address, 53))
            while True:
                request, client = listener.recvfrom(4096)
                listener.sendto(self._answer(request), client)

    def _answer(self, request: bytes) -> bytes:
        labels = []
        end = DNS_HEADER_SIZE
        while length := request[end]:
            labels.append(request[end + 1 : end + 1 + length].decode())
            end += 1 + length
        question = request[DNS_HEADER_SIZE : end + 5]
        addresses = self.records.get(".".join(labels).lower(), [])
        flags = DNS_NOERROR if addresses else DNS_NXDOMAIN
        answers = addresses if question[-4:-2] == DNS_TYPE_A else []
        header = request[:2] + struct.pack("!5H", flags, 1, len(answers), 0, 0)
        records = (DNS_RECORD_HEADER + socket.inet_aton(address) for address in answers)
        return header + question + b"".join(records)


def ready_ips(subset: Json) -> list[str]:
    return [address["ip"] for address in subset.get("addresses", [])]
