//! Rejects settings that name Java classes, unless Ottla implements the class's behavior. Ignoring
//! a custom handler or principal builder would change who may log in, and as whom.

use ottla_metadata::config::{StaticConfig, broker_key};

const PACKAGE: &str = "org.apache.kafka.common.security.";

/// The setting of the class that checks a client's credentials.
pub(super) const SERVER_HANDLER: &str = "sasl.server.callback.handler.class";

/// The server handler that verifies signed tokens.
pub(super) const JWKS_HANDLER: &str = "OAuthBearerValidatorCallbackHandler";

/// Each setting with its accepted classes, relative to [`PACKAGE`].
const SUPPORTED: [(&str, &[&str]); 7] = [
    (
        "principal.builder.class",
        &["authenticator.DefaultKafkaPrincipalBuilder"],
    ),
    (
        SERVER_HANDLER,
        &[
            "authenticator.SaslServerCallbackHandler",
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
        ],
    ),
    (
        "sasl.client.callback.handler.class",
        &[
            "authenticator.SaslClientCallbackHandler",
            "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
        ],
    ),
    (
        "sasl.login.callback.handler.class",
        &[
            "authenticator.AbstractLogin$DefaultLoginCallbackHandler",
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
        ],
    ),
    (
        "sasl.login.class",
        &[
            "authenticator.DefaultLogin",
            "oauthbearer.internals.OAuthBearerRefreshingLogin",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &[
            "oauthbearer.DefaultJwtValidator",
            "oauthbearer.BrokerJwtValidator",
        ],
    ),
    ("security.providers", &[]),
];

/// Checks these settings, with and without a listener prefix.
pub(super) fn check(settings: &StaticConfig) -> Result<(), String> {
    for (key, class) in settings.all().iter().filter(|(_, it)| !it.is_empty()) {
        let name = broker_key(key).map(|it| it.name);
        let Some((_, supported)) = SUPPORTED.iter().find(|(it, _)| Some(*it) == name) else {
            continue;
        };
        let relative = class.strip_prefix(PACKAGE);
        if !relative.is_some_and(|it| supported.contains(&it)) {
            return Err(format!(
                "{key}={class} is not supported, because Ottla cannot load Java classes: remove \
                 the setting to get the behavior of Kafka's built-in classes"
            ));
        }
    }
    Ok(())
}
