#!/usr/bin/env python3
"""Records the calls that requests.txt causes between a Consul client agent and a Consul server.

usage: record.py SERVER_BINARY CLIENT_BINARY > VERSION.txt

Needs the msgpack package, and Consul's default ports on 127.0.0.1 to 127.0.0.3. Each line of the
output has a method, its request and its response, the last two as sent (header and body) in base64.
"""
import base64
import collections
import http.client
import json
import pathlib
import select
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time

import msgpack

HERE = pathlib.Path(__file__).resolve().parent
# The server advertises the relay's address, and listens for RPC on its own.
RELAY, SERVER, CLIENT = "127.0.0.1", "127.0.0.2", "127.0.0.3"
calls = []


def decode(data):
    unpacker = msgpack.Unpacker(raw=True, strict_map_key=False)
    unpacker.feed(data)
    return list(unpacker)


def relay(client):
    server = socket.create_connection((SERVER, 8300))
    first = client.recv(1)
    server.sendall(first)
    frames, streams = collections.defaultdict(bytes), collections.defaultdict(bytes)
    while True:
        source = select.select([client, server], [], [])[0][0]
        data = source.recv(65536)
        if not data:
            return
        frames[source] += data
        while first == b"\x04" and len(frames[source]) >= 12:
            _, kind, _, stream, length = struct.unpack(">BBHII", frames[source][:12])
            end = 12 + (length if kind == 0 else 0)
            if len(frames[source]) < end:
                break
            streams[source, stream] += frames[source][12:end]
            frames[source] = frames[source][end:]
            if len(decode(streams[server, stream])) == 2:
                calls.append((streams.pop((client, stream)), streams.pop((server, stream))))
        (server if source is client else client).sendall(data)


def accept(listener):
    while True:
        threading.Thread(target=relay, args=(listener.accept()[0],), daemon=True).start()


def send(host, method, path, body="", token="root"):
    connection = http.client.HTTPConnection(host, 8500, timeout=20)
    connection.request(method, "/v1/" + path, body, {"X-Consul-Token": token})
    response = connection.getresponse()
    return response.status, response.read().decode()


def start(binary, name, host, ready, *flags):
    flags += ("-node", name, "-bind", host, "-client", host, "-data-dir", f"{directory}/{name}")
    flags += ("-hcl", "disable_update_check = true ports { serf_wan = -1 }")
    agents.append(subprocess.Popen([binary, "agent", *flags], stdout=subprocess.DEVNULL))
    for _ in range(600):
        time.sleep(0.2)
        try:
            if ready in send(SERVER, "GET", "catalog/node/" + name)[1]:
                return
        except OSError:
            pass
    sys.exit(name + " did not register")


def run_requests():
    names, token, text = {}, "root", ""
    for line in (HERE / "requests.txt").read_text().splitlines():
        for name, value in names.items():
            line = line.replace(name, value)
        if line.startswith("$"):
            name, field = line.split(" = ")
            names[name] = json.loads(text)[field]
        elif line.startswith("as "):
            token = line[3:]
        elif line and not line.startswith("#"):
            status, text = send(CLIENT, *line.split(" ", 2), token=token)
            if status != 200:
                print(line[:80], status, text[:120], file=sys.stderr)
            # The agent's background calls must not overlap the next write.
            time.sleep(0.05 if line.startswith("GET") else 0.4)


agents = []
threading.Thread(target=accept, args=(socket.create_server((RELAY, 8300)),), daemon=True).start()
with tempfile.TemporaryDirectory() as directory:
    try:
        start(sys.argv[1], "server", SERVER, "consul", "-server", "-bootstrap", "-advertise", RELAY,
              "-serf-lan-bind", RELAY, "-config-file", str(HERE / "server.hcl"))
        start(sys.argv[2], "client", CLIENT, "lan_ipv4", "-retry-join", RELAY, "-hcl",
              'disable_coordinates = true use_streaming_backend = false '
              'acl { enabled = true default_policy = "deny" tokens { agent = "root" } }')
        run_requests()
    finally:
        for agent in reversed(agents):
            agent.kill()
            agent.wait()

has_registered = False
for request, response in calls:
    header, body = decode(request)
    method = header[b"ServiceMethod"].decode()
    if method == "Status.RaftStats":
        continue  # The server calls itself.
    # Earlier responses depend on gossip, and blocking queries on the server's indexes.
    has_registered |= method == "Catalog.Register"
    if has_registered and not (isinstance(body, dict) and body.get(b"MinQueryIndex")):
        print(method, base64.b64encode(request).decode(), base64.b64encode(response).decode())
