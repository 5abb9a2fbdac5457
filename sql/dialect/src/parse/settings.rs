//! Parses `SET`, `UNSET`, `DEFINE` and `UNDEFINE`.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use super::tokens::Tokens;
use crate::clauses::{OnError, Start};
use crate::error::{Error, Result};
use crate::statement::Statement;

/// ksqlDB's settings that tune performance, or that enable what is always available here. A name
/// that ends with a dot is a prefix.
const WITHOUT_EFFECT: [&str; 27] = [
    "acks",
    "batch.size",
    "buffer.memory",
    "cache.max.bytes.buffering",
    "commit.interval.ms",
    "compression.type",
    "fetch.",
    "ksql.internal.topic.",
    "ksql.query.pull.",
    "ksql.query.push.v2.",
    "ksql.suppress.enabled",
    "linger.ms",
    "max.block.ms",
    "max.partition.fetch.bytes",
    "max.poll.",
    "max.request.size",
    "max.task.idle.ms",
    "num.standby.replicas",
    "num.stream.threads",
    "poll.ms",
    "processing.guarantee",
    "replication.factor",
    "request.timeout.ms",
    "retries",
    "session.timeout.ms",
    "statestore.cache.max.bytes",
    "topology.optimization",
];

/// Settings that would change results, each with the value that describes Ottla SQL, and the way
/// to get another behavior.
const FIXED: [(&str, Option<&str>, &str); 10] = [
    (
        "isolation.level",
        Some("read_committed"),
        "queries read only committed records",
    ),
    (
        "ksql.fail.on.deserialization.error",
        Some("false"),
        "use a query's ON_ERROR",
    ),
    (
        "ksql.fail.on.production.error",
        Some("false"),
        "use a query's ON_ERROR",
    ),
    ("ksql.output.topic.name.prefix", Some(""), "use KAFKA_TOPIC"),
    (
        "ksql.persistence.default.format.key",
        Some("kafka"),
        "use KEY_FORMAT",
    ),
    (
        "ksql.persistence.default.format.value",
        None,
        "use VALUE_FORMAT",
    ),
    (
        "ksql.persistence.wrap.single.values",
        Some("true"),
        "use WRAP_SINGLE_VALUE",
    ),
    ("ksql.sink.partitions", None, "use PARTITIONS"),
    ("ksql.sink.replicas", None, "use REPLICAS"),
    (
        "ksql.variable.substitution.enable",
        Some("true"),
        "write $${name} for the text ${name}",
    ),
];

/// Parses the text after `SET`, or after `UNSET`, which has no value.
pub(super) fn set(parser: &mut Parser, has_value: bool) -> Result<Statement> {
    let span = parser.span();
    let property = parser.string()?;
    if has_value {
        parser.require_token(&Token::Eq)?;
    }
    let value_span = parser.span();
    let value = has_value.then(|| parser.string()).transpose()?;
    let value = value.map(|it| it.to_ascii_lowercase());
    if property.eq_ignore_ascii_case("on_error") {
        let parsed = value.map_or(Some(OnError::default()), |it| OnError::parse(&it));
        let expected = || Error::spanning(value_span, format!("expected {}", OnError::NAMES));
        return parsed.map(Statement::SetOnError).ok_or_else(expected);
    }
    let mut name = property.as_str();
    for prefix in ["ksql.streams.", "consumer.", "producer."] {
        name = name.strip_prefix(prefix).unwrap_or(name);
    }
    if name == "auto.offset.reset" {
        return match value.as_deref() {
            None => Ok(Statement::SetStart(Start::default())),
            Some("earliest") => Ok(Statement::SetStart(Start::Earliest)),
            Some("latest") => Ok(Statement::SetStart(Start::Latest)),
            Some(_) => Err(Error::spanning(
                value_span,
                "expected 'earliest' or 'latest'",
            )),
        };
    }
    let is_named = |it: &&str| *it == name || (it.ends_with('.') && name.starts_with(it));
    let remedy = match FIXED.iter().find(|it| it.0 == name) {
        Some((_, own, remedy)) if has_value && value.as_deref() != *own => remedy,
        None if !WITHOUT_EFFECT.iter().any(is_named) => {
            "only 'auto.offset.reset' and 'on_error' have an effect, so remove this statement"
        }
        _ => return Ok(Statement::SetIgnored(property)),
    };
    let message = format!("the setting '{property}' is not supported; {remedy}");
    Err(Error::spanning(span, message))
}

/// Parses the text after `DEFINE`, or after `UNDEFINE`, which has no value.
pub(super) fn define(parser: &mut Parser, has_value: bool) -> Result<Statement> {
    let name = parser.name()?;
    if !has_value {
        return Ok(Statement::Define(name, None));
    }
    parser.require_token(&Token::Eq)?;
    Ok(Statement::Define(name, Some(parser.string()?)))
}
