//! Derives a file's metrics from its Parquet footer. Readers skip files by them, so a metric that
//! might be wrong is left out.

use bytes::Bytes;
use ottla_schemas::Value;
use parquet::basic::Type;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaDataReader};
use parquet::file::statistics::{Statistics, ValueStatistics};

use crate::error::Result;
use crate::format::{DataFile, Metrics};

/// As in Iceberg's Java library, further columns have no metrics, which keeps manifests small.
const MAX_COLUMNS: usize = 100;

/// It sorts numbers by `number`, and strings by `bytes`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Bound {
    number: i128,
    bytes: Vec<u8>,
}

/// The metrics of one column. Bounds copy values into the manifests, which an owner may forbid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MetricsMode {
    None,
    Counts,
    /// Bounds too, unless they are strings of more bytes than this.
    Truncate(usize),
}

impl MetricsMode {
    pub const FULL: MetricsMode = MetricsMode::Truncate(usize::MAX);

    pub fn parse(text: &str) -> Option<MetricsMode> {
        match text.trim().to_ascii_lowercase().as_str() {
            "none" => Some(MetricsMode::None),
            "counts" => Some(MetricsMode::Counts),
            "full" => Some(MetricsMode::FULL),
            other => {
                let length = other.strip_prefix("truncate(")?.strip_suffix(')')?;
                length
                    .parse()
                    .ok()
                    .filter(|it| 0 < *it)
                    .map(MetricsMode::Truncate)
            }
        }
    }
}

/// Returns the number of rows too. `mode_of` gets a column's dotted name.
pub(crate) fn measure(
    file: &Bytes,
    mode_of: &dyn Fn(&str) -> MetricsMode,
) -> Result<(i64, Metrics)> {
    let footer = ParquetMetaDataReader::new().parse_and_finish(file)?;
    let rows = footer.file_metadata().num_rows();
    let columns = footer
        .file_metadata()
        .schema_descr()
        .columns()
        .iter()
        .enumerate();
    let mut metrics = Metrics::default();
    for (index, column) in columns
        .filter(|it| it.1.max_rep_level() == 0)
        .take(MAX_COLUMNS)
    {
        let id = column.self_type().get_basic_info().id();
        // Readers find the data file of position deletes by these bounds.
        let mode = if id == DataFile::PATH_ID {
            MetricsMode::FULL
        } else {
            mode_of(&column.path().string())
        };
        if mode == MetricsMode::None {
            continue;
        }
        let chunks = || footer.row_groups().iter().map(|it| it.column(index));
        metrics.add("value_counts", id, Value::Int(rows.into()));
        if let Some(nulls) = chunks().map(null_count).sum::<Option<u64>>() {
            metrics.add("null_value_counts", id, Value::Int(nulls.into()));
        }
        let filled =
            || chunks().filter(|it| null_count(it) != Some(it.num_values().unsigned_abs()));
        if matches!(column.physical_type(), Type::FLOAT | Type::DOUBLE) {
            let nans: Option<u64> = filled().map(|it| it.statistics()?.nan_count_opt()).sum();
            if let Some(nans) = nans {
                metrics.add("nan_value_counts", id, Value::Int(nans.into()));
            }
            // Engines disagree on the order of NaN.
            if nans != Some(0) {
                continue;
            }
        }
        let bounds: Option<Vec<[Bound; 2]>> = filled().map(bounds).collect();
        let bounds = || bounds.iter().flatten().flatten();
        let (MetricsMode::Truncate(length), Some(lower), Some(upper)) =
            (mode, bounds().min(), bounds().max())
        else {
            continue;
        };
        let is_string = column.physical_type() == Type::BYTE_ARRAY;
        let fits = |bound: &Bound| !is_string || bound.bytes.len() <= length;
        if fits(lower) && fits(upper) {
            metrics.add("lower_bounds", id, Value::Bytes(lower.bytes.clone()));
            metrics.add("upper_bounds", id, Value::Bytes(upper.bytes.clone()));
        }
    }
    Ok((rows, metrics))
}

fn null_count(chunk: &ColumnChunkMetaData) -> Option<u64> {
    chunk.statistics()?.null_count_opt()
}

/// The writer has truncated long strings, and rounded their upper bounds up.
fn bounds(chunk: &ColumnChunkMetaData) -> Option<[Bound; 2]> {
    fn both<T>(values: &ValueStatistics<T>, bound: impl Fn(&T) -> Bound) -> Option<[Bound; 2]> {
        Some([bound(values.min_opt()?), bound(values.max_opt()?)])
    }
    let is_decimal = 0 < chunk.column_descr().type_precision();
    let integer = |number: i128, width: usize| match is_decimal {
        true => decimal(number),
        false => Bound {
            number,
            bytes: number.to_le_bytes()[..width].to_vec(),
        },
    };
    match chunk.statistics()? {
        Statistics::Boolean(values) => both(values, |it| integer((*it).into(), 1)),
        Statistics::Int32(values) => both(values, |it| integer((*it).into(), 4)),
        Statistics::Int64(values) => both(values, |it| integer((*it).into(), 8)),
        Statistics::ByteArray(values) => both(values, |it| Bound {
            number: 0,
            bytes: it.data().to_vec(),
        }),
        Statistics::FixedLenByteArray(values) if is_decimal => both(values, |it| {
            let sign = -i128::from(it.data()[0] >> 7);
            decimal(
                it.data()
                    .iter()
                    .fold(sign, |high, low| high << 8 | i128::from(*low)),
            )
        }),
        Statistics::Float(values) => both(values, |it| float((*it).into(), &it.to_le_bytes())),
        Statistics::Double(values) => both(values, |it| float(*it, &it.to_le_bytes())),
        _ => None,
    }
}

/// Its number has the order of `f64::total_cmp`, in which -0.0 precedes 0.0, as in Iceberg.
fn float(value: f64, bytes: &[u8]) -> Bound {
    let magnitude = i128::from(value.abs().to_bits());
    Bound {
        number: if value.is_sign_negative() {
            -1 - magnitude
        } else {
            magnitude
        },
        bytes: bytes.to_vec(),
    }
}

/// The shortest big-endian form.
fn decimal(number: i128) -> Bound {
    let redundant_bits = number.leading_zeros().max(number.leading_ones()) - 1;
    let bytes = number.to_be_bytes()[redundant_bits as usize / 8..].to_vec();
    Bound { number, bytes }
}
