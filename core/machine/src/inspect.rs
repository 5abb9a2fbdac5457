//! Read-only access to a machine's state, for metrics, oracles, the console and traces.

/// A visitor that receives a machine's metrics. Names follow the Prometheus conventions, and labels
/// are name-value pairs.
pub trait Inspect {
    /// Reports a value that never decreases.
    fn counter(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: u64);

    /// Reports a value that can increase and decrease.
    fn gauge(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: i64);

    /// Reports a histogram of durations and their sum, in seconds. Each bucket is an inclusive
    /// upper bound and a count. The counts are not cumulative, and the last bucket is unbounded.
    fn histogram(
        &mut self,
        _name: &'static str,
        _labels: &[(&'static str, &str)],
        _sum: f64,
        _buckets: &[(f64, u64)],
    ) {
    }
}
