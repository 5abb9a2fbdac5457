//! Renders one record: a line in the list, which opens to show all of it.

use maud::{Markup, html};
use ottla_operations::indent::indent_json;
use ottla_operations::records::{Form, Record};
use ottla_operations::units;
use ottla_schema_client::SchemaId;

use crate::fields::link;
use crate::limits::{DECODED_HEADERS, SHOWN_BYTES};
use crate::view::format::{UNKNOWN, count, printable, printable_lines, size};

/// More than a line of the list can display.
const LINE_BYTES: usize = 240;
const SHOWN_HEADERS: usize = 50;

pub fn row(record: &Record<'_>, can_produce: bool) -> Markup {
    let (key, value) = (record.key.as_deref(), record.value.as_deref());
    let place = format!("{}:{}", record.partition, record.offset);
    let link = |path| link(path, &[("name", record.topic), ("record", &place)]);
    let (second, ms) = (record.timestamp / 1000, record.timestamp % 1000);
    let time = units::time(second * 1000).replace('T', " ");
    let time = format!("{}.{ms:03}", time.trim_end_matches('Z'));
    html! {
        details.record {
            summary {
                span.muted { @if record.timestamp < 0 { (UNKNOWN) } @else { (time) } }
                span { span.unseen { "partition " } (record.partition) }
                span { span.unseen { "offset " } (record.offset) }
                span.mono { (line(key)) }
                span.mono { (line(value)) }
            }
            .stack {
                dl {
                    (part("Key", key, &record.key_form))
                    (part("Value", value, &record.value_form))
                    @if !record.headers.is_empty() {
                        dt { "Headers" }
                        dd { pre {
                            @for header in record.headers.iter().take(SHOWN_HEADERS) {
                                strong { (line(Some(header.key))) } ": " (line(header.value)) "\n"
                            }
                            @if record.headers.len() > SHOWN_HEADERS {
                                "… " (count(record.headers.len(), "header"))
                                @if record.headers.len() < DECODED_HEADERS { " in all" } @else { " or more" }
                            }
                        } }
                    }
                }
                .row {
                    @if can_produce { a.button.small href=(link("/topic/produce")) { "Edit and resend" } }
                    a.button.small href=(link("/topic/download")) { "Download as JSON" }
                    span.muted { "Partition " (record.partition) ", offset " (record.offset) }
                }
            }
        }
    }
}

/// The start of some bytes. It does not end inside a UTF-8 character.
fn start(bytes: &[u8], limit: usize) -> &[u8] {
    let is_boundary = |at: &usize| bytes.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let end = (limit - 3..=limit).rev().find(is_boundary).unwrap_or(limit);
    &bytes[..end.min(bytes.len())]
}

fn line(bytes: Option<&[u8]>) -> Markup {
    html! {
        @match bytes {
            None => { em.muted { "null" } }
            Some([]) => { em.muted { "empty" } }
            Some(bytes) => { (printable(start(bytes, LINE_BYTES))) @if bytes.len() > LINE_BYTES { "…" } }
        }
    }
}

fn part(name: &str, bytes: Option<&[u8]>, form: &Form<'_>) -> Markup {
    let Some(bytes @ [_, ..]) = bytes else {
        return html! { dt { (name) } dd { (line(bytes)) } };
    };
    let shown = start(bytes, SHOWN_BYTES);
    let (kind, text) = match str::from_utf8(shown).map(|text| (indent_json(text), text)) {
        Ok((Some(json), _)) => ("JSON", printable_lines(&json)),
        Ok((None, text)) => ("text", printable_lines(text)),
        Err(_) => ("binary", hex(shown)),
    };
    html! {
        dt {
            (name) " · "
            @match form {
                Form::Decoded(it) => {
                    (it.format.name()) " "
                    @match it.id {
                        SchemaId::Id(id) => { a href=(link("/schema/id", &[("id", &id.to_string())])) { "schema " (id) } }
                        guid => { "schema " (guid.to_string()) }
                    }
                    @if let Some(message) = &it.message { ", message " (printable(message)) }
                    ", " (size(bytes.len() as i64)) " as JSON"
                }
                _ => { (kind) ", " (size(bytes.len() as i64)) }
            }
            @if shown.len() < bytes.len() { ", of which the first " (size(shown.len() as i64)) " are shown" }
        }
        dd {
            @if let Form::Failed(reason) = form { p.muted { "Not decoded: " (printable(reason)) } }
            pre { "\n" (text) }
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    let pairs: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    pairs.join(" ")
}
