//! One file before it is linked: a `.proto` text or a Base64 `FileDescriptorProto`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost::Message;
use prost_reflect::prost_types::{FileDescriptorProto, SourceCodeInfo};

use super::descriptor::check_options;
use super::hyphens;
use super::scan::{EDITIONS, error_at, scan};
use crate::error::Error;

pub struct Source {
    /// For Base64 input, this has lost the custom options.
    pub file: FileDescriptorProto,
    /// The decoded Base64 input.
    pub encoded: Option<Vec<u8>>,
    /// Withheld from the linker, which would search all positions for each error and option.
    positions: SourceCodeInfo,
}

impl Source {
    pub fn parse(text: &str) -> Result<Source, Error> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let lines: String = text.lines().map(str::trim).collect();
        match STANDARD_NO_PAD.decode(lines.trim_end_matches('=')) {
            Ok(bytes) if !bytes.is_empty() => Source::from_descriptor(bytes),
            _ => Source::from_text(text),
        }
    }

    fn from_text(text: &str) -> Result<Source, Error> {
        let text = scan(text)?;
        let escaped = hyphens::escape(&text);
        let (is_escaped, text) = (escaped.is_some(), escaped.unwrap_or(text));
        let parsed = protox_parse::parse("", &text).map_err(|error| {
            let offset = error.span().map_or(text.trim_end().len(), |it| it.start);
            let mut message = hyphens::original(&error.to_string());
            // The parser reports an invalid import path with the message for another error.
            if message == "invalid group name" && text[offset..].starts_with(['"', '\'']) {
                message = "invalid import path: use a relative path without . or .. in it".into();
            }
            error_at(&text, offset, message)
        });
        let mut file = parsed?;
        if is_escaped {
            hyphens::restore(&mut file);
        }
        Ok(Source::from(file))
    }

    fn from_descriptor(bytes: Vec<u8>) -> Result<Source, Error> {
        let mut file = FileDescriptorProto::decode(&bytes[..]).map_err(|error| {
            let error = error.to_string();
            // The message lists every enclosing field before the cause.
            let parts = error.split(": ").skip(1);
            let cause = Vec::from_iter(parts.skip_while(|it| !it.contains(' '))).join(": ");
            Error::new(format!(
                "the schema is neither a .proto file nor a Base64 FileDescriptorProto ({cause})"
            ))
        })?;
        match file.syntax() {
            "" | "proto2" => file.syntax = None,
            "proto3" => {}
            "editions" => return Err(Error::new(EDITIONS)),
            _ => return Err(Error::new("unknown syntax: use proto2 or proto3")),
        }
        check_options(&bytes)?;
        file.source_code_info = None;
        Ok(Source {
            file,
            encoded: Some(bytes),
            positions: SourceCodeInfo::default(),
        })
    }

    /// An error about the element at `path`, with its position if the input was text.
    pub fn error(&self, path: &[i32], message: impl std::fmt::Display) -> Error {
        let enclosing = self.positions.location.iter();
        let enclosing = enclosing.filter(|it| !it.path.is_empty() && path.starts_with(&it.path));
        let closest = enclosing.max_by_key(|it| it.path.len());
        Error::new(match closest.map(|it| &it.span[..]) {
            Some([line, column, ..]) => {
                format!("line {}, column {}: {message}", line + 1, column + 1)
            }
            _ => message.to_string(),
        })
    }
}

impl From<FileDescriptorProto> for Source {
    fn from(mut file: FileDescriptorProto) -> Source {
        Source {
            positions: file.source_code_info.take().unwrap_or_default(),
            file,
            encoded: None,
        }
    }
}
