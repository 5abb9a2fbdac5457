//! Decodes records with random mutations. Set `SEED` to try other ones.

use fastrand::Rng;
use serde::de::IgnoredAny;

use super::fixtures::*;
use crate::Schemas;

fn rng() -> Rng {
    Rng::with_seed(std::env::var("SEED").map_or(1, |it| it.parse().unwrap()))
}

fn mutate(original: &[u8], rng: &mut Rng) -> Vec<u8> {
    const TOKENS: &[u8] = b"{}[]\",:\\ -+.0159eEunt";
    let mut bytes = original.to_vec();
    for _ in 0..rng.usize(..3) {
        let (at, token) = (rng.usize(..bytes.len()), TOKENS[rng.usize(..TOKENS.len())]);
        match rng.u8(..6) {
            0 => bytes[at] = rng.u8(b' '..),
            1 => bytes[at] = token,
            2 => bytes.insert(at, token),
            3 if 1 < bytes.len() => drop(bytes.remove(at)),
            4 => bytes.truncate(at + 1),
            _ => bytes.extend_from_within(at..bytes.len().min(at + 8)),
        }
    }
    bytes
}

#[test]
fn a_bad_record_never_affects_its_neighbors() {
    let flat = ALL_TYPES.split_once(", r ").unwrap().0;
    for format in ["JSON", "JSON_SR", "AVRO", "PROTOBUF", "DELIMITED"] {
        let columns = if format == "DELIMITED" {
            flat
        } else {
            ALL_TYPES
        };
        let (schemas, relation, mut rng) = (Schemas::in_memory(), stream(columns, format), rng());
        let original = encode(&relation, &schemas, &rows(columns, &[ALL_VALUES]))
            .remove(0)
            .1
            .unwrap();
        let values: Vec<_> = (0..400).map(|_| mutate(&original, &mut rng)).collect();
        let values: Vec<_> = values.iter().map(Vec::as_slice).collect();
        let together = decode_values(&relation, &schemas, &values);
        let alone = values
            .iter()
            .flat_map(|it| shown(&decode_values(&relation, &schemas, &[it]).rows));
        assert_eq!(shown(&together.rows), alone.collect::<Vec<_>>(), "{format}");
        assert_eq!(
            together.rows.num_rows() + together.undecodable.len(),
            values.len()
        );
        assert!(
            50 < together.rows.num_rows().min(together.undecodable.len()),
            "{format}"
        );
    }
}

#[test]
fn the_scanner_agrees_with_serde_json() {
    let original = r#"{"a":[1,-0.5e+3,true,null,{"b":"x\n\u00e9\\"}],"é":{},"c":[[],false,10]}"#;
    let properties = "VALUE_FORMAT='JSON', WRAP_SINGLE_VALUE=false";
    let (relation, mut rng) = (declare("STREAM", "v STRING", properties), rng());
    let values: Vec<_> = (0..20_000)
        .map(|_| mutate(original.as_bytes(), &mut rng))
        .collect();
    let values: Vec<_> = values.iter().map(Vec::as_slice).collect();
    let decoded = decode_values(&relation, &Schemas::default(), &values);
    let mut rejected = decoded
        .undecodable
        .iter()
        .map(|it| it.offset as usize)
        .peekable();
    let mut rows = 0..;
    for (offset, value) in values.iter().enumerate() {
        let text = String::from_utf8_lossy(value);
        let is_valid =
            str::from_utf8(value).is_ok_and(|it| serde_json::from_str::<IgnoredAny>(it).is_ok());
        assert_eq!(rejected.next_if_eq(&offset).is_none(), is_valid, "{text}");
        let Some(row) = is_valid.then(|| rows.next().unwrap()) else {
            continue;
        };
        let parse = |it: &str| {
            serde_json::from_str::<serde_json::Value>(it)
                .ok()
                .filter(|it| it.is_object())
        };
        assert_eq!(
            parse(&crate::display::text(decoded.rows.column(0), row)),
            parse(&text)
        );
    }
}

#[test]
fn guessed_columns_hold_every_sampled_object() {
    let original = r#"{"a":[1,-0.5e+3,null],"A":{"b":"x\n","c":9007199254740993},"n":10.25}"#;
    let (schemas, mut rng) = (Schemas::default(), rng());
    for _ in 0..300 {
        let mut values: Vec<_> = (0..4)
            .map(|_| mutate(original.as_bytes(), &mut rng))
            .collect();
        values.resize(8, original.into());
        let records: Vec<_> = values.iter().map(|it| record(None, Some(it))).collect();
        let relation = infer_relation(&schemas, "t", &records).unwrap();
        for bad in decode(&relation, &schemas, &records).undecodable {
            assert!(!bad.is_misguessed, "{}", bad.reason);
        }
    }
}
