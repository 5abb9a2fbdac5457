"""A client's credentials: as the settings of each third-party client, and as a raw TLS and SASL login."""

import base64
import hashlib
import hmac
import secrets
import ssl
import struct
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from certificates import IdentityProvider
from wire import Connection, Refused, framed

PLAIN, SCRAM_256, SCRAM_512, OAUTHBEARER = MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
HASHES = {SCRAM_256: "sha256", SCRAM_512: "sha512"}
PACKAGE = "org.apache.kafka.common.security"
MODULES = {PLAIN: "plain.PlainLoginModule", SCRAM_256: "scram.ScramLoginModule", SCRAM_512: "scram.ScramLoginModule",
           OAUTHBEARER: "oauthbearer.OAuthBearerLoginModule"}


def jaas(mechanism: str, **options: str) -> str:
    """A value for `sasl.jaas.config`."""
    return " ".join([f"{PACKAGE}.{MODULES[mechanism]} required", *(f'{key}="{value}"' for key, value in options.items())]) + ";"


class LoginFailed(Refused):
    """The broker rejected a login with an error code."""

    def __init__(self, code: int, message: str | None) -> None:
        super().__init__(code, message)
        self.code, self.message = code, message


@dataclass(frozen=True)
class Login:
    """`ca` selects TLS, and `mechanism` selects SASL."""

    ca: Path | None = None
    # A PEM file with the client's key and certificate.
    keystore: Path | None = None
    mechanism: str = ""
    user: str = ""
    password: str = ""
    # For OAUTHBEARER. Without a provider, `password` is the token.
    provider: IdentityProvider | None = None
    is_delegation_token: bool = False

    @property
    def protocol(self) -> str:
        return ("SASL_" if self.mechanism else "") + ("SSL" if self.ca else "PLAINTEXT")

    def token(self) -> str:
        return self.provider.token(self.user, self.password) if self.provider else self.password

    def tls_context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.ca)
        if self.keystore:
            context.load_cert_chain(self.keystore)
        return context

    def librdkafka(self) -> dict[str, str]:
        settings = {"security.protocol": self.protocol, "ssl.ca.location": self.ca, "sasl.mechanism": self.mechanism,
                    "ssl.certificate.location": self.keystore, "ssl.key.location": self.keystore}
        if self.provider:
            settings |= {"sasl.oauthbearer.method": "oidc", "sasl.oauthbearer.token.endpoint.url": self.provider.token_url,
                         "sasl.oauthbearer.client.id": self.user, "sasl.oauthbearer.client.secret": self.password}
        elif self.mechanism:
            settings |= {"sasl.username": self.user, "sasl.password": self.password}
        return {key: str(value) for key, value in settings.items() if value}

    def java(self, directory: Path, **more: object) -> Path:
        """Writes a file for `--command-config`."""
        settings: dict[str, object] = {"security.protocol": self.protocol}
        for store, path in (("truststore", self.ca), ("keystore", self.keystore)):
            if path:
                settings |= {f"ssl.{store}.type": "PEM", f"ssl.{store}.location": path}
        if self.provider:
            settings |= {"sasl.mechanism": self.mechanism, "sasl.jaas.config": jaas(self.mechanism),
                         "sasl.login.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler",
                         "sasl.oauthbearer.token.endpoint.url": self.provider.token_url,
                         "sasl.oauthbearer.client.credentials.client.id": self.user,
                         "sasl.oauthbearer.client.credentials.client.secret": self.password}
        elif self.mechanism:
            token = {"tokenauth": "true"} if self.is_delegation_token else {}
            settings |= {"sasl.mechanism": self.mechanism,
                         "sasl.jaas.config": jaas(self.mechanism, username=self.user, password=self.password, **token)}
        with tempfile.NamedTemporaryFile("w", dir=directory, suffix=".properties", delete=False) as file:
            file.writelines(f"{key}={value}\n" for key, value in (settings | more).items())
        return Path(file.name)

    def python(self, token_provider: Any) -> dict[str, Any]:
        """The arguments of kafka-python and aiokafka, which differ only in the class of the token provider."""
        settings: dict[str, Any] = {"security_protocol": self.protocol, "ssl_context": self.ca and self.tls_context()}
        if self.mechanism:
            settings |= {"sasl_mechanism": self.mechanism, "sasl_plain_username": self.user,
                         "sasl_plain_password": self.password, "sasl_oauth_token_provider": token_provider}
        return settings

    def kafkajs(self) -> dict[str, Any]:
        """The `security` option of node/drive.js."""
        settings: dict[str, Any] = {}
        if self.ca:
            identity = dict.fromkeys(("key", "cert"), self.keystore.read_text()) if self.keystore else {}
            settings["ssl"] = {"ca": [self.ca.read_text()], **identity}
        if self.mechanism:
            secret = {"token": self.token()} if self.mechanism == OAUTHBEARER else {"username": self.user, "password": self.password}
            settings["sasl"] = {"mechanism": self.mechanism.lower(), **secret}
        return settings

    def connect(self, address: str, seconds: float = 15, handshake_version: int = 1, source: str | None = None) -> Connection:
        """Opens a raw connection and logs in."""
        connection = Connection(address, seconds, source)
        try:
            if self.ca:
                connection.socket = self.tls_context().wrap_socket(connection.socket, server_hostname=address.rsplit(":", 1)[0])
            if self.mechanism:
                self.authenticate(connection, handshake_version)
        except BaseException:
            connection.close()
            raise
        return connection

    def authenticate(self, connection: Connection, handshake_version: int = 1) -> int:
        """Logs in, or re-authenticates. Returns the session lifetime in milliseconds, or 0 if it is unlimited."""
        if code := connection.ask("SaslHandshake", handshake_version, mechanism=self.mechanism).error_code:
            raise LoginFailed(code, None)
        lifetime_ms = 0

        def exchange(message: str) -> str:
            nonlocal lifetime_ms
            if handshake_version == 0:
                connection.send_bytes(framed(message.encode()))
                return str(connection.receive_bytes(struct.unpack(">i", connection.receive_bytes(4))[0]).decode())
            response = connection.ask("SaslAuthenticate", 2, auth_bytes=message.encode())
            if response.error_code:
                raise LoginFailed(response.error_code, response.error_message)
            lifetime_ms = response.session_lifetime_ms
            return bytes(response.auth_bytes).decode()

        if self.mechanism == PLAIN:
            exchange(f"\0{self.user}\0{self.password}")
        elif self.mechanism != OAUTHBEARER:
            self._scram(exchange)
        elif exchange(f"n,,\x01auth=Bearer {self.token()}\x01\x01"):
            # RFC 7628: the client acknowledges the error, and then the server fails the login.
            exchange("\x01")
            raise AssertionError("the broker accepted a login after it had rejected the token")
        return lifetime_ms

    def _scram(self, exchange: Callable[[str], str]) -> None:
        """RFC 5802."""
        algorithm = HASHES[self.mechanism]
        first = f"n={self.user},r={secrets.token_hex(12)}" + (",tokenauth=true" if self.is_delegation_token else "")
        challenge = exchange(f"n,,{first}")
        fields = dict(field.split("=", 1) for field in challenge.split(","))
        salted = hashlib.pbkdf2_hmac(algorithm, self.password.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
        final = f"c=biws,r={fields['r']}"
        transcript = f"{first},{challenge},{final}".encode()
        client_key, server_key = (hmac.digest(salted, name, algorithm) for name in (b"Client Key", b"Server Key"))
        signature = hmac.digest(hashlib.new(algorithm, client_key).digest(), transcript, algorithm)
        proof = base64.b64encode(bytes(a ^ b for a, b in zip(client_key, signature))).decode()
        assert exchange(f"{final},p={proof}") == "v=" + base64.b64encode(hmac.digest(server_key, transcript, algorithm)).decode()
