"""Exercise a cluster with the py-consul client."""

import os
import threading

import consul

HOST, PORT = os.environ["CONSUL_HTTP_ADDR"].split(":")
cluster = consul.Consul(host=HOST, port=int(PORT))


def find_service() -> None:
    """Register an instance, and find it once its check passes."""
    check = consul.Check.ttl("10m")
    assert cluster.agent.service.register("python-web", "python-web-1", address="127.0.0.1", port=8080, tags=["v1"], check=check)
    _, passing = cluster.health.service("python-web", passing=True)
    assert passing == [], "a TTL check is critical until its first update"
    cluster.agent.check.ttl_pass("service:python-web-1")
    _, found = cluster.health.service("python-web", passing=True, tag="v1")
    assert [(row["Service"]["Address"], row["Service"]["Port"]) for row in found] == [("127.0.0.1", 8080)]
    assert cluster.agent.service.deregister("python-web-1")
    assert cluster.catalog.service("python-web")[1] == []


def wait_for_key() -> None:
    """Wait for a change that another thread makes."""
    assert cluster.kv.put("python/color", "red")
    index, row = cluster.kv.get("python/color")
    assert row["Value"] == b"red"
    writer = threading.Thread(target=cluster.kv.put, args=("python/color", "blue"))
    writer.start()
    newer, row = cluster.kv.get("python/color", index=index, wait="30s")
    writer.join()
    assert int(newer) > int(index)
    assert row["Value"] == b"blue"
    assert cluster.kv.put("python/color", "green", cas=1) is False, "the CAS index is stale"


def hold_lock() -> None:
    """Lock a key, and lose it with the session."""
    holder, contender = (cluster.session.create(name=name, ttl=60, lock_delay=0) for name in ("holder", "contender"))
    assert cluster.kv.put("python/leader", "holder", acquire=holder)
    assert cluster.kv.put("python/leader", "contender", acquire=contender) is False
    assert cluster.session.destroy(holder)
    assert cluster.kv.put("python/leader", "contender", acquire=contender)
    assert cluster.kv.get("python/leader")[1]["Session"] == contender
    assert cluster.kv.delete("python/", recurse=True)


find_service()
wait_for_key()
hold_lock()
