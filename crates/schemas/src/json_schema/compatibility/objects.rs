//! Compares the keywords for objects.
//!
//! An object's content model decides what an undeclared property may be: anything (open), nothing
//! (closed), or what `patternProperties` and `additionalProperties` describe (partially open).

use super::Checker;
use super::scalars::CountKinds;
use crate::json_schema::graph::{ANYTHING, Graph, Id, NOTHING, Rules, Types, list, shorten};
use crate::json_schema::validate::allows;
use crate::path::Path;
use crate::value::Value;

const PROPERTIES: CountKinds = [
    "MIN_PROPERTIES_ADDED",
    "MIN_PROPERTIES_INCREASED",
    "MAX_PROPERTIES_ADDED",
    "MAX_PROPERTIES_DECREASED",
];

impl Checker<'_> {
    pub(super) fn objects(&mut self, reader: &Rules, writer: &Rules, path: &Path<'_>) {
        let removed = writer.properties.keys();
        let removed = removed.filter(|it| !reader.properties.contains_key(*it));
        for name in reader.properties.keys().chain(removed) {
            if !self.spend(1 + name.len() / 64) {
                return;
            }
            self.property(reader, writer, name, &path.field(name));
        }
        self.required(reader, writer, path);
        self.undeclared(reader, writer, path);
        self.dependencies(reader, writer, path);
        self.names(reader, writer, path);
        let (ours, theirs) = (reader.property_count, writer.property_count);
        self.count(ours, theirs, "properties", PROPERTIES, path);
    }

    fn property(&mut self, reader: &Rules, writer: &Rules, name: &str, path: &Path<'_>) {
        let theirs = self.applicable(self.writer, writer, name, false);
        let declared = (
            reader.properties.contains_key(name),
            writer.properties.contains_key(name),
        );
        for ours in self.applicable(self.reader, reader, name, true) {
            if theirs[1..].iter().any(|it| self.reads(ours, *it, path)) {
                continue;
            }
            let findings = self.attempt(ours, theirs[0], Types::ALL, path);
            let (kind, reason) = match declared {
                _ if findings.is_empty() => continue,
                (true, true) => {
                    self.extend(findings);
                    continue;
                }
                (true, false) if theirs[0] == ANYTHING => (
                    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    "only the reader declares this property, and the writer allows any value for \
                     it, because it lacks \"additionalProperties\": false",
                ),
                (true, false) => (
                    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    "only the reader declares this property, and the writer's \
                     `patternProperties` or `additionalProperties` allow other values for it",
                ),
                _ if ours == NOTHING => (
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    "only the writer declares this property, and the reader allows no additional \
                     properties",
                ),
                _ => (
                    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    "only the writer declares this property, and the reader's \
                     `patternProperties` or `additionalProperties` reject its values",
                ),
            };
            self.report_ranked(2 * path.depth() - 1, kind, path, reason);
        }
    }

    /// The subschemas for a property; at least one. `assumed` is the result of a pattern that
    /// cannot be evaluated.
    fn applicable(&mut self, graph: &Graph, rules: &Rules, name: &str, assumed: bool) -> Vec<Id> {
        let mut ids = Vec::from_iter(rules.properties.get(name).copied());
        let declared = !ids.is_empty();
        for (pattern, id) in &rules.pattern_properties {
            let pattern = &graph.patterns[*pattern];
            if self.spend(pattern.cost(name))
                && pattern
                    .matches(name, &mut self.steps)
                    .unwrap_or(assumed && !declared)
            {
                ids.push(*id);
            }
        }
        if ids.is_empty() {
            ids.push(self.follow(graph, rules.additional_properties.unwrap_or(ANYTHING)));
        }
        ids
    }

    fn required(&mut self, reader: &Rules, writer: &Rules, path: &Path<'_>) {
        self.spend(reader.required.len());
        for name in reader.required.difference(&writer.required) {
            if reader.defaults.contains(name) {
                continue;
            }
            let added =
                reader.properties.contains_key(name) && !writer.properties.contains_key(name);
            let open = writer.pattern_properties.is_empty()
                && writer.additional_properties.is_none_or(|it| it == ANYTHING);
            let kind = match added && !open {
                true => "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
                false => "REQUIRED_ATTRIBUTE_ADDED",
            };
            let reason = "the reader requires this property and has no default for it, and the \
                          writer may omit it";
            self.report_ranked(2 * path.depth() + 1, kind, &path.field(name), reason);
        }
    }

    /// Compares the properties that neither side declares. Patterns are compared by their text.
    fn undeclared(&mut self, reader: &Rules, writer: &Rules, path: &Path<'_>) {
        let (readers, writers) = (self.reader, self.writer);
        let ours = self.follow(readers, reader.additional_properties.unwrap_or(ANYTHING));
        let theirs = self.follow(writers, writer.additional_properties.unwrap_or(ANYTHING));
        for (pattern, id) in &writer.pattern_properties {
            let source = &writers.patterns[*pattern].source;
            let path = path.field(source);
            match self.with_pattern(readers, reader, source) {
                Some(same) => self.compare(same, *id, &path),
                None if self.reads(ours, *id, &path) => {}
                None => self.report(
                    "PATTERN_PROPERTY_REMOVED",
                    &path,
                    "only the writer has this pattern, and the reader rejects such properties",
                ),
            }
        }
        for (pattern, id) in &reader.pattern_properties {
            let source = &readers.patterns[*pattern].source;
            let path = path.field(source);
            if self.with_pattern(writers, writer, source).is_none()
                && !self.reads(*id, theirs, &path)
            {
                let reason = "only the reader has this pattern, and the writer allows other \
                              values for such properties";
                self.report("PATTERN_PROPERTY_ADDED", &path, reason);
            }
        }
        if ours == NOTHING && theirs != NOTHING {
            let reason = "the writer allows additional properties, and the reader does not";
            self.report("ADDITIONAL_PROPERTIES_REMOVED", path, reason);
        } else if theirs != ANYTHING {
            self.compare(ours, theirs, &path.field("*"));
        } else if !self.reads(ours, theirs, path) {
            let reason = "the writer allows any additional property, and the reader restricts them";
            self.report("ADDITIONAL_PROPERTIES_NARROWED", path, reason);
        }
    }

    fn with_pattern(&mut self, graph: &Graph, rules: &Rules, source: &str) -> Option<Id> {
        self.spend(1 + source.len() / 64);
        // The members of `patternProperties` were sorted.
        let entries = &rules.pattern_properties;
        let found = entries.binary_search_by(|it| graph.patterns[it.0].source.as_str().cmp(source));
        found.ok().map(|it| entries[it].1)
    }

    fn dependencies(&mut self, reader: &Rules, writer: &Rules, path: &Path<'_>) {
        for (name, ours) in &reader.dependent_required {
            self.spend(1 + ours.len());
            let theirs = writer.dependent_required.get(name);
            let known = |it| writer.required.contains(it) || theirs.is_some_and(|t| t.contains(it));
            let missing = list(ours.iter().filter(|it| !known(*it)));
            let kind = match theirs {
                _ if ours.iter().all(known) => continue,
                None => "DEPENDENCY_ARRAY_ADDED",
                Some(theirs) if theirs.is_subset(ours) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
            };
            let reason = format!("with this property, only the reader also requires {missing}");
            self.report(kind, &path.field(name), &reason);
        }
        for (name, ours) in &reader.dependent_schemas {
            match writer.dependent_schemas.get(name) {
                Some(theirs) => self.compare_as(*ours, *theirs, Types::OBJECT, path),
                None if self.reads(*ours, ANYTHING, path) => {}
                None => {
                    let reason = format!(
                        "only the reader has a schema that depends on {}",
                        shorten(name)
                    );
                    self.report("DEPENDENCY_SCHEMA_ADDED", path, &reason);
                }
            }
        }
    }

    fn names(&mut self, reader: &Rules, writer: &Rules, path: &Path<'_>) {
        let Some(ours) = reader.property_names else {
            return;
        };
        let theirs = writer.property_names.unwrap_or(ANYTHING);
        if self.attempt(ours, theirs, Types::STRING, path).is_empty() {
            return;
        }
        let closed =
            writer.additional_properties == Some(NOTHING) && writer.pattern_properties.is_empty();
        let allowed = |name: &String| {
            allows(
                self.reader,
                ours,
                &Value::String(name.clone()),
                &mut self.steps,
            ) == Some(true)
        };
        if !closed || !writer.properties.keys().all(allowed) {
            let reason = "the writer allows names that the reader's `propertyNames` rejects";
            self.report("PROPERTY_NAMES_NARROWED", path, reason);
        }
    }
}
