"""Certificates and signed OAuth tokens, made by `openssl` so that none of them comes from Ottla."""

import base64
import http.server
import json
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc")
SERVER_NAMES = "DNS:localhost,IP:127.0.0.1"


def openssl(*arguments: object, stdin: bytes = b"") -> bytes:
    done = subprocess.run(["openssl", *map(str, arguments)], input=stdin, capture_output=True, timeout=60)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout


class Authority:
    """A certificate authority that keeps its files in `directory`."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory, self.certificate, self.key = directory, directory / "ca.pem", directory / "ca.key"
        openssl("req", "-x509", "-config", "/dev/null", *NEW_KEY, "-keyout", self.key, "-out", self.certificate,
                "-days", 365, "-subj", "/CN=Test CA", "-addext", "basicConstraints=critical,CA:TRUE", "-addext", "keyUsage=keyCertSign")

    def issue(self, user: str, file: str = "") -> Path:
        """Returns a PEM file with a new key and its certificate, which is valid for clients and servers."""
        path = self.directory / f"{file or user}.pem"
        request = openssl("req", "-new", "-config", "/dev/null", *NEW_KEY, "-keyout", path, "-subj", f"/O=Tests/CN={user}")
        path.write_bytes(path.read_bytes() + self.sign(request))
        return path

    def sign(self, request: bytes) -> bytes:
        extensions = self.directory / "extensions"
        extensions.write_text(f"subjectAltName={SERVER_NAMES}\nextendedKeyUsage=serverAuth,clientAuth\n")
        return openssl("x509", "-req", "-days", 365, "-CA", self.certificate, "-CAkey", self.key, "-extfile", extensions, stdin=request)


def password_of(user: str) -> str:
    return f"{user}-s3cret"


def _base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class IdentityProvider:
    """An OAuth server on the loopback interface, with a token endpoint and a key set.

    A client with a wrong secret gets a token too, but one signed with a key that is not in the key
    set. The broker, and not this server, must reject that client.
    """

    ISSUER, AUDIENCE = "https://issuer.test", "kafka"

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.key_ids: list[str] = []
        # While this is false, the token endpoint responds with 503.
        self.issues_tokens = True
        self.unpublished_key = self._new_key("unpublished")
        self.rotate_key()
        provider = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.respond({"keys": [provider._public_key(key_id) for key_id in provider.key_ids]})

            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["Content-Length"]))
                if not provider.issues_tokens:
                    return self.send_error(503)
                user, secret = base64.b64decode(self.headers["Authorization"].split()[1]).decode().split(":")
                self.respond({"access_token": provider.token(user, secret), "token_type": "Bearer", "expires_in": 3600})

            def respond(self, document: dict[str, Any]) -> None:
                body = json.dumps(document).encode()
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_: Any) -> None:
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.token_url, self.jwks_url = (f"http://127.0.0.1:{self.server.server_port}/{path}" for path in ("token", "jwks"))

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()

    @property
    def java_properties(self) -> dict[str, str]:
        """The system properties without which Kafka's code opens neither URL."""
        return {"org.apache.kafka.sasl.oauthbearer.allowed.urls": f"{self.token_url},{self.jwks_url}"}

    def rotate_key(self) -> None:
        """Publishes a new key, and signs with it from now on."""
        key_id = f"key-{len(self.key_ids)}"
        self.key = self._new_key(key_id)
        self.key_ids.append(key_id)

    def token(self, user: str, secret: str, **claims: Any) -> str:
        now = int(time.time())
        header = {"alg": "RS256", "typ": "JWT", "kid": self.key_ids[-1]}
        claims = {"iss": self.ISSUER, "aud": self.AUDIENCE, "sub": user, "iat": now - 600, "exp": now + 3600, **claims}
        signed = ".".join(_base64url(json.dumps(part).encode()) for part in (header, claims))
        key = self.key if secret == password_of(user) else self.unpublished_key
        return f"{signed}.{_base64url(openssl('dgst', '-sha256', '-sign', key, stdin=signed.encode()))}"

    def _new_key(self, key_id: str) -> Path:
        path = self.directory / f"{key_id}.key"
        openssl("genrsa", "-out", path, 2048)
        return path

    def _public_key(self, key_id: str) -> dict[str, str]:
        modulus = openssl("rsa", "-in", self.directory / f"{key_id}.key", "-noout", "-modulus").decode().split("=")[1]
        return {"kty": "RSA", "kid": key_id, "use": "sig", "alg": "RS256", "e": "AQAB", "n": _base64url(bytes.fromhex(modulus))}
