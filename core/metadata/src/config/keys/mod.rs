//! The catalog: the settings of Apache Kafka 4.4.0, plus a few of Ottla's own.
//!
//! A row has a name, type, default, range, importance and update mode. Optional flags follow:
//! `internal` as in Kafka, and `security` for settings that request TLS, SASL or ACLs.
//!
//! A setting that the code reads ends with `=> "description"`. A broker setting that only supplies
//! the default of a topic setting inherits that description. All other settings are reported as
//! having no effect; `tests/metadata/effective_settings.rs` checks this against the source.
//!
//! The rows of a scope are sorted by name, because lookup is a binary search.

mod broker;
mod group;
mod topic;

use super::{Definition, Scope};

macro_rules! keys {
    ($scope:ident $($name:literal $kind:ident $preset:tt $valid:tt $importance:ident $mode:ident $($flag:ident)* $(=> $description:literal)?;)*) => {
        &[$(
            $crate::config::Definition {
                scope: $crate::config::Scope::$scope,
                name: $name,
                kind: $crate::config::ConfigType::$kind,
                preset: keys!(@preset $preset),
                valid: keys!(@valid $valid),
                importance: $crate::config::Importance::$importance,
                mode: keys!(@mode $mode),
                internal: keys!(@internal $($flag)*),
                security: keys!(@security $($flag)*),
                description: keys!(@description $($description)?),
            },
        )*]
    };
    (@preset required) => { $crate::config::Preset::Required };
    (@preset null) => { $crate::config::Preset::Null };
    (@preset $value:literal) => { $crate::config::Preset::Value($value) };
    (@valid any) => { $crate::config::Valid::Any };
    (@valid [filled]) => { $crate::config::Valid::Filled };
    (@valid [throttled]) => { $crate::config::Valid::Throttled };
    (@valid [reset]) => { $crate::config::Valid::Reset };
    (@valid [of $($value:literal)*]) => { $crate::config::Valid::OneOf(&[$($value),*]) };
    (@valid [anycase $($value:literal)*]) => { $crate::config::Valid::AnyCase(&[$($value),*]) };
    (@valid [$low:literal to $high:literal]) => { $crate::config::Valid::Fraction($low, $high) };
    (@valid [$low:literal .. $high:literal or $also:literal]) => { $crate::config::Valid::BetweenOr($low, $high, $also) };
    (@valid [$low:literal .. $high:literal]) => { $crate::config::Valid::Between($low, $high) };
    (@valid [$low:literal ..]) => { $crate::config::Valid::AtLeast($low) };
    (@mode readonly) => { $crate::config::UpdateMode::ReadOnly };
    (@mode broker) => { $crate::config::UpdateMode::PerBroker };
    (@mode cluster) => { $crate::config::UpdateMode::ClusterWide };
    (@mode dynamic) => { $crate::config::UpdateMode::Dynamic };
    (@internal internal) => { true };
    (@internal $(security)?) => { false };
    (@security security) => { true };
    (@security $(internal)?) => { false };
    (@description $description:literal) => { Some($description) };
    (@description) => { None };
}
use keys;

/// Every key of a scope, sorted by name.
pub fn definitions(scope: Scope) -> &'static [Definition] {
    match scope {
        Scope::Broker => broker::KEYS,
        Scope::Topic => topic::KEYS,
        Scope::Group => group::KEYS,
        Scope::ClientMetrics => group::CLIENT_METRICS,
    }
}

/// The key of this name.
pub fn lookup(scope: Scope, name: &str) -> Option<&'static Definition> {
    let keys = definitions(scope);
    let at = keys.binary_search_by(|key| key.name.cmp(name)).ok()?;
    keys.get(at)
}

/// Starts the key of a setting that applies to one listener.
pub(super) const LISTENER_PREFIX: &str = "listener.name.";

/// Stands in for a broker key that only a Kafka plugin knows. Its value may be a password.
pub(super) const UNKNOWN_KEY: Definition = {
    const ROWS: &[Definition] = keys! { Broker "" Password null any Low readonly; };
    ROWS[0]
};

/// Replaces a sensitive value in messages and dumps.
pub const HIDDEN: &str = "[hidden]";

/// Looks up a broker setting, skipping a `listener.name.LISTENER.[MECHANISM.]` prefix.
pub fn broker_key(name: &str) -> Option<&'static Definition> {
    let Some(mut rest) = name.strip_prefix(LISTENER_PREFIX) else {
        return lookup(Scope::Broker, name);
    };
    while let Some((_, after)) = rest.split_once('.') {
        rest = after;
        if let Some(key) = lookup(Scope::Broker, rest) {
            return Some(key);
        }
    }
    None
}

/// Whether the value of this config must be hidden. An unknown key may belong to a Kafka plugin
/// and hold a password, so it counts as sensitive.
pub fn is_sensitive(scope: Scope, name: &str) -> bool {
    let key = match scope {
        Scope::Broker => broker_key(name),
        _ => lookup(scope, name),
    };
    key.is_none_or(Definition::is_sensitive)
}

/// `value`, or [`HIDDEN`] if the config is sensitive.
pub fn displayed<'a>(scope: Scope, name: &str, value: &'a str) -> &'a str {
    if is_sensitive(scope, name) {
        HIDDEN
    } else {
        value
    }
}
