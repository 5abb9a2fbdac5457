//! The rules that are hard to reach through HTTP. `tests/e2e/schemas/test_schemas_api.py` covers the routes.

use ottla_schemas::limits::REFERENCE_DEPTH;
use serde_json::{Value, json};

use super::register::register;
use super::select::Selector;
use super::{Decision, Parser, SchemaRequest, View, compatibility, delete, owner, settings, view};
use crate::error::{Code, Result};
use crate::model::{Key, Record, State, Version};

#[derive(Default)]
struct Registry {
    state: State,
    parser: Parser,
}

impl Registry {
    /// Applies a decision through its stored form.
    fn apply<T>(&mut self, decision: Result<Decision<T>>) -> Result<T> {
        let decision = decision?;
        for record in decision.records {
            let key = Key::decode(&record.key().encode()).unwrap().unwrap();
            let stored = Record::decode(key, record.encode_value().as_deref()).unwrap();
            assert_eq!(stored, record);
            self.state.apply(stored).unwrap();
        }
        Ok(decision.response)
    }

    fn register(&mut self, subject: &str, body: Value) -> Result<Version> {
        let request = serde_json::from_value(body).unwrap();
        self.apply(register(&self.state, &self.parser, subject, &request))
    }

    fn set_level(&mut self, level: &str) {
        let changes = [("compatibility".into(), level.into())]
            .into_iter()
            .collect();
        self.apply(settings::set_config(&self.state, &None, &changes))
            .unwrap();
    }

    fn set_mode(&mut self, mode: &str) {
        self.apply(settings::set_mode(&self.state, &None, mode, true))
            .unwrap();
    }
}

/// An Avro enum, which reads another if it has all of its symbols.
fn symbols(letters: &str) -> Value {
    let symbols: Vec<_> = letters.chars().collect();
    json!({"schema": json!({"type": "enum", "name": "E", "symbols": symbols}).to_string()})
}

fn with(mut body: Value, name: &str, value: Value) -> Value {
    body[name] = value;
    body
}

#[test]
fn each_level_checks_its_directions_and_versions() {
    let candidates = ["X", "BCD", "ABCD", "C", "B", "CB"];
    for (history, level, accepted) in [
        (["AB", "BC"], "NONE", &candidates[..]),
        (["AB", "BC"], "BACKWARD", &["BCD", "ABCD", "CB"]),
        (["AB", "BC"], "BACKWARD_TRANSITIVE", &["ABCD"]),
        (["AB", "BC"], "FORWARD", &["C", "B", "CB"]),
        (["AB", "BC"], "FORWARD_TRANSITIVE", &["B"]),
        (["AB", "BC"], "FULL", &["CB"]),
        (["AB", "BC"], "FULL_TRANSITIVE", &[]),
        (["CB", "BC"], "FULL_TRANSITIVE", &["CB"]),
    ] {
        let mut registry = Registry::default();
        registry.set_level("NONE");
        for letters in history {
            registry.register("s", symbols(letters)).unwrap();
        }
        registry.set_level(level);
        let is_compatible = |letters: &&str| {
            let request = serde_json::from_value(symbols(letters)).unwrap();
            let Registry { state, parser } = &registry;
            let reasons = compatibility::test(state, parser, "s", None, &request).unwrap();
            assert_eq!(
                register(state, parser, "s", &request).is_ok(),
                reasons.is_empty()
            );
            reasons.is_empty()
        };
        let found: Vec<_> = candidates.into_iter().filter(is_compatible).collect();
        assert_eq!(found, accepted, "{level}");
    }
}

#[test]
fn permanently_deleted_id_is_reserved_for_its_schema() {
    let mut registry = Registry::default();
    let first = registry.register("s", symbols("A")).unwrap().entry;
    for permanent in [false, true] {
        let decision = delete::version(&registry.state, "s", Selector::Number(1), permanent);
        registry.apply(decision).unwrap();
    }
    assert_eq!(registry.register("t", symbols("B")).unwrap().entry.id, 2);
    registry.set_mode("IMPORT");
    let other = registry.register("s", with(symbols("C"), "id", 1.into()));
    assert_eq!(other.unwrap_err().code, Code::NotPermitted);
    let same = registry.register("s", json!({"id": 1, "schema": first.content.text}));
    assert_eq!(same.unwrap().entry, first);
}

#[test]
fn ids_and_versions_do_not_overflow() {
    let mut registry = Registry::default();
    registry.set_mode("IMPORT");
    let last = with(
        with(symbols("A"), "id", i32::MAX.into()),
        "version",
        i32::MAX.into(),
    );
    registry.register("s", last).unwrap();
    registry.set_mode("READWRITE");
    for (subject, what) in [("s", "No version is left"), ("t", "No id is left")] {
        let error = registry.register(subject, symbols("AB")).unwrap_err();
        assert!(error.message.starts_with(what), "{error:?}");
    }
}

#[test]
fn schemas_with_the_same_digest_get_different_guids() {
    let mut registry = Registry::default();
    let [a, b] = [json!({"ab": "c"}), json!({"a": "bc"})].map(|properties| {
        let body = with(symbols("A"), "metadata", json!({"properties": properties}));
        registry.register("s", body).unwrap().entry
    });
    assert_eq!(a.digest, b.digest);
    assert!(a.id != b.id && a.guid != b.guid);
}

#[test]
fn references_that_double_at_each_level_end_at_the_depth_limit() {
    let mut registry = Registry::default();
    let mut references = Vec::new();
    for depth in 0..=REFERENCE_DEPTH + 1 {
        let subjects = [format!("a{depth}"), format!("b{depth}")];
        for name in &subjects {
            let schema = json!({"type": "fixed", "name": name, "size": 1}).to_string();
            match registry.register(name, json!({"schema": schema, "references": references})) {
                Ok(_) => assert!(depth <= REFERENCE_DEPTH),
                Err(error) => assert!(
                    REFERENCE_DEPTH < depth && error.message.contains("nested"),
                    "{error:?}"
                ),
            }
        }
        references = subjects
            .map(|it| json!({"name": it, "subject": it, "version": 1}))
            .into();
    }
}

#[test]
fn stored_reference_cycle_is_an_error() {
    let mut registry = Registry::default();
    let references = json!([{"name": "E", "subject": "s", "version": 1}]);
    let body = with(symbols("A"), "references", references);
    let value = with(body.clone(), "id", 1.into()).to_string();
    let record = Record::decode(Key::Schema("s".into(), 1), Some(value.as_bytes()));
    registry.state.apply(record.unwrap()).unwrap();
    assert_eq!(
        registry.register("t", body).unwrap_err().code,
        Code::InvalidSchema
    );
}

#[test]
fn comparison_stops_at_the_deadline_and_is_not_repeated() {
    let mut registry = Registry::default();
    registry.set_level("BACKWARD_TRANSITIVE");
    for letters in ["A", "AB"] {
        registry.register("s", symbols(letters)).unwrap();
    }
    let Registry { state, parser } = &registry;
    let request = serde_json::from_value(symbols("ABC")).unwrap();
    let job = |parser: &Parser| register(state, parser, "s", &request);
    let past = std::time::Instant::now();
    assert_eq!(parser.until(past, job).unwrap_err().code, Code::Timeout);
    job(parser).unwrap();
    assert_eq!(parser.until(past, job).unwrap().response.number, 3);
}

#[test]
fn import_keeps_repeated_references_and_can_force_missing_ones() {
    let mut registry = Registry::default();
    let reference = json!({"name": "E", "subject": "e", "version": 1});
    let body =
        json!({"schema": r#"{"type":"array","items":"E"}"#, "references": [reference, reference]});
    registry.set_mode("IMPORT");
    let mut request: SchemaRequest =
        serde_json::from_value(with(body.clone(), "id", 7.into())).unwrap();
    let error = register(&registry.state, &registry.parser, "s", &request).unwrap_err();
    assert!(error.message.contains("register it first"), "{error:?}");
    request.force = true;
    let imported = registry.apply(register(&registry.state, &registry.parser, "s", &request));
    assert_eq!(imported.unwrap().entry.content.references.len(), 2);
    registry.set_mode("READWRITE");
    registry.register("e", symbols("A")).unwrap();
    assert_eq!(registry.register("s", body).unwrap().entry.id, 7);
}

#[test]
fn subject_belongs_to_the_topic_that_a_serializer_derives_it_from() {
    let avro = |name: &str| json!({"schema": json!({"type": "fixed", "name": name, "size": 1}).to_string()});
    let titled =
        |title: &str| json!({"schemaType": "JSON", "schema": json!({"title": title}).to_string()});
    let proto =
        json!({"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message order {}"});
    for (subject, schema, topic) in [
        ("eu-orders-value", avro("A"), Some("eu-orders")),
        ("eu-orders-shop.Order", avro("A"), Some("eu-orders")),
        ("orders-shop.order", avro("shop.order"), Some("orders")),
        ("orders-order", proto.clone(), Some("orders")),
        (
            "orders-order-created",
            titled("order-created"),
            Some("orders"),
        ),
        ("shop.Order", avro("shop.Order"), None),
        ("payments-v2", avro("A"), Some("payments")),
        ("payments-events", titled("Event"), Some("payments")),
        ("payments-schema", proto.clone(), Some("payments")),
        ("payments-value-v2", avro("A"), Some("payments")),
        ("payments-eu/a-b", avro("A"), Some("payments")),
        ("orders-internal-v2", avro("A"), Some("orders-internal")),
        ("api-key-Token", avro("Token"), Some("api-key")),
        ("common/my-types", avro("A"), None),
        ("my-types.proto", proto, None),
        ("Order-Created", titled("Order-Created"), None),
    ] {
        let mut registry = Registry::default();
        // Otherwise a missing subject would get another response than a hidden one.
        let is_hidden_while_missing = owner::topic(&registry.state, subject).is_some();
        assert!(is_hidden_while_missing || topic.is_none(), "{subject}");
        registry.register(subject, schema).unwrap();
        assert_eq!(owner::topic(&registry.state, subject), topic, "{subject}");
    }
}

#[test]
fn view_has_only_the_referenced_versions_of_other_subjects() {
    let mut registry = Registry::default();
    let referring = |schema: Value, name: &str, subject: &str| {
        with(
            schema,
            "references",
            json!([{"name": name, "subject": subject, "version": 1}]),
        )
    };
    let array = json!({"schema": r#"{"type": "array", "items": "E"}"#});
    registry.register("c-value", symbols("A")).unwrap();
    registry.register("c-value", symbols("AB")).unwrap();
    registry
        .register("b-value", referring(array, "E", "c-value"))
        .unwrap();
    registry
        .register(
            "a-value",
            referring(json!({"schema": "\"int\""}), "B", "b-value"),
        )
        .unwrap();
    registry.register("d-value", symbols("A")).unwrap();
    let state = &registry.state;
    let view = View::of(state, ["a-value"]);
    let visible = state.with_prefix("").filter(|it| view.has(it));
    let visible: Vec<_> = visible.map(|it| (&*it.subject, it.number)).collect();
    assert_eq!(visible, [("a-value", 1), ("b-value", 1), ("c-value", 1)]);
    assert!(!view.has_subject("c-value"));
    let referrers = view::with_referrers(state, ["c-value"].into());
    assert_eq!(referrers, ["a-value", "b-value", "c-value"].into());
}
