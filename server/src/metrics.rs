//! Encodes what a machine reports through [`Inspect`], and the process metrics from `/proc`, in the
//! Prometheus text format.
//!
//! Each series appears once, with the last value reported for its name and labels.

use std::collections::BTreeMap;
use std::fmt::Error;
use std::fs;

use ottla_machine::Inspect;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet, text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use crate::metrics_help::help;

type Labels = Vec<(&'static str, String)>;

/// All series of one scrape. They are sorted later, because the node is paused while it reports.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    series: Vec<(&'static str, Labels, Value)>,
}

#[derive(Clone, Debug)]
enum Value {
    Counter(u64),
    Gauge(i64),
    Histogram { sum: f64, buckets: Vec<(f64, u64)> },
}

impl Inspect for Snapshot {
    fn counter(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: u64) {
        self.series
            .push((name, owned(labels), Value::Counter(value)));
    }

    fn gauge(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: i64) {
        self.series.push((name, owned(labels), Value::Gauge(value)));
    }

    fn histogram(
        &mut self,
        name: &'static str,
        labels: &[(&'static str, &str)],
        sum: f64,
        buckets: &[(f64, u64)],
    ) {
        let buckets = buckets.to_vec();
        self.series
            .push((name, owned(labels), Value::Histogram { sum, buckets }));
    }
}

impl Snapshot {
    /// Adds the process metrics, on systems that have `/proc`.
    pub fn add_process(&mut self) {
        let kib = |status: &str| {
            let line = status
                .lines()
                .find_map(|line| line.strip_prefix("VmRSS:"))?;
            line.split_whitespace().next()?.parse::<i64>().ok()
        };
        if let Some(kib) = fs::read_to_string("/proc/self/status")
            .ok()
            .as_deref()
            .and_then(kib)
        {
            self.gauge("process_resident_memory_bytes", &[], kib * 1024);
        }
        for (name, dir) in [
            ("process_open_fds", "/proc/self/fd"),
            ("process_threads", "/proc/self/task"),
        ] {
            if let Ok(entries) = fs::read_dir(dir) {
                self.gauge(
                    name,
                    &[],
                    i64::try_from(entries.count()).unwrap_or(i64::MAX),
                );
            }
        }
    }

    /// Keeps the series all of whose labels pass. `is_visible` gets a label's name and value.
    pub fn retain(&mut self, is_visible: impl Fn(&str, &str) -> bool) {
        let passes = |labels: &Labels| labels.iter().all(|(name, value)| is_visible(name, value));
        self.series.retain(|(_, labels, _)| passes(labels));
    }

    /// The body of `/metrics`.
    pub fn into_text(self) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut page = String::new();
        let written = text::encode(&mut page, &registry);
        assert!(written.is_ok(), "writing to a String cannot fail");
        page
    }
}

impl Collector for Snapshot {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), Error> {
        let mut families: BTreeMap<&str, BTreeMap<&Labels, &Value>> = BTreeMap::new();
        for (name, labels, value) in &self.series {
            families.entry(name).or_default().insert(labels, value);
        }
        for (name, series) in families {
            let Some(first) = series.values().next() else {
                continue;
            };
            let help = help(name).unwrap_or(name);
            // The encoder appends the suffix of a counter itself.
            let name = name.strip_suffix("_total").unwrap_or(name);
            let mut family = encoder.encode_descriptor(name, help, None, first.metric_type())?;
            // A single series without labels is written without braces.
            if series.len() == 1 && series.contains_key(&Labels::new()) {
                first.encode(family)?;
                continue;
            }
            for (labels, value) in series {
                value.encode(family.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

impl EncodeMetric for Value {
    fn encode(&self, mut encoder: MetricEncoder) -> Result<(), Error> {
        match self {
            Value::Counter(value) => ConstCounter::new(*value).encode(encoder),
            Value::Gauge(value) => ConstGauge::new(*value).encode(encoder),
            Value::Histogram { sum, buckets } => {
                let count = buckets.iter().map(|(_, count)| count).sum();
                encoder.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)
            }
        }
    }

    fn metric_type(&self) -> MetricType {
        match self {
            Value::Counter(_) => MetricType::Counter,
            Value::Gauge(_) => MetricType::Gauge,
            Value::Histogram { .. } => MetricType::Histogram,
        }
    }
}

fn owned(labels: &[(&'static str, &str)]) -> Labels {
    labels
        .iter()
        .map(|&(name, value)| (name, value.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_prometheus_text() {
        let mut snapshot = Snapshot::default();
        snapshot.counter("ottla_requests_total", &[("api", "Fetch")], 1);
        snapshot.counter("ottla_requests_total", &[("api", "Fetch")], 2);
        snapshot.counter("ottla_requests_total", &[("api", "a\"b\\\n")], 3);
        snapshot.gauge("ottla_connections", &[], -4);
        let buckets = [(0.5, 2), (f64::INFINITY, 1)];
        snapshot.histogram("ottla_seconds", &[("api", "Fetch")], 7.5, &buckets);
        let page = snapshot.into_text();
        for line in [
            "# TYPE ottla_requests counter",
            "ottla_requests_total{api=\"Fetch\"} 2",
            "ottla_requests_total{api=\"a\\\"b\\\\\\n\"} 3",
            "# HELP ottla_connections Open incoming connections",
            "# TYPE ottla_connections gauge",
            "ottla_connections -4",
            "# TYPE ottla_seconds histogram",
            "ottla_seconds_bucket{le=\"0.5\",api=\"Fetch\"} 2",
            "ottla_seconds_bucket{le=\"+Inf\",api=\"Fetch\"} 3",
            "ottla_seconds_sum{api=\"Fetch\"} 7.5",
            "ottla_seconds_count{api=\"Fetch\"} 3",
            "# EOF",
        ] {
            assert_eq!(
                page.lines().filter(|found| *found == line).count(),
                1,
                "{line}\n{page}"
            );
        }
    }

    #[test]
    fn process_metrics_are_reported() {
        let mut snapshot = Snapshot::default();
        snapshot.add_process();
        let page = snapshot.into_text();
        assert!(
            page.contains("process_resident_memory_bytes ") && page.contains("process_open_fds "),
            "{page}"
        );
    }
}
