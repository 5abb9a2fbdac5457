//! Compares the records of a topic with the rows that a test expects.

use std::collections::{BTreeMap, HashMap};

use datafusion::arrow::array::{Array, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int32Type};
use datafusion::execution::SessionState;
use ottla_operations::units::count;
use ottla_sql_dialect::{
    Column, Declare, Format, Insert, Kind, Relation, Role, SqlType, WINDOW_END, WINDOW_START,
    insert_rows,
};
use ottla_sql_formats::{Decoder, display};

use super::failure::{Failure, Outcome, Row};
use super::query::Environment;

/// A row of a batch.
#[derive(Clone)]
pub(super) struct Record(RecordBatch, usize);

/// Evaluates the rows of a statement, in the layout of `Relation::schema()`. Unlike an `INSERT` on
/// a cluster, it may name the bounds of a window.
pub(super) fn evaluate(
    state: &SessionState,
    statement: &Insert,
    relation: &Relation,
    time_ms: i64,
) -> Outcome<RecordBatch> {
    let mut flat = Relation {
        window: None,
        ..relation.clone()
    };
    // A statement without a list of columns has no values for these.
    let role = if statement.columns.is_empty() {
        Role::Headers
    } else {
        Role::Value
    };
    let bounds = relation
        .window
        .iter()
        .flat_map(|_| [WINDOW_START, WINDOW_END]);
    flat.columns.extend(bounds.map(|name| Column {
        name: name.to_owned(),
        sql_type: SqlType::BigInt,
        role: role.clone(),
    }));
    Ok(insert_rows(state, statement, &flat, time_ms)?)
}

/// The rows that an assertion expects, and the columns that it compares.
pub(super) struct Expected {
    columns: Vec<usize>,
    rows: Vec<Record>,
}

impl Expected {
    pub(super) fn new(
        state: &SessionState,
        rows: &Insert,
        relation: &Relation,
    ) -> Outcome<Expected> {
        // As a stream, it does not require the key.
        let batch = evaluate(
            state,
            rows,
            &Relation {
                kind: Kind::Stream,
                ..relation.clone()
            },
            0,
        )?;
        let schema = relation.schema();
        let position = |name: &str| schema.fields().iter().position(|it| it.name() == name);
        let columns = match rows.columns.is_empty() {
            true => (relation.columns.iter().enumerate())
                .filter_map(|(index, it)| {
                    matches!(it.role, Role::Key | Role::Value).then_some(index)
                })
                .collect(),
            false => (rows.columns.iter())
                .filter_map(|name| position(name.find(schema.fields(), |it| it.name())?.name()))
                .collect(),
        };
        let rows = (0..batch.num_rows()).map(|row| Record(batch.clone(), row));
        Ok(Expected {
            columns,
            rows: rows.collect(),
        })
    }

    /// No rows. A failure shows all columns, the window and the time.
    pub(super) fn nothing(relation: &Relation) -> Expected {
        let columns = (0..relation.schema().fields().len() - 3).collect();
        Expected {
            columns,
            rows: Vec::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Checks that these records come first, in order. Without rows, there must be no record.
    pub(super) fn check_next(
        &self,
        relation: &Relation,
        actual: &[Record],
        are_tombstones: bool,
    ) -> Outcome {
        let name = &relation.name;
        if self.rows.is_empty() && !actual.is_empty() {
            let message = format!("{name} has {}", count(actual.len(), "more record"));
            let rows = actual
                .iter()
                .map(|it| ("unexpected", it.row(&self.columns)));
            return Err(self.failure(relation, message, rows.collect()));
        }
        for (index, expected) in self.rows.iter().enumerate() {
            let wanted = Row {
                is_tombstone: are_tombstones,
                ..expected.row(&self.columns)
            };
            let which = match self.rows.len() {
                1 => "the expected row".to_owned(),
                total => format!("expected row {} of {total}", index + 1),
            };
            let Some(found) = actual.get(index) else {
                let message = format!("{name} has no record for {which}");
                return Err(self.failure(relation, message, vec![("missing", wanted)]));
            };
            if found.is_tombstone() != are_tombstones
                || found.comparable(&self.columns) != expected.comparable(&self.columns)
            {
                let message = format!("the next record of {name} differs from {which}");
                let rows = vec![("expected", wanted), ("actual", found.row(&self.columns))];
                return Err(self.failure(relation, message, rows));
            }
        }
        Ok(())
    }

    /// Checks that a stream's records, or a table's current rows, are these in any order.
    pub(super) fn check_content(&self, relation: &Relation, records: Vec<Record>) -> Outcome {
        let mut actual: Vec<_> = content(relation, records).into_iter().map(Some).collect();
        let mut positions = HashMap::<_, Vec<usize>>::new();
        for (index, record) in actual.iter().flatten().enumerate() {
            positions
                .entry(record.comparable(&self.columns))
                .or_default()
                .push(index);
        }
        let mut rows = Vec::new();
        for expected in &self.rows {
            match positions
                .get_mut(&expected.comparable(&self.columns))
                .and_then(Vec::pop)
            {
                Some(index) => actual[index] = None,
                None => rows.push(("missing", expected.row(&self.columns))),
            }
        }
        let missing = rows.len();
        rows.extend(
            actual
                .iter()
                .flatten()
                .map(|it| ("unexpected", it.row(&self.columns))),
        );
        if rows.is_empty() {
            return Ok(());
        }
        let (name, unexpected) = (&relation.name, rows.len() - missing);
        let message =
            format!("the rows of {name} differ: {missing} missing, {unexpected} unexpected");
        Err(self.failure(relation, message, rows))
    }

    fn failure(
        &self,
        relation: &Relation,
        message: String,
        rows: Vec<(&'static str, Row)>,
    ) -> Box<Failure> {
        let (mut failure, schema) = (Failure::assertion(message), relation.schema());
        failure.columns = self
            .columns
            .iter()
            .map(|it| schema.field(*it).name().clone())
            .collect();
        failure.rows = rows;
        failure
    }
}

/// The records of a relation's topic, partition by partition, from these offsets to the end.
pub(super) fn read(env: &Environment, relation: &Relation, from: &[usize]) -> Outcome<Vec<Record>> {
    let (mut decoder, topic) = (Decoder::new(relation, None, &env.schemas)?, &relation.topic);
    let mut records = Vec::new();
    for (partition, end) in env.topics.ends(topic).into_iter().enumerate() {
        let start = from.get(partition).map_or(0, |it| end.min(*it));
        let decoded = env
            .topics
            .decode(topic, partition, start..end, &mut decoder)?;
        if let Some(it) = decoded.undecodable.first() {
            let (name, offset, reason) = (&relation.name, it.offset, &it.reason);
            let message =
                format!("{name} cannot read record {topic}/{partition}@{offset}: {reason}");
            return Err(Failure::error(message));
        }
        records.extend((0..decoded.rows.num_rows()).map(|row| Record(decoded.rows.clone(), row)));
    }
    Ok(records)
}

fn content(relation: &Relation, records: Vec<Record>) -> Vec<Record> {
    if relation.kind == Kind::Stream {
        return records;
    }
    let keys = relation.columns.iter().enumerate();
    let mut keys: Vec<_> = keys
        .filter(|it| it.1.role == Role::Key)
        .map(|it| it.0)
        .collect();
    keys.extend(
        relation
            .window
            .iter()
            .flat_map(|_| [0, 1])
            .map(|it| relation.columns.len() + it),
    );
    let latest: BTreeMap<_, _> = records
        .into_iter()
        .map(|it| (it.row(&keys).cells, it))
        .collect();
    latest
        .into_values()
        .filter(|it| !it.is_tombstone())
        .collect()
}

impl Record {
    pub(super) fn partition(&self) -> usize {
        let partitions = self.0.column(self.0.num_columns() - 3);
        partitions.as_primitive::<Int32Type>().value(self.1) as usize
    }

    fn is_tombstone(&self) -> bool {
        self.0
            .column(self.0.num_columns() - 1)
            .as_boolean()
            .value(self.1)
    }

    fn row(&self, columns: &[usize]) -> Row {
        let cells = columns
            .iter()
            .map(|it| display::json(self.0.column(*it), self.1));
        Row {
            cells: cells.collect(),
            is_tombstone: self.is_tombstone(),
        }
    }

    fn comparable(&self, columns: &[usize]) -> Vec<String> {
        columns
            .iter()
            .map(|it| comparable(self.0.column(*it), self.1))
            .collect()
    }
}

/// A text that is the same for maps with another order, and for doubles with 12 equal digits.
fn comparable(array: &dyn Array, row: usize) -> String {
    let all = |array: &dyn Array| (0..array.len()).map(|row| comparable(array, row)).collect();
    let parts: Vec<String> = match array.data_type() {
        _ if array.is_null(row) => return display::json(array, row),
        // Adding zero turns -0.0 into 0.0.
        DataType::Float64 => {
            return format!(
                "{:.11e}",
                array.as_primitive::<Float64Type>().value(row) + 0.0
            );
        }
        DataType::List(_) => all(&array.as_list::<i32>().value(row)),
        DataType::Map(..) => {
            let mut entries: Vec<String> = all(&array.as_map().value(row));
            entries.sort();
            entries
        }
        DataType::Struct(_) => array
            .as_struct()
            .columns()
            .iter()
            .map(|it| comparable(it, row))
            .collect(),
        _ => return display::json(array, row),
    };
    format!("[{}]", parts.join(","))
}

/// Checks `ASSERT STREAM` or `ASSERT TABLE`.
pub(super) fn check_definition(
    declared: &Declare,
    has_columns: bool,
    has_properties: bool,
    actual: &Relation,
) -> Outcome {
    let columns = |columns: &[Column]| {
        let columns = columns.iter().map(|it| match &it.role {
            Role::Key => format!("{} {} KEY", it.name, it.sql_type),
            Role::Value => format!("{} {}", it.name, it.sql_type),
            Role::Headers | Role::Header(_) => format!("{} {} HEADER", it.name, it.sql_type),
        });
        columns.collect::<Vec<_>>().join(", ")
    };
    let with = &declared.properties;
    let stated = |value: Option<String>| value.filter(|_| has_properties);
    let format = |it: Option<Format>| stated(it.map(|it| it.to_string()));
    for (aspect, expected, found) in [
        (
            "kind",
            Some(declared.kind.to_string()),
            actual.kind.to_string(),
        ),
        (
            "columns",
            has_columns.then(|| columns(&declared.columns)),
            columns(&actual.columns),
        ),
        ("topic", stated(with.topic.clone()), actual.topic.clone()),
        (
            "key format",
            format(with.key_format),
            actual.key_format.to_string(),
        ),
        (
            "value format",
            format(with.value_format),
            actual.value_format.to_string(),
        ),
        (
            "key schema",
            (!with.key_schema.is_empty()).then(|| with.key_schema.to_string()),
            actual.key_schema.stated.to_string(),
        ),
        (
            "value schema",
            (!with.value_schema.is_empty()).then(|| with.value_schema.to_string()),
            actual.value_schema.stated.to_string(),
        ),
    ] {
        if let Some(expected) = expected.filter(|it| *it != found) {
            let name = &actual.name;
            return Err(Failure::assertion(format!(
                "{name} has the {aspect} ({found}) instead of ({expected})"
            )));
        }
    }
    Ok(())
}
