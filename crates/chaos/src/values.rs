//! Compares the fields of the outputs with those of the first run.
//!
//! Many fields differ between runs without being wrong, so a field is compared only if:
//!
//! - It depends on the record. One that is nearly constant describes the process or the attempt, as
//!   a host name, a date or a number of retries does.
//! - It is the same in every run without faults, which a timestamp or a random id is not. Each run
//!   drops the fields that differ before its first fault, and a further run confirms a violation.
//! - It is not the input's offset, which a repeated or a malformed record shifts.
//!
//! At-least-once lets a service count a record twice. The only wrong value is then a total that is
//! too low, where a total is a number that grows within each input key.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::check::{Failure, Fed, Output};
use crate::report::Kind;
use crate::spec::Guarantees;

/// A field in which one value has more than this share of the records counts as constant.
const CONSTANT_PERCENT: usize = 90;
/// Sums of floating-point numbers depend on how the records were batched.
const TOLERANCE: f64 = 1e-9;
const SHOWN_CHARS: usize = 60;

/// The values of a field in the outputs of each input.
type Column = BTreeMap<usize, Vec<Value>>;

/// The fields of the first run, by names such as `value.total in invoices`.
#[derive(Clone, Debug, Default)]
pub struct Reference {
    columns: BTreeMap<String, Column>,
    totals: BTreeSet<String>,
}

impl Reference {
    /// `ignored` has places such as `value.a`, which include their nested fields.
    pub fn learn(fed: &[Fed], outputs: &[Output], ignored: &[String]) -> Reference {
        let is_ignored = |name: &str| {
            let mut rests = ignored.iter().filter_map(|it| name.strip_prefix(it));
            rests.any(|it| it.starts_with(['.', ' ']))
        };
        let mut columns = columns(outputs);
        columns.retain(|name, it| !is_ignored(name) && !is_constant(it) && !is_offset(fed, it));
        let totals = columns.iter().filter(|(_, it)| is_total(fed, it));
        Reference {
            totals: totals.map(|(name, _)| name.clone()).collect(),
            columns,
        }
    }

    pub fn forget(&mut self, fields: &BTreeSet<String>) {
        self.columns.retain(|name, _| !fields.contains(name));
    }

    /// The fields that differ in these outputs, which no fault has affected.
    pub fn unstable(&self, outputs: &[Output]) -> BTreeSet<String> {
        let mut found = columns(outputs);
        found.retain(|name, column| !self.differences(name, column, is_different).is_empty());
        found.into_keys().collect()
    }

    /// The first field with wrong values. All inputs of these outputs must be complete.
    pub fn violation(&self, outputs: &[Output], guarantees: Guarantees) -> Option<Failure> {
        if !guarantees.no_loss {
            return None;
        }
        columns(outputs).into_iter().find_map(|(name, column)| {
            let differences = match guarantees.no_duplicates {
                true => self.differences(&name, &column, is_different),
                false if self.totals.contains(&name) => self.differences(&name, &column, is_lower),
                false => return None,
            };
            let failure = Failure::of(Kind::WrongValue, differences.keys().copied().collect())?;
            Some(Failure {
                differences,
                subject: name,
                ..failure
            })
        })
    }

    fn differences(
        &self,
        name: &str,
        column: &Column,
        is_wrong: fn(&[Value], &[Value]) -> bool,
    ) -> BTreeMap<usize, String> {
        let mut differences = BTreeMap::new();
        for (input, expected) in self.columns.get(name).into_iter().flatten() {
            if let Some(found) = column.get(input).filter(|it| is_wrong(it, expected)) {
                let text = format!("{} instead of {}", show(found), show(expected));
                differences.insert(*input, text);
            }
        }
        differences
    }
}

fn columns(outputs: &[Output]) -> BTreeMap<String, Column> {
    let mut columns: BTreeMap<String, Column> = BTreeMap::new();
    for output in outputs {
        let parts = ["key", "value"].map(|it| (it.to_owned(), &output.content[it]));
        let mut fields = Vec::from(parts);
        while let Some((path, value)) = fields.pop() {
            if let Value::Object(nested) = value {
                fields.extend(
                    nested
                        .iter()
                        .map(|(name, it)| (format!("{path}.{name}"), it)),
                );
                continue;
            }
            let column = columns.entry(format!("{path} in {}", output.position.topic()));
            let values = column.or_default().entry(output.input).or_default();
            values.push(value.clone());
        }
    }
    columns
}

fn is_constant(column: &Column) -> bool {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for value in column.values().flatten() {
        *counts.entry(value.to_string()).or_default() += 1;
    }
    let all: usize = counts.values().sum();
    counts.values().any(|it| all * CONSTANT_PERCENT < it * 100)
}

fn is_offset(fed: &[Fed], column: &Column) -> bool {
    let mut inputs = column.iter();
    inputs.all(|(input, values)| values.iter().all(|it| *it == fed[*input].position.offset))
}

fn is_total(fed: &[Fed], column: &Column) -> bool {
    let mut latest = BTreeMap::new();
    let mut has_grown = false;
    for (input, values) in column {
        let own = &fed[*input];
        for value in values {
            let Some(number) = value.as_f64() else {
                return false;
            };
            match latest.insert((&own.position.partition, &own.key), number) {
                Some(previous) if number < previous => return false,
                Some(previous) => has_grown |= previous < number,
                None => {}
            }
        }
    }
    has_grown
}

fn is_equal(one: &Value, other: &Value) -> bool {
    match (one.as_f64(), other.as_f64()) {
        (Some(a), Some(b)) if one.is_f64() || other.is_f64() => {
            (a - b).abs() <= TOLERANCE * a.abs()
        }
        _ => one == other,
    }
}

fn is_different(found: &[Value], expected: &[Value]) -> bool {
    let is_expected = |value: &Value| expected.iter().any(|it| is_equal(it, value));
    !found.iter().all(is_expected)
}

fn is_lower(found: &[Value], expected: &[Value]) -> bool {
    let is_below = |value: &Value, it: &Value| value.as_f64() < it.as_f64() && !is_equal(value, it);
    found
        .iter()
        .all(|value| expected.iter().all(|it| is_below(value, it)))
}

fn show(values: &[Value]) -> String {
    let texts: Vec<String> = values.iter().map(Value::to_string).collect();
    texts.join(" and ").chars().take(SHOWN_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const EXACTLY_ONCE: Guarantees = Guarantees {
        no_loss: true,
        no_duplicates: true,
        order: false,
    };
    const AT_LEAST_ONCE: Guarantees = Guarantees {
        no_duplicates: false,
        ..EXACTLY_ONCE
    };

    fn outputs(values: [impl Into<Value>; 3]) -> Vec<Output> {
        let output = |(input, value): (usize, Value)| Output {
            input,
            content: json!({"value": {"a": {"b": value}}}).into(),
            ..Output::default()
        };
        values
            .map(Into::into)
            .into_iter()
            .enumerate()
            .map(output)
            .collect()
    }

    fn learn(values: [impl Into<Value>; 3], ignored: &[String]) -> Reference {
        let mut fed = vec![Fed::default(); 3];
        for (offset, it) in (0..).zip(&mut fed) {
            it.position.offset = offset;
        }
        Reference::learn(&fed, &outputs(values), ignored)
    }

    #[test]
    fn total_that_resets_is_wrong() {
        for guarantees in [EXACTLY_ONCE, AT_LEAST_ONCE] {
            let failure = learn([5, 7, 9], &[]).violation(&outputs([5, 7, 2]), guarantees);
            assert_eq!(
                failure.unwrap().differences,
                [(2, "2 instead of 9".into())].into()
            );
        }
    }

    #[test]
    fn at_least_once_may_count_a_record_twice() {
        for (first, later) in [([5, 7, 9], [5, 9, 11]), ([9, 7, 5], [9, 5, 3])] {
            let reference = learn(first, &[]);
            assert!(reference.violation(&outputs(later), EXACTLY_ONCE).is_some());
            assert!(
                reference
                    .violation(&outputs(later), AT_LEAST_ONCE)
                    .is_none()
            );
        }
    }

    #[test]
    fn constants_offsets_and_ignored_fields_are_not_compared() {
        let other = outputs([2, 3, 4]);
        for reference in [
            learn([1, 1, 1], &[]),
            learn([0, 1, 2], &[]),
            learn([5, 7, 9], &["value.a".into()]),
        ] {
            assert!(reference.violation(&other, EXACTLY_ONCE).is_none());
        }
    }

    #[test]
    fn field_that_differs_without_faults_is_forgotten() {
        let mut reference = learn([0.1 + 0.2, 7.0, 9.0], &[]);
        assert!(reference.unstable(&outputs([0.3, 7.0, 9.0])).is_empty());
        let other = outputs([0.3, 7.0, 8.0]);
        reference.forget(&reference.unstable(&other));
        assert!(reference.violation(&other, EXACTLY_ONCE).is_none());
    }
}
