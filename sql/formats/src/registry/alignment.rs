//! A renamed field looks like a new one, and a new field's default is in no record. This module
//! finds both in the plan with which the decoder reads a writer's schema, so that the two agree.

use ottla_sql_dialect::SqlType;

use super::defaults::FieldVersions;
use super::identity::numbered_column;
use super::plan::{Plan, RecordPlan};
use super::resolve::Defaults;
use super::shape::Shape;

type Fields = [(String, SqlType)];

/// The differences between a writer's fields and the columns. Each path has the columns' names,
/// separated by dots.
#[derive(Default)]
pub struct Alignment {
    /// The writer's name for each field that it has renamed.
    pub renamed: Vec<(String, String)>,
    /// The same for each that fills both its first column and one with that name.
    pub aliased: Vec<(String, String)>,
    /// The fields that fill no column.
    pub added: Vec<Added>,
    /// The writer's name for each new field whose column cannot have it.
    pub displaced: Vec<(String, String)>,
}

pub struct Added {
    pub path: String,
    /// The writer's names from the top down, with their numbers.
    names: Vec<String>,
    sql_type: SqlType,
}

impl Alignment {
    /// Also gives each field of the writer's type `found` the name of its column.
    pub fn of(plan: &Plan, columns: &SqlType, found: &mut SqlType, prefix: &str) -> Alignment {
        let mut alignment = Alignment::default();
        alignment.value(plan, columns, found, prefix, &[]);
        alignment
    }

    fn value(
        &mut self,
        plan: &Plan,
        column: &SqlType,
        found: &mut SqlType,
        prefix: &str,
        names: &[String],
    ) {
        use SqlType::{Array, Map, Struct};
        match (plan, column, found) {
            (Plan::Record(plan), Struct(columns), Struct(found)) => {
                self.fields(plan, columns, found, prefix, names);
            }
            (Plan::Elements(plan), Array(column) | Map(_, column), Array(it) | Map(_, it)) => {
                self.value(plan, column, it, prefix, names);
            }
            (Plan::Union(branches), Struct(columns), Struct(found)) => {
                for ((_, plan), (name, found)) in branches.iter().zip(found) {
                    if let Plan::Branch(Some((index, plan))) = plan {
                        let (own, column) = &columns[*index];
                        let names = [names, std::slice::from_ref(name)].concat();
                        self.value(plan, column, found, &format!("{prefix}{own}."), &names);
                        own.clone_into(name);
                    }
                }
            }
            _ => {}
        }
    }

    fn fields(
        &mut self,
        record: &RecordPlan,
        columns: &Fields,
        found: &mut Fields,
        prefix: &str,
        names: &[String],
    ) {
        let members = record.members.iter().zip(&record.numbers);
        for (((_, targets), number), (name, sql_type)) in members.zip(found) {
            let unique = number.map_or_else(|| name.clone(), |it| numbered_column(name, it));
            let names = [names, std::slice::from_ref(&unique)].concat();
            // Release 0.4.0 has added a column for each name of a field.
            let own_index = columns.iter().position(|it| it.0 == *name);
            let is_own = |(index, _): &&(usize, Plan)| Some(*index) == own_index;
            let Some((index, plan)) = targets.iter().find(is_own).or(targets.first()) else {
                if number.is_some() && own_index.is_some() {
                    let written = std::mem::replace(name, unique);
                    self.displaced.push((format!("{prefix}{name}"), written));
                }
                self.added.push(Added {
                    path: format!("{prefix}{name}"),
                    names,
                    sql_type: sql_type.clone(),
                });
                continue;
            };
            let (first, _) = &targets[0];
            if first != index {
                let path = format!("{prefix}{}", columns[*first].0);
                self.aliased.push((path, name.clone()));
            }
            let (own, column) = &columns[*index];
            let path = format!("{prefix}{own}");
            self.value(plan, column, sql_type, &format!("{path}."), &names);
            if !own.eq_ignore_ascii_case(name) {
                self.renamed
                    .push((path, std::mem::replace(name, own.clone())));
            }
        }
    }
}

impl Added {
    /// Records the values that the field and its members have in a record without them. `versions`
    /// are those of the subject, the newest first.
    pub fn record_defaults(&self, versions: &[Shape], into: &mut Defaults) {
        let (top, inner) = self.names.split_first().expect("a field has a name");
        let top = FieldVersions::of(versions, top);
        let field = inner.iter().fold(top, |parent, name| parent.member(name));
        field.record(&self.path, &self.sql_type, false, into);
    }
}
