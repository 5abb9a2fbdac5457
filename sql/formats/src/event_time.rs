//! The column that the property `TIMESTAMP` names, which replaces a record's timestamp.

use ottla_sql_dialect::Relation;
use ottla_sql_dialect::functions::DatePattern;

use crate::error::{Converted, Error, Invalid, Result};
use crate::scalar::Scalar;

pub struct EventTimeColumn {
    /// The column's index in the relation.
    pub index: usize,
    name: String,
    pattern: Option<DatePattern>,
}

impl EventTimeColumn {
    pub fn new(relation: &Relation) -> Result<Option<EventTimeColumn>> {
        let Some(event_time) = &relation.event_time else {
            return Ok(None);
        };
        let name = event_time.column.clone();
        let index = relation.columns.iter().position(|it| it.name == name);
        let index = index.ok_or_else(|| {
            Error::new(format!(
                "{} has no column {name} for its TIMESTAMP",
                relation.name
            ))
        })?;
        let pattern = event_time.pattern.as_deref().map(DatePattern::new);
        let pattern = pattern.transpose().map_err(Error::new)?;
        Ok(Some(EventTimeColumn {
            index,
            name,
            pattern,
        }))
    }

    /// The event time for the column's value, which is `None` if it is null.
    #[inline]
    pub fn milliseconds(&self, value: Option<Scalar<'_>>) -> Converted<i64> {
        let time = match (value, &self.pattern) {
            (None, _) => Err("it is null".to_owned()),
            (Some(Scalar::Integer(ms)), _) => Ok(ms),
            (Some(Scalar::String(text)), Some(it)) => it.parse(text).map(|us| us.div_euclid(1000)),
            (Some(other), _) => match other.timestamp() {
                Ok(us) => Ok(us.div_euclid(1000)),
                Err(_) => Err(format!("{other} is not in ISO 8601: set TIMESTAMP_FORMAT")),
            },
        };
        let why = match time {
            Ok(ms @ 0..) => return Ok(ms),
            Ok(ms) => format!("{ms} ms is before 1970"),
            Err(why) => why,
        };
        let name = &self.name;
        Err(Invalid::new(format!(
            "cannot take the event time from column {name}: {why}"
        )))
    }
}
