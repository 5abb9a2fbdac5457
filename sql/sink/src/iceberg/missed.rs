//! Remembers the offsets whose records the sink has not seen.
//!
//! Such a record may have changed any key. So a row from before it cannot supply the value for a
//! placeholder after it. The worker reports gaps and bad records, and the rows' offsets show the
//! effect of compaction. A table property carries the last offsets to later runs.
//!
//! Compaction removes a record only if its key has a later one. That one precedes the partition's
//! end at the time of the read, so a placeholder beyond that end is not affected.
//!
//! A topic that is created again repeats the offsets, so only their times identify the earlier rows.

use std::collections::{BTreeMap, BTreeSet};

use datafusion::arrow::array::{Array, AsArray, Int64Array, RecordBatch};
use datafusion::arrow::compute::{cast, max};
use datafusion::arrow::datatypes::{DataType, Int64Type, SchemaRef};
use ottla_sql_dialect::{ROW_OFFSET, ROW_PARTITION, ROW_TIME};
use ottla_sql_iceberg::{Error, LiveFile, Mapping, Position, Result, Table};
use serde::{Deserialize, Serialize};
use serde_json::json;

const PROPERTY: &str = "ottla.missed";

/// The partition and the offset of a record.
pub(super) type Origin = (i64, i64);

/// A column of integers or timestamps.
pub(super) fn numbers(rows: &RecordBatch, column: usize) -> Result<Int64Array> {
    let column = cast(rows.column(column), &DataType::Int64)?;
    Ok(column.as_primitive::<Int64Type>().clone())
}

/// The records that some rows stem from.
pub(super) struct Origins([Int64Array; 2]);

impl Origins {
    /// `columns` are the indexes of the partition and of the offset.
    pub fn of(rows: &RecordBatch, columns: [usize; 2]) -> Result<Origins> {
        let [partitions, offsets] = columns.map(|it| numbers(rows, it));
        Ok(Origins([partitions?, offsets?]))
    }

    /// Rows without those pseudo-columns have no origins.
    pub fn of_results(rows: &RecordBatch) -> Result<Origins> {
        let columns = [ROW_PARTITION, ROW_OFFSET].map(|it| rows.schema_ref().index_of(it).ok());
        if let [Some(partition), Some(offset)] = columns {
            return Origins::of(rows, [partition, offset]);
        }
        let nulls = Int64Array::new_null(rows.num_rows());
        Ok(Origins([nulls.clone(), nulls]))
    }

    /// `None` for the row of another writer.
    pub fn of_row(&self, row: usize) -> Option<Origin> {
        let [partitions, offsets] = &self.0;
        (partitions.is_valid(row) && offsets.is_valid(row))
            .then(|| (partitions.value(row), offsets.value(row)))
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Partition {
    /// The offset after the last gap or bad record of an earlier commit.
    lost_before: i64,
    /// The same for compaction, and the end of the partition at that time.
    compacted_before: i64,
    compacted_until: i64,
    /// The offsets of both kinds in the next commit.
    #[serde(skip)]
    lost: BTreeSet<i64>,
    #[serde(skip)]
    compacted: BTreeSet<i64>,
    /// The offset after the last record that the sink has seen.
    #[serde(skip)]
    next: Option<i64>,
}

impl Partition {
    fn has_missed(&self, from: i64, to: i64) -> bool {
        to < from
            || from < self.lost_before
            || (from < self.compacted_before && to < self.compacted_until)
            || self.lost.range(from..to).next().is_some()
            || self.compacted.range(from..to).next().is_some()
    }

    fn continue_at(&mut self, offset: i64) {
        if self.next.is_some_and(|it| it < offset) {
            self.compacted.insert(offset - 1);
        }
    }
}

/// The missed records of a sink with one topic.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Missed {
    partitions: BTreeMap<i64, Partition>,
    /// The greatest `ROWTIME` in the table when the topic was last created again.
    recreated_after: Option<i64>,
    /// The ends of the partitions, if the topic may be compacted.
    #[serde(skip)]
    ends: Option<Vec<i64>>,
    /// Whether the table has the property.
    #[serde(skip)]
    is_stored: bool,
}

impl Missed {
    /// The property does not roll back, which can only leave more placeholders.
    pub fn of(table: &Table, position: &Position) -> Result<Missed> {
        let stored = table.property(PROPERTY);
        let mut missed = Missed::default();
        // Without offsets, the table is new or has been reset.
        if let Some(offsets) = position.offsets.values().next() {
            missed = serde_json::from_str(stored.unwrap_or("{}")).map_err(|why| {
                Error::Corrupt(format!("the table property {PROPERTY} is invalid: {why}"))
            })?;
            for (partition, offset) in (0..).zip(offsets) {
                missed.partitions.entry(partition).or_default().next = Some(*offset);
            }
        }
        missed.is_stored = stored.is_some();
        Ok(missed)
    }

    /// Starts with the offsets of a new topic. It reads the times of all rows.
    pub fn on_recreation(&mut self, table: &mut Table, mapping: &Mapping) -> Result {
        self.partitions.clear();
        let greatest = self.recreated_after.get_or_insert(i64::MIN);
        let Some(column) = mapping.column(ROW_TIME) else {
            return Ok(());
        };
        let columns = SchemaRef::new(mapping.table().project(&[column])?);
        for file in LiveFile::all(table)? {
            file.read(table, &columns, &mut |rows, _| {
                *greatest = max(&numbers(&rows, 0)?).unwrap_or(i64::MIN).max(*greatest);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Whether a row of the table with this `ROWTIME` may stem from a topic that was deleted.
    pub fn precedes_topic(&self, time: Option<i64>) -> bool {
        (self.recreated_after).is_some_and(|last| time.is_none_or(|it| it <= last))
    }

    pub fn set_compacted_ends(&mut self, ends: Vec<i64>) {
        self.ends = Some(ends);
    }

    pub fn on_lost(&mut self, (partition, offset): Origin) {
        let partition = self.partitions.entry(partition).or_default();
        partition.lost.insert(offset);
    }

    /// Takes the rows of the next commit, in their order.
    pub fn on_rows(&mut self, origins: &Origins) {
        if self.ends.is_none() {
            return;
        }
        for (partition, offset) in (0..origins.0[0].len()).filter_map(|it| origins.of_row(it)) {
            let partition = self.partitions.entry(partition).or_default();
            partition.continue_at(offset);
            partition.next = Some(offset + 1);
        }
    }

    /// Whether a record may be missing between a key's row and a later record of that key.
    pub fn is_between(&self, row: Option<Origin>, (partition, offset): Origin) -> bool {
        let has_missed = |partition: i64, from: i64, to: i64| {
            (self.partitions.get(&partition)).map_or(to < from, |it| it.has_missed(from, to))
        };
        match row {
            Some((own, from)) if own == partition => has_missed(partition, from, offset),
            Some((own, from)) => {
                has_missed(own, from, i64::MAX) || has_missed(partition, 0, offset)
            }
            None => has_missed(partition, 0, offset),
        }
    }

    /// Ends a commit at these offsets, and returns the table property that it sets, if any.
    pub fn commit(&mut self, offsets: &[i64]) -> Option<(String, String)> {
        for (index, offset) in offsets.iter().copied().enumerate() {
            let partition = self.partitions.entry(index as i64).or_default();
            if let Some(ends) = &self.ends {
                partition.continue_at(offset);
                if let Some(last) = std::mem::take(&mut partition.compacted).last() {
                    partition.compacted_before = last + 1;
                    partition.compacted_until = offset.max(ends.get(index).map_or(0, |it| *it));
                }
            }
            partition.next = Some(offset);
            if let Some(last) = std::mem::take(&mut partition.lost).last() {
                partition.lost_before = partition.lost_before.max(last + 1);
            }
        }
        let all = self.partitions.iter();
        let affected: BTreeMap<_, _> = all
            .filter(|(_, it)| 0 < it.lost_before || 0 < it.compacted_before)
            .collect();
        self.is_stored |= !affected.is_empty() || self.recreated_after.is_some();
        let value = json!({"partitions": affected, "recreated-after": self.recreated_after});
        (self.is_stored).then(|| (PROPERTY.to_owned(), value.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add_rows(missed: &mut Missed, offsets: &[i64]) {
        let columns = [vec![0; offsets.len()], offsets.to_vec()];
        missed.on_rows(&Origins(columns.map(Int64Array::from)));
    }

    fn is_between(missed: &Missed, row: i64, record: i64) -> bool {
        missed.is_between(Some((0, row)), (0, record))
    }

    #[test]
    fn lost_record_separates_the_earlier_rows_from_all_later_records() {
        let mut missed = Missed::default();
        missed.on_lost((0, 5));
        assert!(is_between(&missed, 4, 6));
        assert!(!is_between(&missed, 3, 4) && !is_between(&missed, 6, 7));
        missed.commit(&[8]).unwrap();
        assert!(is_between(&missed, 4, 100) && missed.is_between(None, (0, 100)));
        assert!(!is_between(&missed, 6, 100) && !missed.is_between(Some((1, 0)), (1, 100)));
    }

    #[test]
    fn compacted_record_affects_only_the_records_that_existed_with_it() {
        let mut missed = Missed::default();
        missed.set_compacted_ends(vec![10]);
        add_rows(&mut missed, &[0, 2, 3]);
        assert!(is_between(&missed, 0, 2) && !is_between(&missed, 2, 3));
        missed.commit(&[4]).unwrap();
        assert!(is_between(&missed, 0, 9));
        assert!(!is_between(&missed, 0, 10) && !is_between(&missed, 2, 9));
    }

    #[test]
    fn transaction_markers_of_an_uncompacted_topic_are_not_missed() {
        let mut missed = Missed::default();
        add_rows(&mut missed, &[0, 2]);
        assert!(!is_between(&missed, 0, 2));
        assert_eq!(missed.commit(&[4]), None);
    }
}
