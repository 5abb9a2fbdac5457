//! Generates Rust from the message specs.
//!
//! The input is `core/protocol/specs`: one file per API with its request and response, and one for
//! each other message. The output is `core/protocol/src/messages/*.rs` and a table for that crate's
//! tests. It is committed, and a test here fails if it is stale.
//!
//! # Spec syntax
//!
//! A message starts with `<kind> <Name>` and the lines `key`, `listeners`, `versions`, `unstable`
//! and `flexible`. `unstable` is one more version that is never advertised; a message that has no
//! other version has `versions none`.
//!
//! A blank line and the fields follow, in wire order. A struct's fields are indented below the
//! field that introduces it. Structs that several fields share follow as `struct <Name>
//! <versions>`. A field is:
//!
//! `<Name> <type> <versions> [null <versions>] [tag <n>] [ignorable] [flexible none] [view] [=
//! <default>]`
//!
//! Everything except `view` is a fact of Kafka's protocol. A `view` array is decoded in place
//! (`wire::Elements`) instead of into a vector, so it allocates nothing. It is meant for the long
//! inner arrays of the most frequent requests, whose elements hold only numbers and bytes.
#![forbid(unsafe_code)]

mod name;
mod rust;
mod sample;
mod spec;
mod table;
mod tree;

pub use sample::{Coverage, Sampler, Seen};
pub use spec::{BadSpec, Field, Kind, Message, Struct, Type, Versions};
pub use tree::{Generated, generate, read_specs, workspace};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_files_are_up_to_date() {
        let root = workspace();
        let files = generate(&read_specs(&root).unwrap()).unwrap();
        let stale = Generated::stale(&files, &root).unwrap();
        assert!(
            stale.is_empty(),
            "run `cargo run -p ottla-generator`: {stale:?}"
        );
    }
}
