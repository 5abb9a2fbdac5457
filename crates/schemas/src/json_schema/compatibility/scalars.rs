//! Compares types, sizes, and the keywords for numbers and strings.

use super::Checker;
use crate::json_schema::graph::{Bound, Count, Rules, Types, list, shorten};
use crate::json_schema::number::Number;
use crate::path::Path;

/// The kinds of change to a [`Count`]: a new and a higher minimum, a new and a lower maximum.
pub(super) type CountKinds = [&'static str; 4];

const LENGTH: CountKinds = [
    "MIN_LENGTH_ADDED",
    "MIN_LENGTH_INCREASED",
    "MAX_LENGTH_ADDED",
    "MAX_LENGTH_DECREASED",
];
const MINIMUM: [&str; 4] = [
    "MINIMUM_ADDED",
    "MINIMUM_INCREASED",
    "EXCLUSIVE_MINIMUM_ADDED",
    "EXCLUSIVE_MINIMUM_INCREASED",
];
const MAXIMUM: [&str; 4] = [
    "MAXIMUM_ADDED",
    "MAXIMUM_DECREASED",
    "EXCLUSIVE_MAXIMUM_ADDED",
    "EXCLUSIVE_MAXIMUM_DECREASED",
];

/// The types of a writer's values. Many schemas have `properties` and omit `"type": "object"`.
pub(super) fn written_types(rules: &Rules) -> Types {
    let none = Count::default();
    let object = !rules.properties.is_empty()
        || !rules.required.is_empty()
        || !rules.pattern_properties.is_empty()
        || rules.additional_properties.is_some();
    let array = rules.items.is_some() || !rules.prefix_items.is_empty() || rules.item_count != none;
    let string = rules.pattern.is_some() || rules.length != none;
    let number = rules.minimum.or(rules.maximum).is_some() || rules.multiple_of.is_some();
    let hints = [
        (object, Types::OBJECT),
        (array, Types::ARRAY),
        (string, Types::STRING),
        (number, Types::NUMBER),
    ];
    let implied = hints
        .iter()
        .filter(|it| it.0)
        .map(|it| it.1)
        .reduce(Types::or);
    rules.types.or(implied).unwrap_or(Types::ALL)
}

impl Checker<'_> {
    /// Returns whether the reader allows all `written` types, so that their keywords matter.
    pub(super) fn types(&mut self, reader: &Rules, written: Types, path: &Path<'_>) -> bool {
        if let Some(allowed) = reader.types.filter(|it| !it.has(written)) {
            let kind = match allowed.and(written) {
                Types::NONE => "TYPE_CHANGED",
                _ if written == Types::ALL => "TYPE_CHANGED",
                _ if allowed.or(Types::FRACTION).has(written) && allowed.has(Types::INTEGER) => {
                    "TYPE_NARROWED"
                }
                _ => "SUM_TYPE_NARROWED",
            };
            let reason = format!("the writer allows {written}, and the reader requires {allowed}");
            self.report(kind, path, &reason);
            return false;
        }
        let Some(values) = &reader.values else {
            return true;
        };
        let listed = |it| match it {
            Types::NULL => values.contains_key("null"),
            Types::BOOLEAN => values.contains_key("true") && values.contains_key("false"),
            _ => false,
        };
        if !written.split().all(listed) {
            let values = list(values.keys());
            let reason = format!("the writer allows {written}, and the reader only {values}");
            self.report("TYPE_CHANGED", path, &reason);
        }
        false
    }

    pub(super) fn scalars(
        &mut self,
        reader: &Rules,
        writer: &Rules,
        types: Types,
        path: &Path<'_>,
    ) {
        if types.has(Types::STRING) {
            self.count(reader.length, writer.length, "characters", LENGTH, path);
            self.pattern(reader, writer, path);
        }
        if types.has(Types::INTEGER) {
            self.bound(reader.minimum, writer.minimum, MINIMUM, path);
            self.bound(reader.maximum, writer.maximum, MAXIMUM, path);
            self.multiple(reader, writer, types, path);
        }
    }

    pub(super) fn count(
        &mut self,
        reader: Count,
        writer: Count,
        unit: &str,
        kinds: CountKinds,
        path: &Path<'_>,
    ) {
        if reader.min > writer.min {
            let (ours, theirs) = (reader.min, writer.min);
            let reason =
                format!("the reader requires at least {ours} {unit}, and the writer {theirs}");
            self.report(kinds[usize::from(theirs > 0)], path, &reason);
        }
        if let Some(ours) = reader
            .max
            .filter(|it| writer.max.is_none_or(|max| *it < max))
        {
            let theirs = writer
                .max
                .map_or("has no limit".into(), |it| it.to_string());
            let reason =
                format!("the reader allows at most {ours} {unit}, and the writer {theirs}");
            self.report(kinds[2 + usize::from(writer.max.is_some())], path, &reason);
        }
    }

    fn pattern(&mut self, reader: &Rules, writer: &Rules, path: &Path<'_>) {
        let Some(ours) = reader.pattern.map(|it| &self.reader.patterns[it].source) else {
            return;
        };
        self.spend(ours.len() / 256);
        let (kind, theirs) = match writer.pattern.map(|it| &self.writer.patterns[it].source) {
            Some(theirs) if theirs == ours => return,
            Some(theirs) => ("PATTERN_CHANGED", shorten(theirs)),
            None => ("PATTERN_ADDED", "none".into()),
        };
        let ours = shorten(ours);
        let reason = format!("the reader has the pattern {ours}, and the writer has {theirs}");
        self.report(kind, path, &reason);
    }

    fn bound(
        &mut self,
        reader: Option<Bound>,
        writer: Option<Bound>,
        kinds: [&'static str; 4],
        path: &Path<'_>,
    ) {
        let Some(ours) = reader.filter(|it| !writer.is_some_and(|theirs| it.covers(theirs))) else {
            return;
        };
        let changed = writer.is_some_and(|it| it.exclusive == ours.exclusive);
        let kind = kinds[2 * usize::from(ours.exclusive) + usize::from(changed)];
        let theirs = writer.map_or("has no limit".into(), |it| it.to_string());
        let reason = format!("the reader requires {ours}, and the writer {theirs}");
        self.report(kind, path, &reason);
    }

    fn multiple(&mut self, reader: &Rules, writer: &Rules, types: Types, path: &Path<'_>) {
        let Some(ours) = reader.multiple_of else {
            return;
        };
        self.spend(20);
        let (kind, theirs) = match writer.multiple_of {
            _ if !types.has(Types::FRACTION) && Number::Int(1).is_multiple_of(ours) => return,
            Some(it) if it.is_multiple_of(ours) => return,
            Some(it) if ours.is_multiple_of(it) => ("MULTIPLE_OF_EXPANDED", format!("of {it}")),
            Some(it) => ("MULTIPLE_OF_CHANGED", format!("of {it}")),
            None => ("MULTIPLE_OF_ADDED", "does not".into()),
        };
        let reason = format!("the reader requires a multiple of {ours}, and the writer {theirs}");
        self.report(kind, path, &reason);
    }
}
