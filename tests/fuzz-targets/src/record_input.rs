//! Fuzzes what people type into `produce` and `consume`: JSON records, filters, formats, positions,
//! typed values and CSV files.

use std::io::Cursor;

use ottla_operations::records::csv::{Options, Table};
use ottla_operations::records::{
    DataType, Filter, Position, Record, Template, parse_json, write_json,
};

/// The first line is the text to parse, and the rest is the value of a record.
pub(crate) fn text(bytes: &[u8]) {
    table(bytes);
    let mut parts = bytes.splitn(2, |it| *it == b'\n');
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let record = Record {
        value: parts.next().map(Into::into),
        ..Record::default()
    };
    let mut json = Vec::new();
    write_json(&record, &mut json);
    let parsed = parse_json(str::from_utf8(&json).unwrap()).unwrap();
    assert_eq!(parsed.value.as_deref(), record.value.as_deref());

    if let Ok(draft) = parse_json(&text) {
        assert!(draft.timestamp.unwrap_or(0) >= 0 && draft.partition.unwrap_or(0) >= 0);
    }
    for name in DataType::NAMES {
        let data_type: DataType = name.parse().unwrap();
        if let Ok(bytes) = data_type.encode(text.as_bytes()) {
            let decoded = data_type.decode(&bytes).unwrap();
            assert_eq!(data_type.encode(&decoded), Ok(bytes));
        }
    }
    if let Ok(filter) = text.parse::<Filter>() {
        filter.matches(&record);
    }
    if let Ok(template) = text.parse::<Template>() {
        template.write(&Record::default(), true, &mut Vec::new());
    }
    if let Ok(Position::Offset(it) | Position::Time(it)) = Position::parse(&text, 1 << 40) {
        assert!(it >= 0);
    }
}

/// A file that passes the first reading gives valid JSON in the second.
fn table(bytes: &[u8]) {
    let source = Box::new(Cursor::new(bytes.to_vec()));
    let Ok(mut table) = Table::read(source, &Options::default(), &[]) else {
        return;
    };
    for record in table.records().unwrap() {
        let json = record.unwrap().1.value.unwrap();
        ottla_schemas::Value::from_json(&json).unwrap();
    }
}
