//! The metrics of this worker's queries, in Prometheus' text format.

use std::collections::BTreeMap;

use crate::reports::Report;

pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The end of its name, its help text, and its value if that is known.
type Metric = (&'static str, &'static str, fn(&Report) -> Option<f64>);

const METRICS: [Metric; 13] = [
    ("lag", "Input offsets that the query has not read.", |it| {
        Some(it.lag? as f64)
    }),
    (
        "state_bytes",
        "The size of the state, in memory or not.",
        |it| Some(it.state_bytes? as f64),
    ),
    ("state_memory_bytes", "The memory of the state.", |it| {
        Some(it.state_memory_bytes? as f64)
    }),
    (
        "state_disk_bytes",
        "The files of the state's cache.",
        |it| Some(it.state_disk_bytes? as f64),
    ),
    (
        "state_entries",
        "Groups, windows and rows in the state.",
        |it| Some(it.state_entries? as f64),
    ),
    (
        "watermark_seconds",
        "The watermark, since the epoch.",
        |it| Some(it.watermark_ms? as f64 / 1000.0),
    ),
    (
        "restore_seconds",
        "The duration of the last recovery.",
        |it| Some(it.restore_time?.as_secs_f64()),
    ),
    (
        "restore_records",
        "State records that the last recovery read.",
        |it| Some(it.restore_records? as f64),
    ),
    (
        "records_read_total",
        "Input records, also if read again.",
        |it| Some(it.records_read as f64),
    ),
    ("rows_committed_total", "Committed output rows.", |it| {
        Some(it.rows_committed as f64)
    }),
    (
        "bad_records_total",
        "Bad records since the query's creation.",
        |it| Some(it.errors? as f64),
    ),
    ("commits_total", "Committed transactions.", |it| {
        Some(it.commits as f64)
    }),
    (
        "recoveries_total",
        "Recoveries after a transient error.",
        |it| Some(it.recoveries as f64),
    ),
];

pub(super) fn page(reports: &BTreeMap<String, Report>) -> String {
    let mut page = header("state", "1, with the query's state as a label.");
    for report in reports.values() {
        let (query, state) = (label(&report.name), report.state.name());
        page += &format!("ottla_sql_query_state{{query=\"{query}\",state=\"{state}\"}} 1\n");
    }
    for (name, help, value) in METRICS {
        page += &header(name, help);
        for report in reports.values() {
            if let Some(value) = value(report) {
                let query = label(&report.name);
                page += &format!("ottla_sql_query_{name}{{query=\"{query}\"}} {value}\n");
            }
        }
    }
    page
}

fn header(name: &str, help: &str) -> String {
    let kind = if name.ends_with("_total") {
        "counter"
    } else {
        "gauge"
    };
    format!("# HELP ottla_sql_query_{name} {help}\n# TYPE ottla_sql_query_{name} {kind}\n")
}

fn label(text: &str) -> String {
    text.replace('\\', r"\\")
        .replace('"', r#"\""#)
        .replace('\n', r"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_escaped_and_unknown_values_are_omitted() {
        let report = Report {
            name: "a\"\\\n".into(),
            commits: 3,
            ..Report::default()
        };
        let page = page(&BTreeMap::from([("id".to_owned(), report)]));
        assert!(page.contains(r#"ottla_sql_query_commits_total{query="a\"\\\n"} 3"#));
        assert!(!page.contains("ottla_sql_query_lag{"));
    }
}
