//! The results of a run. Their fields are the JSON output of `ottla bench`.

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::usage::Usage;

/// Percentiles of a latency, in milliseconds, with three significant digits.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Latency {
    /// The median.
    pub p50: f64,
    /// The 90th percentile.
    pub p90: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The 99.9th percentile.
    pub p999: f64,
    /// The maximum.
    pub max: f64,
}

/// The records that were acknowledged, or consumed, in some time.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Flow {
    /// Their number.
    pub records: u64,
    /// Their rate.
    pub records_per_second: f64,
    /// The rate of their values, in 10⁶ bytes.
    pub mb_per_second: f64,
    /// The time from when a record was due, if there was any record.
    pub latency_ms: Option<Latency>,
}

impl Flow {
    pub(crate) fn new(
        records: u64,
        record_bytes: usize,
        elapsed_us: u64,
        latencies_us: &Histogram<u64>,
    ) -> Flow {
        let records_per_second = records as f64 * 1e6 / elapsed_us.max(1) as f64;
        let at = |quantile| latencies_us.value_at_quantile(quantile) as f64 / 1e3;
        Flow {
            records,
            records_per_second,
            mb_per_second: records_per_second * record_bytes as f64 / 1e6,
            latency_ms: (!latencies_us.is_empty()).then(|| Latency {
                p50: at(0.5),
                p90: at(0.9),
                p99: at(0.99),
                p999: at(0.999),
                max: at(1.0),
            }),
        }
    }
}

/// A part of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The time before the measured time.
    WarmUp,
    /// The measured time.
    Measuring,
    /// The wait for the outstanding records.
    Draining,
}

/// An interval of up to about a second. A phase always ends with an interval.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(tag = "type", rename = "progress")]
pub struct Progress {
    /// The phase that the interval belongs to.
    pub phase: Phase,
    /// The time from the start of the warm-up to the end of the interval.
    pub seconds: f64,
    /// The acknowledged records.
    pub produced: Flow,
    /// The consumed records, if there are consumers.
    pub consumed: Option<Flow>,
}

/// The reason that the throughput was not higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Limit {
    /// The producers kept the fixed rate.
    Rate,
    /// The generator was short of CPU time.
    Generator,
    /// The producers waited for the brokers or the network.
    Cluster,
    /// The system does not report the generator's CPU time.
    Unknown,
}

/// The results of the measured time.
#[derive(Clone, Debug, Serialize)]
#[serde(tag = "type", rename = "summary")]
pub struct Summary {
    /// The topic.
    pub topic: String,
    /// Its partition count.
    pub partitions: usize,
    /// The measured time, which an interruption shortens.
    pub seconds: f64,
    /// Whether the caller ended the run early.
    pub interrupted: bool,
    /// The acknowledged records.
    pub produced: Flow,
    /// The consumed records, if there are consumers. Their latency is end to end.
    pub consumed: Option<Flow>,
    /// The mean size of the acknowledged batches, if there were any.
    pub records_per_batch: Option<f64>,
    /// The reason that the throughput was not higher.
    pub limit: Limit,
    /// The generator's own use of the CPUs, on Linux.
    pub generator: Option<Usage>,
    /// The records that were due at the fixed rate, but were never sent. The latencies include the
    /// time that they had waited by the end.
    pub unsent: u64,
    /// The records that were sent, but had no acknowledgement by the end.
    pub unacknowledged: u64,
    /// The acknowledged records that the consumers had not reached by the end.
    pub unconsumed: u64,
    /// How often a consumer received another record than the next one of a producer.
    pub out_of_sequence: u64,
}
