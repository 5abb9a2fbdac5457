//! Remembers which field of a table takes each field of its writer.
//!
//! Other engines can rename and drop fields, and only ids survive that. The writer knows only names,
//! so a table property links the two.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::metadata::Metadata;
use super::schema::{Field, Type, find_name};
use crate::error::{Error, Result};

/// By the id of a struct, and then by the writer's name of a field in it: the ids of the table's
/// fields for it. There are several if its type has changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Bindings(BTreeMap<i32, BTreeMap<String, Vec<i32>>>);

/// The id and the fields of a struct, or of the structs in a list or a map.
fn inner_struct(id: i32, of: &Type) -> Option<(i32, &[Field])> {
    match of {
        Type::Struct { fields } => Some((id, fields)),
        Type::List {
            element_id,
            element,
            ..
        } => inner_struct(*element_id, element),
        Type::Map {
            value_id, value, ..
        } => inner_struct(*value_id, value),
        Type::Primitive(_) => None,
    }
}

impl Bindings {
    pub const PROPERTY: &str = "ottla.fields";
    /// It stands for the id of the struct of all columns.
    pub const ROOT: i32 = 0;

    pub fn of(table: &Metadata) -> Result<Option<Bindings>> {
        let parsed = table
            .properties
            .get(Bindings::PROPERTY)
            .map(|it| serde_json::from_str(it));
        let invalid = |why| {
            Error::Corrupt(format!(
                "the table property {} is invalid: {why}",
                Bindings::PROPERTY
            ))
        };
        parsed.transpose().map_err(invalid)
    }

    /// Leads each name in any schema to the last field that has had it. Release 0.3.0 stored no
    /// bindings, and gave each field its writer's name.
    pub fn of_all_names(table: &Metadata) -> Bindings {
        let mut bindings = Bindings::default();
        for schema in table.schemas.iter().chain([table.schema()]) {
            bindings.bind_names(Bindings::ROOT, &schema.fields);
        }
        bindings
    }

    fn bind_names(&mut self, parent: i32, fields: &[Field]) {
        for field in fields {
            let names = self.0.entry(parent).or_default();
            names.insert(field.name.clone(), vec![field.id]);
            if let Some((id, members)) = inner_struct(field.id, &field.field_type) {
                self.bind_names(id, members);
            }
        }
    }

    /// Lists the fields that take none of the writer's, with the dotted paths that those would have.
    pub fn unbound<'a>(
        &self,
        parent: i32,
        fields: &'a [Field],
        prefix: &str,
    ) -> Vec<(String, &'a Field)> {
        let mut unbound = Vec::new();
        for field in fields {
            match (
                self.name_of(parent, field.id),
                inner_struct(field.id, &field.field_type),
            ) {
                (None, _) => unbound.push((format!("{prefix}{}", field.name), field)),
                (Some(name), Some((id, members))) => {
                    unbound.extend(self.unbound(id, members, &format!("{prefix}{name}.")));
                }
                (Some(_), None) => {}
            }
        }
        unbound
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("integers are valid keys")
    }

    /// The ids for a name, the oldest first.
    pub fn ids(&self, parent: i32, name: &str) -> &[i32] {
        let found = self.0.get(&parent).and_then(|names| {
            names
                .get(name)
                .or_else(|| names.values().nth(find_name(names.keys(), name)?))
        });
        found.map_or(&[], Vec::as_slice)
    }

    /// The ids of all the table's fields for the same field of the writer as `id`.
    pub fn siblings(&self, id: i32) -> &[i32] {
        let mut all = self.0.values().flat_map(BTreeMap::values);
        all.find(|it| it.contains(&id)).map_or(&[], Vec::as_slice)
    }

    /// The writer's field that a field of the table takes.
    pub fn name_of(&self, parent: i32, id: i32) -> Option<&str> {
        let (name, _) = self
            .0
            .get(&parent)?
            .iter()
            .find(|(_, ids)| ids.contains(&id))?;
        Some(name)
    }

    pub fn add(&mut self, parent: i32, name: &str, id: i32) {
        let ids = [self.ids(parent, name), &[id]].concat();
        let names = self.0.entry(parent).or_default();
        names.retain(|other, _| !other.eq_ignore_ascii_case(name));
        names.insert(name.to_owned(), ids);
    }
}
