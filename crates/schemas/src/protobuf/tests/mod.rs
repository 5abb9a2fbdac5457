//! Tests of Protobuf schemas, through the crate's public API.

mod codec;
mod evolution;
mod parsing;
mod printing;
mod stored;

use crate::{Dependency, Error, Format, Schema};

fn parse_with(text: &str, dependencies: &[(&str, &str)]) -> Result<Schema, Error> {
    let dependencies = dependencies.iter().map(|(name, text)| Dependency {
        name: (*name).into(),
        text: (*text).into(),
    });
    Schema::parse(Format::Protobuf, text, &Vec::from_iter(dependencies))
}

#[track_caller]
fn parse(text: &str) -> Schema {
    parse_with(text, &[]).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

#[track_caller]
fn proto3(body: &str) -> Schema {
    parse(&format!("syntax = 'proto3'; {body}"))
}

fn serialized(schema: &Schema) -> String {
    schema.formatted("serialized").unwrap()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, Error>, expected: &str) {
    let error = result.expect_err(expected).to_string();
    assert!(error.contains(expected), "{expected:?} is not in {error:?}");
}
