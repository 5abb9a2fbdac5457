//! A later Avro schema can change a field's default. A table's values would then depend on the time
//! at which its sink has started, or has added the column.
//!
//! So the default is that of the first version with the field. The relation records it, because the
//! registry can lose that version, and because the tables of earlier releases have other defaults.

use ottla_sql_dialect::SqlType;

use super::lineage::Lineages;
use super::resolve::{Defaults, Known, Resolver, default_json};
use super::shape::{Field, Shape};

/// One field in each version that has it, the newest first.
pub struct FieldVersions<'a>(Vec<&'a Field>);

/// The record in a shape, or in its elements.
fn enclosed(shape: &Shape) -> &Shape {
    match shape {
        Shape::Array(inner) | Shape::Map(inner) => enclosed(inner),
        other => other,
    }
}

fn members(of: &SqlType) -> &[(String, SqlType)] {
    match of {
        SqlType::Array(inner) | SqlType::Map(_, inner) => members(inner),
        SqlType::Struct(fields) => fields,
        _ => &[],
    }
}

impl<'a> FieldVersions<'a> {
    /// Follows a field back through its aliases. `parents` are its record's versions, newest first.
    pub fn of(parents: impl IntoIterator<Item = &'a Shape>, name: &str) -> Self {
        let parents = Vec::from_iter(parents.into_iter().map(enclosed));
        let versions = Vec::from_iter(parents.iter().map(|it| it.fields()));
        if let Some(lineages) = Lineages::with_reused_name(&versions)
            && let Some(&lineage) = lineages.candidates(name).last()
        {
            return FieldVersions(lineages.fields(lineage));
        }
        let mut found: Vec<&Field> = Vec::new();
        let mut names = vec![name];
        for parent in parents {
            let Some(field) = names.iter().find_map(|it| parent.field(it)) else {
                continue;
            };
            found.push(field);
            names = field.names().collect();
        }
        FieldVersions(found)
    }

    pub fn member(&self, name: &str) -> Self {
        FieldVersions::of(self.0.iter().map(|it| &it.shape), name)
    }

    /// Records the first default of the field, and of those inside it. With `skips_unchanged`, it
    /// omits those that the newest version still has.
    pub fn record(&self, path: &str, of: &SqlType, skips_unchanged: bool, into: &mut Defaults) {
        for (name, member) in members(of) {
            let path = format!("{path}.{name}");
            self.member(name)
                .record(&path, member, skips_unchanged, into);
        }
        let Some((newest, first)) = self.0.first().zip(self.0.last()) else {
            return;
        };
        let known = Known {
            declared: None,
            others: self.0.iter().map(|it| &it.shape).collect(),
        };
        let mut resolver = Resolver::new(false);
        resolver.prefix = format!("{path}.");
        resolver.defaults.clone_from(into);
        let default = default_json(&mut resolver, first, of, &known);
        if !skips_unchanged || default != default_json(&mut resolver, newest, of, &known) {
            into.insert(path.to_owned(), default);
        }
    }
}
