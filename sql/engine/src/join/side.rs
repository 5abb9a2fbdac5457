//! One input of a join, and the joined rows.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;

use crate::budget::Budget;
use crate::codec::{Decoder, Encoder, Keys};
use crate::conversion::{Member, Part};
use crate::error::Result;
use crate::expressions::Expressions;
use crate::headers::HeadersByRecord;
use crate::output::BadRow;
use crate::rows::{Change, Rows, Tag, unused};

/// The left input. The right one has the index 1.
pub(super) const LEFT: usize = 0;

/// The definition of an input.
pub(crate) struct Side {
    pub(crate) keys: Expressions,
    /// The index and type of each column that later operators read.
    pub(crate) kept: Vec<(usize, DataType)>,
    /// Their qualified names.
    pub(crate) labels: Vec<String>,
    /// The number of all columns.
    pub(crate) width: usize,
    /// Whether the result includes rows without a match.
    pub(crate) is_outer: bool,
    /// Whether `keys` is a value of a table's row. A deletion has none, and a failure deletes the row.
    pub(crate) has_foreign_key: bool,
}

/// The rows of an input in one step.
pub(super) struct Prepared {
    pub(super) rows: Rows,
    pub(super) keys: Keys,
    pub(super) encoder: Encoder,
}

impl Side {
    /// The part of an entry that has a row.
    pub(super) fn row_part(&self) -> Part {
        let member = |(label, (_, data_type)): (&String, &(usize, DataType))| {
            Member::new(label, vec![Part::Row(vec![data_type.clone()])], vec![0])
        };
        Part::Members(self.labels.iter().zip(&self.kept).map(member).collect())
    }

    pub(super) fn prepare(&self, mut rows: Rows, bad_rows: &mut Vec<BadRow>) -> Result<Prepared> {
        let mut failures = Vec::new();
        let keys = match self.has_foreign_key {
            true => self.keys.values(&mut rows, &mut failures)?,
            false => self.keys.keys(&mut rows, &mut failures)?,
        };
        let keys = Keys::new(&keys, rows.len())?;
        rows.report(failures, bad_rows);
        let encoder = Encoder::new(self.kept.iter().map(|it| &rows.columns[it.0]))?;
        Ok(Prepared {
            rows,
            keys,
            encoder,
        })
    }

    pub(super) fn decoder(&self) -> Decoder {
        Decoder::new(self.kept.iter().map(|it| &it.1))
    }

    /// All columns of the input, from the decoded ones.
    pub(super) fn columns(&self, decoder: Decoder, rows: usize) -> Result<Vec<ArrayRef>> {
        let mut columns = vec![unused(rows); self.width];
        for ((index, _), column) in self.kept.iter().zip(decoder.finish()?) {
            columns[*index] = column;
        }
        Ok(columns)
    }
}

/// The side and index of the rows of both inputs, in the order of their ticks. Within a tick, the
/// left rows of its record come first. Those that its watermark has closed come last, because they
/// may continue in later steps.
pub(super) fn in_order(inputs: &[Prepared; 2]) -> impl Iterator<Item = (usize, usize)> {
    let mut next = [0, 0];
    let all = std::iter::from_fn(move || {
        let tag = |side: usize| inputs[side].rows.tags.get(next[side]);
        let side = match (tag(0), tag(1)) {
            (None, None) => return None,
            (Some(left), Some(right)) if left.tick == right.tick => {
                usize::from(left.origin != right.origin)
            }
            (Some(left), Some(right)) => usize::from(right.tick < left.tick),
            (left, _) => usize::from(left.is_none()),
        };
        next[side] += 1;
        Some((side, next[side] - 1))
    });
    all.filter(|(side, row)| inputs[*side].rows.tags[*row].change != Change::Skip)
}

/// Collects pairs of encoded rows.
pub(super) struct Joined<'a> {
    decoders: [Decoder; 2],
    tags: Vec<Tag>,
    pub(super) budget: &'a mut Budget,
}

impl<'a> Joined<'a> {
    pub(super) fn new(sides: &[Side; 2], budget: &'a mut Budget) -> Joined<'a> {
        let decoders = sides.each_ref().map(Side::decoder);
        Joined {
            decoders,
            tags: Vec::new(),
            budget,
        }
    }

    /// Adds a row of one side with a row of the other. A missing row becomes nulls.
    pub(super) fn push(
        &mut self,
        side: usize,
        own: Option<&[u8]>,
        other: Option<&[u8]>,
        tag: Tag,
    ) -> Result<()> {
        for (side, row) in [(side, own), (1 - side, other)] {
            match row {
                Some(row) => _ = self.decoders[side].read(row)?,
                None => self.decoders[side].push_nulls(),
            }
        }
        self.tags.push(tag);
        self.budget.spend(
            1,
            own.unwrap_or_default().len() + other.unwrap_or_default().len(),
        )
    }

    /// Adds a stored row without a match. The headers of its record follow the row.
    pub(super) fn push_unmatched(
        &mut self,
        side: usize,
        stored: &[u8],
        tag: Tag,
        headers: &mut HeadersByRecord,
    ) -> Result<()> {
        let own_headers = self.decoders[side].read(stored)?;
        if let (Some(origin), [_, ..]) = (tag.origin, own_headers) {
            headers.insert(origin, own_headers.into());
        }
        self.decoders[1 - side].push_nulls();
        self.tags.push(tag);
        self.budget.spend(1, stored.len())
    }

    pub(super) fn finish(self, sides: &[Side; 2], table_keys: Option<Keys>) -> Result<Rows> {
        let Joined {
            decoders: [left, right],
            tags,
            ..
        } = self;
        let mut columns = sides[0].columns(left, tags.len())?;
        columns.extend(sides[1].columns(right, tags.len())?);
        Ok(Rows {
            columns,
            tags,
            table_keys,
        })
    }
}
