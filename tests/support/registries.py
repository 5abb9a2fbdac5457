"""A plain HTTP client for a node's Schema Registry, and the schemas that its tests register."""

import base64
import http.client
import json
import re
import ssl
from typing import Any
from urllib.parse import urlsplit

from brokers import Broker

WITH_REGISTRY = ["--schema-registry", "127.0.0.1:0"]
TOPIC = "_schemas"
CONTENT_TYPE = "application/vnd.schemaregistry.v1+json"


def registry_url(node: Broker) -> str:
    """The URL of a running node that was started with `WITH_REGISTRY`."""
    [url] = re.findall(r"^schema registry on (\S+)$", node.stdout(), re.M)
    return str(url)


def avro(*fields: dict[str, Any], name: str = "Order", **attributes: Any) -> dict[str, Any]:
    """The request body for an Avro record."""
    return {"schema": json.dumps({"type": "record", "name": name, "fields": fields, **attributes})}


class RegistryError(Exception):
    def __init__(self, error_code: int, message: str) -> None:
        super().__init__(error_code, message)
        self.code, self.message = error_code, message


class Registry:
    """One connection. A method returns the response's JSON, or raises `RegistryError`."""

    def __init__(self, node: Broker, login: tuple[str, str] | None = None) -> None:
        self.url = registry_url(node)
        self.headers = {"Content-Type": CONTENT_TYPE}
        if login:
            self.headers["Authorization"] = "Basic " + base64.b64encode(":".join(login).encode()).decode()
        address = urlsplit(self.url).netloc
        self.connection = http.client.HTTPConnection(address, timeout=90)
        if node.login:
            context = ssl.create_default_context(cafile=node.login.librdkafka()["ssl.ca.location"])
            self.connection = http.client.HTTPSConnection(address, timeout=90, context=context)

    def send(self, method: str, path: str, body: Any = None) -> tuple[int, bytes]:
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        try:
            self.connection.request(method, path, data, self.headers)
            response = self.connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise

    def call(self, method: str, path: str, body: Any = None) -> Any:
        status, data = self.send(method, path, body)
        if status != 200:
            error = RegistryError(**json.loads(data))
            assert str(error.code).startswith(str(status)), error
            raise error
        return json.loads(data)

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def post(self, path: str, body: Any) -> Any:
        return self.call("POST", path, body)

    def put(self, path: str, **fields: Any) -> Any:
        return self.call("PUT", path, fields)

    def delete(self, path: str) -> Any:
        return self.call("DELETE", path)

    def register(self, subject: str, body: dict[str, Any], **fields: Any) -> Any:
        return self.post(f"/subjects/{subject}/versions", body | fields)

    def error(self, method: str, path: str, body: Any = None) -> RegistryError:
        """The error of a request that must fail."""
        try:
            response = self.call(method, path, body)
        except RegistryError as error:
            return error
        raise AssertionError(f"{method} {path} succeeded: {response}")
