//! The text format of recorded exchanges and of the deliberate differences.
//!
//! | Line | Meaning |
//! |---|---|
//! | `== WORDS` | A section heading. |
//! | not indented | A request, as written in the script. |
//! | indented by four | Its response. |
//!
//! Each entry in `differences` starts with `script NAME` and `why REASON`, followed by the exchange
//! with Ottla's response. The comparison reports unlisted differences, and listed ones that no
//! longer occur.

use std::fmt::Write;

/// A request and its response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exchange {
    /// The section heading.
    pub heading: String,
    /// The request, as written in the script.
    pub request_text: String,
    /// The masked response, on several lines.
    pub response: String,
}

/// A deliberate difference from Kafka.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// The name of the script.
    pub script: String,
    /// The reason.
    pub why: String,
    /// The exchange with Ottla's response.
    pub ours: Exchange,
}

/// Formats a transcript.
pub fn format_transcript(exchanges: &[Exchange]) -> String {
    let (mut text, mut heading) = (String::new(), "");
    for exchange in exchanges {
        if exchange.heading != heading {
            heading = &exchange.heading;
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "{}== {heading}\n",
                if text.is_empty() { "" } else { "\n" }
            );
        }
        text.push_str(&shown(exchange));
    }
    text
}

fn shown(exchange: &Exchange) -> String {
    let lines = exchange.response.lines();
    let response: String = lines.map(|line| format!("    {line}\n")).collect();
    format!("{}\n{response}", exchange.request_text)
}

/// Reads a transcript.
pub fn read(text: &str) -> Vec<Exchange> {
    let mut found: Vec<Exchange> = Vec::new();
    let mut heading = String::new();
    for line in text.lines().filter(|line| !line.is_empty()) {
        if let Some(words) = line.strip_prefix("== ") {
            heading = words.to_owned();
        } else if let Some(more) = line.strip_prefix("    ") {
            if let Some(last) = found.last_mut() {
                last.response.push_str(more);
                last.response.push('\n');
            }
        } else {
            found.push(Exchange {
                heading: heading.clone(),
                request_text: line.to_owned(),
                response: String::new(),
            });
        }
    }
    found
}

/// Reads the differences of all scripts.
pub fn read_differences(text: &str) -> Result<Vec<Difference>, String> {
    let text: String = text
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| format!("\n{line}"))
        .collect();
    let entries = text.split("\nscript ").filter(|e| !e.trim().is_empty());
    let entry = |entry: &str| {
        let (script, rest) = entry.split_once('\n')?;
        let (why, rest) = rest.strip_prefix("why ")?.split_once('\n')?;
        let [ours] = read(rest).try_into().ok()?;
        Some(Difference {
            script: script.to_owned(),
            why: why.to_owned(),
            ours,
        })
    };
    entries
        .map(|text| entry(text).ok_or(format!("differences: invalid entry: {text}")))
        .collect()
}

/// Reports where the actual exchanges differ from the recorded ones. Returns "" if they match.
pub fn compare(
    script: &str,
    recorded: &[Exchange],
    actual: &[Exchange],
    deliberate: &[Difference],
) -> String {
    let pending = |exchanges: &[Exchange]| {
        let questions = exchanges
            .iter()
            .map(|e| (e.heading.clone(), e.request_text.clone()));
        questions.collect::<Vec<_>>()
    };
    if pending(recorded) != pending(actual) {
        return format!(
            "{script}: the requests differ from the recorded ones; record them again\n"
        );
    }
    let mut report = String::new();
    let mut unused: Vec<&Difference> = deliberate.iter().filter(|d| d.script == script).collect();
    for (theirs, ours) in recorded.iter().zip(actual) {
        if theirs.response == ours.response {
            continue;
        }
        match deliberate
            .iter()
            .any(|d| d.script == script && d.ours == *ours)
        {
            true => unused.retain(|difference| difference.ours != *ours),
            false => {
                // Writing to a string cannot fail.
                let _ = write!(
                    report,
                    "script {script}\nwhy ?\n== {}\n{}recorded:\n{}\n",
                    ours.heading,
                    shown(ours),
                    theirs
                        .response
                        .lines()
                        .map(|l| format!("    {l}\n"))
                        .collect::<String>(),
                );
            }
        }
    }
    for difference in unused {
        let _ = writeln!(
            report,
            "script {script}: listed difference no longer occurs:\n{}",
            shown(&difference.ours)
        );
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exchange(request_text: &str, response: &str) -> Exchange {
        Exchange {
            heading: "about".into(),
            request_text: request_text.into(),
            response: response.into(),
        }
    }

    #[test]
    fn transcript_round_trips() {
        let exchanges = [exchange("A: x", "1\n  2\n"), exchange("A: y", "3\n")];
        assert_eq!(read(&format_transcript(&exchanges)), exchanges);
    }

    #[test]
    fn unlisted_and_stale_differences_are_reported() {
        let theirs = [exchange("A: x", "1\n"), exchange("A: y", "2\n")];
        let ours = [exchange("A: x", "1\n"), exchange("A: y", "3\n")];
        assert_eq!(compare("s", &theirs, &theirs, &[]), "");
        let report = compare("s", &theirs, &ours, &[]);
        assert!(
            report.contains("A: y\n    3\nrecorded:\n    2\n"),
            "{report}"
        );
        let listed = "# a comment\nscript s\nwhy it is better\n== about\nA: y\n    3\n";
        let both = format!("{listed}\n{}", listed.replace("script s", "script t"));
        let deliberate = read_differences(&both).unwrap();
        assert_eq!(deliberate.len(), 2);
        assert_eq!(compare("s", &theirs, &ours, &deliberate), "");
        let report = compare("s", &theirs, &theirs, &deliberate);
        assert!(report.contains("no longer occurs"), "{report}");
        let third = [exchange("A: x", "1\n"), exchange("A: y", "4\n")];
        let report = compare("s", &theirs, &third, &deliberate);
        assert!(
            report.contains("    4\n") && report.contains("no longer occurs"),
            "{report}"
        );
    }

    #[test]
    fn incomplete_difference_is_rejected() {
        for wrong in [
            "script s\n== about\nA: y\n    3\n",
            "script s\nwhy x\n",
            "nonsense\n",
        ] {
            assert!(read_differences(wrong).is_err(), "{wrong}");
        }
        assert_eq!(read_differences("# nothing\n"), Ok(Vec::new()));
    }

    #[test]
    fn changed_requests_require_a_new_recording() {
        let (one, two) = ([exchange("A: x", "")], [exchange("A: y", "")]);
        assert!(compare("s", &one, &two, &[]).contains("record them again"));
    }
}
