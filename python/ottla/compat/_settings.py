"""Translates the arguments that aiokafka's producer and consumer share."""

import ssl
from collections.abc import Mapping
from typing import Any

overrides: dict[str, Any] = {}
"""The settings from `install`."""

CONNECTION = {
    "bootstrap_servers": "localhost",
    "request_timeout_ms": 40_000,
    "retry_backoff_ms": 100,
    "metadata_max_age_ms": 300_000,
    "security_protocol": "PLAINTEXT",
    "ssl_context": None,
    "sasl_mechanism": "PLAIN",
    "sasl_plain_username": None,
    "sasl_plain_password": None,
    "sasl_oauth_token_provider": None,
    # These have no effect. The mechanism GSSAPI is rejected.
    "loop": None,
    "api_version": None,
    "connections_max_idle_ms": None,
    "sasl_kerberos_service_name": None,
    "sasl_kerberos_domain_name": None,
}
"""The arguments and their defaults."""


def with_defaults(client: str, given: Mapping[str, Any], defaults: Mapping[str, Any]) -> dict[str, Any]:
    for name in given.keys() - defaults.keys() - CONNECTION.keys():
        raise TypeError(f"{client}() got an unexpected keyword argument {name!r}")
    return {**CONNECTION, **defaults, **given}


def native(given: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Returns Ottla's settings. `own` has those of the producer or the consumer."""
    servers, protocol, timeout_ms = given["bootstrap_servers"], given["security_protocol"], given["request_timeout_ms"]
    settings = {
        "bootstrap.servers": servers if isinstance(servers, str) else list(servers),
        "client.id": given["client_id"],
        "allow.auto.create.topics": True,
        "security.protocol": protocol,
        "retry.backoff.ms": max(1, given["retry_backoff_ms"]),
        "metadata.max.age.ms": given["metadata_max_age_ms"],
        **dict.fromkeys(("request.timeout.ms", "default.api.timeout.ms", "max.block.ms"), timeout_ms),
    }
    if protocol in ("SSL", "SASL_SSL"):
        settings |= _tls(given["ssl_context"])
    if protocol in ("SASL_PLAINTEXT", "SASL_SSL"):
        settings |= _sasl(given)
    return {**settings, **own, **overrides}


def _tls(context: ssl.SSLContext | None) -> dict[str, Any]:
    if context is None:
        raise ValueError("`ssl_context` is mandatory if security_protocol=='SSL'")
    if context.verify_mode != ssl.CERT_REQUIRED:
        raise NotImplementedError("Ottla always verifies the broker's certificate: give the ssl_context the broker's CA")
    settings = {"ssl.endpoint.identification.algorithm": "https" if context.check_hostname else "none"}
    if context.minimum_version == ssl.TLSVersion.TLSv1_3:
        settings["ssl.enabled.protocols"] = "TLSv1.3"
    if any(name.replace("_", ".").startswith(("ssl.ca", "ssl.truststore")) for name in overrides):
        return settings
    if not (certificates := context.get_ca_certs(binary_form=True)):
        raise NotImplementedError("the ssl_context does not reveal its CAs: pass {'ssl.ca.location': PATH} to ottla.compat.install")
    return {**settings, "ssl.ca.pem": "".join(map(ssl.DER_cert_to_PEM_cert, certificates))}


def _sasl(given: Mapping[str, Any]) -> dict[str, Any]:
    mechanism, provider = given["sasl_mechanism"], given["sasl_oauth_token_provider"]
    if mechanism == "GSSAPI":
        raise NotImplementedError("Ottla does not support Kerberos")
    if mechanism != "OAUTHBEARER":
        return {"sasl.mechanism": mechanism, "sasl.username": given["sasl_plain_username"], "sasl.password": given["sasl_plain_password"]}

    async def token() -> tuple[str, None, dict[str, str]]:
        return await provider.token(), None, provider.extensions() or {}

    return {"sasl.mechanism": mechanism, "token_provider": provider and token}
