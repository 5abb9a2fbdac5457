//! Reads and changes configs and modes.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::decision::Decision;
use super::request::check_contract_size;
use super::select::{subject_not_found, validate_subject};
use crate::error::{Code, Result, quoted};
use crate::model::{Config, Key, Level, Mode, Record, RuleSet, Scope, State};

/// Requests call the level `compatibility`, and responses to GET call it `compatibilityLevel`.
const LEVEL: &str = "compatibilityLevel";
const LEVEL_IN_REQUEST: &str = "compatibility";

fn describe(scope: &Scope) -> String {
    scope.as_ref().map_or("The registry".into(), |it| {
        format!("Subject {}", quoted(it))
    })
}

pub(super) fn require_writable(state: &State, scope: &Scope) -> Result<()> {
    match state.effective_mode(scope) {
        Mode::ReadWrite | Mode::Import => Ok(()),
        Mode::ReadOnly | Mode::ReadOnlyOverride => Err(Code::NotPermitted.with(format!(
            "{} is in read-only mode: set the mode to READWRITE first",
            describe(scope)
        ))),
    }
}

pub fn config(state: &State, scope: &Scope, default_to_global: bool) -> Result<Config> {
    let effective = state.effective_config(scope);
    match state.config(scope) {
        _ if default_to_global || scope.is_none() => Ok(effective),
        Some(own) => Ok(Config { compatibility_level: effective.compatibility_level, ..own.clone() }),
        None => Err(Code::NoSubjectConfig.with(format!(
            "{} has no compatibility level of its own: add defaultToGlobal=true for the one that applies",
            describe(scope)
        ))),
    }
}

fn fields(config: &Config) -> Map<String, Value> {
    match serde_json::to_value(config) {
        Ok(Value::Object(fields)) => fields,
        other => unreachable!("a config is a JSON object: {other:?}"),
    }
}

/// Sets the fields that `changes` has, and clears those that are null in it.
pub fn set_config(
    state: &State,
    scope: &Scope,
    changes: &Map<String, Value>,
) -> Result<Decision<Map<String, Value>>> {
    scope.as_deref().map(validate_subject).transpose()?;
    let mut merged = state.config(scope).map(fields).unwrap_or_default();
    merged.extend(changes.clone());
    let levels = [LEVEL_IN_REQUEST, LEVEL].map(|it| changes.get(it));
    if let Some(level) = levels.into_iter().flatten().min_by_key(|it| it.is_null()) {
        let level = level
            .as_str()
            .map_or(level.clone(), |it| it.to_ascii_uppercase().into());
        Option::<Level>::deserialize(&level).map_err(|_| {
            Code::InvalidConfig.with(
                "Invalid compatibility level: use NONE, BACKWARD, BACKWARD_TRANSITIVE, FORWARD, \
                 FORWARD_TRANSITIVE, FULL or FULL_TRANSITIVE",
            )
        })?;
        merged.insert(LEVEL.into(), level);
    }
    let mut config = Config::deserialize(Value::Object(merged))
        .map_err(|why| Code::InvalidConfig.with(format!("Invalid config: {why}")))?;
    if changes.contains_key("compatibilityPolicy") {
        config.compatibility_policy = config
            .compatibility_policy
            .map(|it| it.to_ascii_uppercase());
        let invalid = "Invalid compatibility policy: use STRICT or LENIENT";
        config
            .policy()
            .ok_or_else(|| Code::InvalidConfig.with(invalid))?;
    }
    config.alias.take_if(|it| it.is_empty());
    config.alias.as_deref().map(validate_subject).transpose()?;
    for rules in [&mut config.default_rule_set, &mut config.override_rule_set] {
        rules.as_ref().map(RuleSet::validate).transpose()?;
        *rules = rules.take().map(RuleSet::with_defaults);
    }
    check_contract_size("The config", &config)?;
    require_writable(state, scope)?;
    let mut response = fields(&config);
    if let Some(level) = response.remove(LEVEL) {
        response.insert(LEVEL_IN_REQUEST.into(), level);
    }
    Ok(match state.config(scope) == Some(&config) {
        true => Decision::unchanged(response),
        false => Decision::new(response, vec![Record::Config(scope.clone(), config.into())]),
    })
}

/// Responds with the config that it removes.
pub fn delete_config(state: &State, scope: &Scope) -> Result<Decision<Config>> {
    let missing = |_| subject_not_found(scope.as_deref().unwrap_or_default());
    let before = config(state, scope, false).map_err(missing)?;
    require_writable(state, scope)?;
    let tombstone = state
        .config(scope)
        .map(|_| Record::Tombstone(Key::Config(scope.clone())));
    Ok(Decision::new(before, tombstone.into_iter().collect()))
}

pub fn mode(state: &State, scope: &Scope, default_to_global: bool) -> Result<Mode> {
    match state.mode(scope) {
        _ if default_to_global || scope.is_none() => Ok(state.effective_mode(scope)),
        Some(own) => Ok(own),
        None => Err(Code::NoSubjectMode.with(format!(
            "{} has no mode of its own: add defaultToGlobal=true for the one that applies",
            describe(scope)
        ))),
    }
}

pub fn set_mode(state: &State, scope: &Scope, name: &str, force: bool) -> Result<Decision<Mode>> {
    scope.as_deref().map(validate_subject).transpose()?;
    let mode = Mode::deserialize(Value::from(name.to_ascii_uppercase())).map_err(|_| {
        let name = quoted(name);
        Code::InvalidMode.with(format!(
            "Invalid mode {name}: use READWRITE, READONLY, READONLY_OVERRIDE or IMPORT"
        ))
    })?;
    let starts_import = mode == Mode::Import && state.effective_mode(scope) != Mode::Import;
    if starts_import && !force && state.in_scope(scope).any(|it| !it.deleted) {
        return Err(Code::NotPermitted.with(format!(
            "{} already has schemas: add force=true to import next to them",
            describe(scope)
        )));
    }
    Ok(match state.mode(scope) == Some(mode) {
        true => Decision::unchanged(mode),
        false => Decision::new(mode, vec![Record::Mode(scope.clone(), mode)]),
    })
}

/// Responds with the mode that it removes. For the whole registry, `recursive` also removes the
/// modes of all subjects.
pub fn delete_mode(state: &State, scope: &Scope, recursive: bool) -> Result<Decision<Mode>> {
    let missing = |_| subject_not_found(scope.as_deref().unwrap_or_default());
    let before = mode(state, scope, false).map_err(missing)?;
    let scopes = state.scopes_with_mode();
    let scopes = scopes.filter(|it| *it == scope || recursive && scope.is_none());
    let tombstones = scopes.map(|it| Record::Tombstone(Key::Mode(it.clone())));
    Ok(Decision::new(before, tombstones.collect()))
}

/// The subject that a request for `subject` is about.
pub fn resolve_alias(state: &State, subject: &str) -> String {
    let alias = state
        .config(&Some(subject.into()))
        .and_then(|it| it.alias.as_deref());
    alias.filter(|it| !it.is_empty()).unwrap_or(subject).into()
}
