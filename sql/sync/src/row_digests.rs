//! Reduces the rows of a table, and those that its topic gives, to comparable digests.
//!
//! A record with Debezium's placeholder stands for a row with an earlier record's value. A first pass
//! finds the keys and the columns that have any. A second one then follows only their values.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::zip::zip;
use datafusion::arrow::datatypes::{DataType, Int32Type, Int64Type};
use ottla_sql_dialect::{ROW_OFFSET, ROW_PARTITION};
use ottla_sql_iceberg::{Digest, Error, Mapping, Match, Result, TextField, conform, digests};
use ottla_sql_sink::iceberg::{Unchanged, unchanged_values, without_spelling};

use crate::comparison::{Origin, Row};

/// The digest of a key's last value in one column.
#[derive(Clone, Copy)]
struct Value {
    digest: u64,
    /// Whether no record has had it so far.
    is_from_table: bool,
}

pub(crate) struct RowDigests {
    /// That of the table's last query.
    mapping: Mapping,
    /// The indexes of the columns that any of its queries has written.
    compared: BTreeSet<usize>,
    position: [usize; 2],
    /// The fields that were converted to strings, with the offsets from which they had that type.
    /// There are none if the last query still has the former type.
    converted: BTreeMap<TextField, Option<Vec<i64>>>,
    /// The columns and the keys that have had a placeholder.
    with_placeholders: BTreeSet<usize>,
    values: HashMap<Digest, Vec<Option<Value>>>,
    is_second_pass: bool,
}

fn short(digest: &Digest) -> u64 {
    u64::from_le_bytes(*digest.first_chunk().expect("a digest is longer"))
}

impl RowDigests {
    /// Takes the mapping and the first offsets of each of the table's queries, the oldest first.
    pub fn new(queries: &[(&Mapping, &[i64])]) -> Result<RowDigests> {
        let (mapping, _) = *queries.last().expect("the table has a query");
        let mut converted = BTreeMap::new();
        for (index, (mapping, _)) in queries.iter().enumerate() {
            let ends = queries.get(index + 1).map(|it| it.1.to_vec());
            converted.extend((mapping.text_fields().into_iter()).map(|it| (it, ends.clone())));
        }
        let dropped = |name| {
            Error::Invalid(format!(
                "the column {name} was dropped, so the table's rows have no records"
            ))
        };
        let column = |name| mapping.column(name).ok_or_else(|| dropped(name));
        Ok(RowDigests {
            converted,
            compared: queries
                .iter()
                .flat_map(|it| it.0.all_columns())
                .flatten()
                .collect(),
            position: [column(ROW_PARTITION)?, column(ROW_OFFSET)?],
            mapping: mapping.clone(),
            with_placeholders: BTreeSet::new(),
            values: HashMap::new(),
            is_second_pass: false,
        })
    }

    /// Returns whether all rows must be added again, because the first pass has met a placeholder.
    pub fn start_second_pass(&mut self) -> bool {
        if self.is_second_pass || self.values.is_empty() {
            return false;
        }
        self.compared
            .retain(|it| !self.with_placeholders.contains(it));
        let count = self.with_placeholders.len();
        self.values
            .values_mut()
            .for_each(|it| it.resize(count, None));
        self.is_second_pass = true;
        true
    }

    /// The rows have all columns of the table. Also returns whether each has a placeholder.
    pub fn of(
        &mut self,
        rows: &RecordBatch,
        origin: impl Fn(usize) -> Origin,
    ) -> Result<Vec<(Row, bool)>> {
        let positions = rows.project(&self.position)?;
        let (identities, unchanged) = match self.mapping.keys() {
            Some(keys) => (
                conform(rows, &keys, Match::ById)?,
                unchanged_values(rows, &self.mapping),
            ),
            None => (positions.clone(), Unchanged::new()),
        };
        let identities = digests(identities.columns())?;
        let partitions = cast(positions.column(0), &DataType::Int32)?;
        let offsets = cast(positions.column(1), &DataType::Int64)?;
        let positions = partitions
            .as_primitive::<Int32Type>()
            .iter()
            .zip(offsets.as_primitive::<Int64Type>());
        let positions = Vec::from_iter(positions);
        let columns = self.comparable(rows, &positions)?;
        let compared = Vec::from_iter(self.compared.iter().map(|it| columns[*it].clone()));
        let contents = digests(&compared)?;
        let digest = |(index, (partition, offset)): (usize, (Option<i32>, Option<i64>))| {
            let row = Row {
                identity: identities[index],
                content: short(&contents[index]).to_le_bytes(),
                partition: partition.unwrap_or(-1),
                offset: offset.unwrap_or(-1),
                origin: origin(index),
                is_partial: false,
            };
            (row, false)
        };
        let mut digested: Vec<(Row, bool)> =
            positions.into_iter().enumerate().map(digest).collect();
        for (column, indexes) in &unchanged {
            for index in indexes {
                digested[*index].1 = true;
                if !self.is_second_pass {
                    self.with_placeholders.insert(*column);
                    self.values.entry(identities[*index]).or_default();
                }
            }
        }
        if self.is_second_pass {
            for (slot, column) in self.with_placeholders.clone().into_iter().enumerate() {
                let own = digests(&[columns[column].clone()])?;
                let indexes = unchanged.get(&column).map_or(&[][..], Vec::as_slice);
                for (index, (row, _)) in digested.iter_mut().enumerate() {
                    self.add_value(
                        row,
                        slot,
                        short(&own[index]),
                        indexes.binary_search(&index).is_ok(),
                    );
                }
            }
        }
        Ok(digested)
    }

    /// In a row from before a conversion, the table has the record's text, and the row's query
    /// gives that of the converted value. Only there, the spelling does not count.
    fn comparable(
        &self,
        rows: &RecordBatch,
        positions: &[(Option<i32>, Option<i64>)],
    ) -> Result<Vec<ArrayRef>> {
        let mut columns = rows.columns().to_vec();
        for (field, ends) in &self.converted {
            let column = &mut columns[field.column];
            let plain = without_spelling(column, rows.schema_ref().field(field.column), field)?;
            *column = match ends {
                // A placeholder carries an old value into a later row.
                Some(ends) if !self.with_placeholders.contains(&field.column) => {
                    let is_older = positions.iter().map(|(partition, offset)| {
                        *offset < partition.and_then(|it| ends.get(it as usize).copied())
                    });
                    let is_older = BooleanArray::from(Vec::from_iter(is_older));
                    zip(&is_older, &plain, &*column)?
                }
                _ => plain,
            };
        }
        Ok(columns)
    }

    /// Adds the value of one column to a row's content. The table's rows come first.
    fn add_value(&mut self, row: &mut Row, slot: usize, mut digest: u64, is_placeholder: bool) {
        if let Some(last) = self.values.get_mut(&row.identity).map(|it| &mut it[slot]) {
            match (row.origin, *last) {
                (Origin::Topic, Some(value)) if is_placeholder => {
                    digest = value.digest;
                    row.is_partial |= value.is_from_table;
                }
                (Origin::Topic, None) if is_placeholder => {}
                (Origin::Tombstone, _) => *last = None,
                (origin, _) => {
                    let is_from_table = origin == Origin::Table;
                    *last = Some(Value {
                        digest,
                        is_from_table,
                    });
                }
            }
        }
        row.content = (u64::from_le_bytes(row.content).rotate_left(7) ^ digest).to_le_bytes();
    }
}
