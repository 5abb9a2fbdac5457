//! Tests through the crate's public API. Their JSON has single quotes, for legibility.

mod compatibility;
mod parsing;
mod soundness;
mod validation;

use crate::{Dependency, Error, Format, Schema, Value};

const DRAFT_4: &str = "'$schema':'http://json-schema.org/draft-04/schema#'";
const DRAFT_2020: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";

fn json(text: &str) -> String {
    let text = text.replace("@4", DRAFT_4).replace("@2020", DRAFT_2020);
    text.replace('\'', "\"")
}

fn parse_with(text: &str, dependencies: &[(&str, &str)]) -> Result<Schema, Error> {
    let dependencies = dependencies.iter().map(|(name, text)| Dependency {
        name: (*name).into(),
        text: json(text),
    });
    Schema::parse(Format::Json, &json(text), &Vec::from_iter(dependencies))
}

fn parse(text: &str) -> Schema {
    parse_with(text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// The validation error, or an empty string.
fn check(schema: &Schema, value: &str) -> String {
    let value = Value::from_json(json(value).as_bytes()).unwrap();
    let result = schema.encode(&value, None, &mut Vec::new());
    result.err().map(|it| it.to_string()).unwrap_or_default()
}

/// The rows of a table whose cells are separated by ` | `. A `-` is an empty cell.
fn rows<const N: usize>(table: &str) -> impl Iterator<Item = [&str; N]> {
    table.trim().lines().map(|line| {
        let cells = line.trim().split(" | ");
        let cells: Vec<_> = cells.map(|it| if it == "-" { "" } else { it }).collect();
        cells.try_into().expect(line)
    })
}

/// A schema of `count` definitions. In `link`, `NEXT` refers to the next one.
fn chain(count: usize, link: &str, last: &str) -> String {
    let links = (0..count).map(|index| {
        let next = format!("{{'$ref':'#/$defs/{}'}}", index + 1);
        format!("'{index}':{},", link.replace("NEXT", &next))
    });
    let links: String = links.collect();
    format!("{{'$ref':'#/$defs/0','$defs':{{{links}'{count}':{last}}}}}")
}
