//! Builds and validates the relations that `CREATE` statements define.

use std::collections::HashSet;

use crate::error::{Error, Result};
use crate::functions::DatePattern;
use crate::relation::{Column, EventTime, Format, Kind, RESERVED, Relation, Role};
use crate::statement::{Declare, TopicProperties};
use crate::types::SqlType;

impl Declare {
    /// Builds and validates the relation. `inferred` has the columns of the registry's key and
    /// value schemas. They are used only for a part of the record without declared columns.
    pub fn relation(&self, mut inferred: Vec<Column>) -> Result<Relation> {
        inferred.retain(|column| self.columns.iter().all(|it| it.role != column.role));
        let (keys, values): (Vec<_>, Vec<_>) =
            inferred.into_iter().partition(|it| it.role == Role::Key);
        let relation = Relation {
            name: self.name.folded(),
            kind: self.kind,
            topic: self.properties.topic.clone().unwrap_or_default(),
            columns: [keys, self.columns.clone(), values].concat(),
            key_format: self.properties.key_format.unwrap_or(Format::Kafka),
            value_format: self.properties.value_format.unwrap_or(Format::Json),
            key_schema: Default::default(),
            value_schema: Default::default(),
            wraps_single_value: true,
            window: self.properties.window,
            event_time: None,
        };
        complete(relation, &self.properties).map_err(|it| it.at(self.name.position))
    }
}

/// Applies the properties that depend on the columns, and validates the result.
pub(crate) fn complete(mut relation: Relation, properties: &TopicProperties) -> Result<Relation> {
    check_columns(&relation)?;
    crate::encoding::apply(&mut relation, properties)?;
    if let Some(wraps) = properties.wraps_single_value {
        let values = relation.columns.iter().filter(|it| it.role == Role::Value);
        if values.count() != 1 {
            return Err(Error::new(
                "WRAP_SINGLE_VALUE needs exactly one value column",
            ));
        }
        relation.wraps_single_value = wraps;
    }
    let Some(name) = &properties.timestamp else {
        return Ok(relation);
    };
    let missing = || name.error(format!("TIMESTAMP names {name}, which is not a column"));
    let column = name
        .find(&relation.columns, |it| &it.name)
        .ok_or_else(missing)?;
    match (&column.sql_type, &properties.timestamp_format) {
        (SqlType::BigInt | SqlType::Timestamp, None) => {}
        (SqlType::String, Some(pattern)) => {
            DatePattern::new(pattern)
                .map_err(|it| name.error(format!("TIMESTAMP_FORMAT: {it}")))?;
        }
        (found, _) => {
            return Err(name.error(format!(
                "the TIMESTAMP column {name} has the type {found}; it must be a BIGINT or \
                 TIMESTAMP without a TIMESTAMP_FORMAT, or a STRING with one"
            )));
        }
    }
    relation.event_time = Some(EventTime {
        column: column.name.clone(),
        pattern: properties.timestamp_format.clone(),
    });
    Ok(relation)
}

pub(crate) fn check_columns(relation: &Relation) -> Result<()> {
    let mut names = HashSet::new();
    for Column { name, .. } in &relation.columns {
        if RESERVED.contains(&name.as_str()) && !relation.hides(name) {
            return Err(Error::new(format!(
                "the name {name} is reserved; rename the column"
            )));
        } else if !names.insert(name) {
            return Err(Error::new(format!("there are two columns named {name}")));
        }
    }
    let (name, keys) = (&relation.name, relation.keys().count());
    let problem = match (relation.key_format, keys) {
        (_, 0) if relation.kind == Kind::Table => "needs a column with PRIMARY KEY",
        (_, 0) if relation.window.is_some() => "has a window, so it needs a key column",
        (Format::None, 1..) => "has a key column, so its KEY_FORMAT cannot be 'NONE'",
        (Format::Kafka, 2..) => {
            "has several key columns, but the format KAFKA holds only one; set KEY_FORMAT='JSON'"
        }
        _ if relation.columns.is_empty() => "needs a column",
        _ => return Ok(()),
    };
    Err(Error::new(format!(
        "the {} {name} {problem}",
        relation.kind
    )))
}
