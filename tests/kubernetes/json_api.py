"""A client for the HTTP APIs of Kubernetes and Consul."""

import json
import ssl
import urllib.error
import urllib.request

from system import Json


class ApiError(OSError):
    def __init__(self, request: str, status: int, body: str) -> None:
        super().__init__(f"{request}: {status} {body}")
        self.status = status


class JsonApi:
    def __init__(self, url: str, token: str = "", ca: str = "") -> None:
        self.url = url
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        # The chart's server certificate does not list pod addresses.
        tls.check_hostname = False
        if ca:
            tls.load_verify_locations(cadata=ca)
        self.opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=tls))

    def get(self, path: str) -> Json:
        return self.send("GET", path)

    def send(self, method: str, path: str, body: Json = None) -> Json:
        subtype = "merge-patch+json" if method == "PATCH" else "json"
        headers = {**self.headers, "Content-Type": f"application/{subtype}"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        try:
            with self.opener.open(request, timeout=120) as response:
                return json.loads(response.read() or "null")
        except urllib.error.HTTPError as error:
            raise ApiError(f"{method} {path}", error.code, error.read().decode()) from None
