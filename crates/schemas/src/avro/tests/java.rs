//! Replays what Apache Avro's Java library made of generated schemas (`tests/vectors/README.md`).

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{encoded, unhex};
use crate::avro::{Avro, binary, text};
use crate::{BytesText, Format, Schema, Value};

const SAMPLE: &str = include_str!("../../../../../tests/vectors/avro-1.12.1/pairs.jsonl");

#[derive(Deserialize)]
struct Case {
    reader: String,
    writer: Option<String>,
    canonical: Option<String>,
    kinds: Option<BTreeSet<String>>,
    data: Option<String>,
    json: Option<String>,
    resolved: Option<String>,
}

#[test]
fn schemas_and_values_agree_with_java() {
    // The nightly test generates many more cases.
    let more = std::env::var_os("OTTLA_AVRO_PAIRS").map(|it| std::fs::read_to_string(it).unwrap());
    let lines: Vec<_> = more.as_deref().unwrap_or(SAMPLE).lines().collect();
    let check = |line: &&str| {
        let result = replay(&serde_json::from_str(line).unwrap());
        result.err().map(|it| format!("{it}\n{line}"))
    };
    let mut failures: Vec<_> = lines.iter().filter_map(check).collect();
    let count = failures.len();
    failures.sort_by_key(String::len);
    failures.truncate(12);
    assert!(
        count == 0,
        "{count} cases differ:\n{}",
        failures.join("\n\n")
    );
    assert!(lines.len() > 200);
}

fn same<T: PartialEq + std::fmt::Debug>(what: &str, ottla: T, java: T) -> Result<(), String> {
    match ottla == java {
        true => Ok(()),
        false => Err(format!("{what}: Ottla has {ottla:?}, and Java {java:?}")),
    }
}

fn replay(case: &Case) -> Result<(), String> {
    let parse = |text: &str| Avro::parse(text, &[]).map_err(|it| it.to_string());
    let Some(canonical) = &case.canonical else {
        // A generated schema can have an invalid default, which only Java rejects.
        let parsed = Schema::parse(Format::Avro, &case.reader, &[]);
        let is_accepted = parsed.is_ok_and(|it| it.validate_strictly().is_ok());
        let has_default = case.writer.is_some() && case.reader.contains("default");
        return same("accepted", is_accepted && !has_default, false);
    };
    let reader = parse(&case.reader)?;
    same("text", reader.canonical(), canonical)?;
    same("second text", parse(canonical)?.canonical(), canonical)?;
    let normalized = reader.normalized();
    same("normalized", &parse(&normalized)?.normalized(), &normalized)?;
    let (Some(writer), Some(kinds), Some(data)) = (&case.writer, &case.kinds, &case.data) else {
        return Ok(());
    };
    let writer = parse(writer)?;
    let found = reader.incompatibilities(&writer);
    same("compatible", found.is_empty(), kinds.is_empty())?;
    // Ottla looks into the branches of a union, and not into types with different names.
    let vague = ["MISSING_UNION_BRANCH", "NAME_MISMATCH", "OTHER"];
    if !vague.iter().any(|it| kinds.contains(*it)) {
        same(
            "kinds",
            &found.iter().map(|it| it.kind.into()).collect(),
            kinds,
        )?;
    }
    let data = payload(&writer, data);
    let value = writer.decode_lossless(&data).map_err(|it| it.to_string())?;
    let value = Value::from_json(value.to_json().as_bytes()).unwrap();
    same("bytes", &encoded(&writer, &value)?, &data)?;
    check_json(&writer, case, &data)?;
    if let Some((_, shorter)) = data.split_last().filter(|_| !writer.is_raw()) {
        same("truncated", writer.decode(shorter, None).ok(), None)?;
    }
    if let Some(resolved) = &case.resolved {
        let own = writer.decode(&data, Some(&reader));
        let java = reader.decode(&payload(&reader, resolved), None);
        let [own, java] = [own, java].map(|it| it.ok().as_ref().map(text::sorted));
        same("resolved", own, java)?;
    }
    Ok(())
}

/// The value in Avro's JSON encoding has the same bytes as in Java.
fn check_json(writer: &Avro, case: &Case, data: &[u8]) -> Result<(), String> {
    let json = case.json.as_ref().expect("a case with data has its JSON");
    let value = Value::from_json(json.as_bytes()).unwrap();
    let mut out = Vec::new();
    let result = writer.encode(&value, BytesText::Latin1, &mut out);
    result.map_err(|it| it.to_string())?;
    same("bytes of the JSON encoding", &out[..], data)
}

fn payload(schema: &Avro, hex: &str) -> Vec<u8> {
    let bytes = unhex(hex);
    match schema.is_raw() {
        true => binary::Input(&bytes).bytes().unwrap().into(),
        false => bytes,
    }
}
