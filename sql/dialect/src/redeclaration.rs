//! Keeps the meaning of a declaration that runs again after its subject has got a new version.

use crate::catalog::Catalog;
use crate::changes::difference;
use crate::part_schema::{PartSchema, SchemaProperties};
use crate::relation::{Column, Relation, Role};
use crate::statement::Declare;

impl Catalog {
    /// The relation to store instead of `new`, which comes from the subjects' latest versions.
    pub fn redeclared(&self, statement: &Declare, mut new: Relation) -> Relation {
        let old = self.relations().find(|it| it.relation.name == new.name);
        let Some(old) = old.filter(|it| it.relation.topic == new.topic) else {
            return new;
        };
        let is_repeated = old.sql == statement.sql;
        let old = &old.relation;
        // The registry has renamed or removed a column that queries read.
        if is_repeated && difference(old, &new).is_some() && !self.users(old).is_empty() {
            return old.clone();
        }
        if old.key_format == new.key_format && columns(old, Role::Key) == columns(&new, Role::Key) {
            keep_origin(&old.key_schema, &mut new.key_schema);
        }
        if old.value_format == new.value_format
            && columns(old, Role::Value) == columns(&new, Role::Value)
        {
            keep_origin(&old.value_schema, &mut new.value_schema);
        }
        new
    }
}

fn columns(relation: &Relation, role: Role) -> Vec<&Column> {
    let columns = relation.columns.iter();
    columns.filter(|it| it.role == role).collect()
}

/// In the latest version, the name of a column may belong to another field.
fn keep_origin(old: &PartSchema, new: &mut PartSchema) {
    // `PROTOBUF_FIELDS` says how to follow the fields from that schema.
    let stated = SchemaProperties {
        fields: new.stated.fields,
        ..old.stated.clone()
    };
    if stated == new.stated && old.message == new.message {
        new.origin = old.origin;
    }
}
