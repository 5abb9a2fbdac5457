//! Generates a request's error response, and the test of whether it names a given topic.
//!
//! The error code goes in the outermost place that the response has for it: the top level, or else
//! each requested group, topic or partition. Their names are copied from the request.

use std::fmt::Write;

use super::{condition, mentions, message_borrows, not};
use crate::name;
use crate::spec::{Field, Message, Type, Versions};

/// APIs whose clients expect errors per topic, although the response has a top-level error code.
const PER_TOPIC_ERRORS: [&str; 2] = ["Fetch", "Metadata"];

/// Groups of field names that mean the same in a request and in its response.
const SYNONYMS: [&[&str]; 2] = [
    &["Name", "Topic", "TopicName"],
    &["Index", "Partition", "PartitionIndex"],
];

/// The fields of a message or nested struct, and the versions that have them.
#[derive(Clone, Copy)]
struct Level<'m> {
    message: &'m Message,
    fields: &'m [Field],
    within: Versions,
}

/// The part of the request that a response element is built from.
#[derive(Clone, Copy)]
enum RequestPart<'m> {
    /// The request, or a struct inside it.
    Fields(Level<'m>),
    /// A primitive element, such as a group id.
    Plain(&'m Type),
}

/// Generates the request's methods.
pub(super) fn methods(request: &Message, response: &Message) -> String {
    let (request_borrows, response_borrows) = (message_borrows(request), message_borrows(response));
    let (of, lifetime) = if request_borrows {
        ("<'a>", "<'a>")
    } else {
        ("", "")
    };
    let response_lifetime = match (request_borrows, response_borrows) {
        (_, false) => "",
        (true, true) => "<'a>",
        (false, true) => "<'static>",
    };
    let requested = Level::top(request);
    let body = Level::top(response).refused(RequestPart::Fields(requested), "self", true);
    let used = |word| {
        let unused = if mentions(&body, word) { "" } else { "_" };
        format!("{unused}{word}")
    };
    let mut out = format!(
        "impl{lifetime} {}{of} {{
        /// The response that rejects the entire request with this error code.
        pub fn refused(&self, {}: i16, {}: i16) -> response_types::{}{response_lifetime} {{
        response_types::{} {{ {body} }}\n}}\n",
        request.name,
        used("version"),
        used("error"),
        response.name,
        response.name
    );
    let names = requested.names("self", "");
    if !names.is_empty() {
        let _ = writeln!(
            out,
            "\n/// Whether `is` accepts any topic in the request. An absent name is empty, and an absent id is zero.
            pub fn is_about(&self, is: &dyn Fn(&str, Uuid) -> bool) -> bool {{\n{}\n}}",
            names.join("\n|| ")
        );
    }
    out.push_str("}\n\n");
    out
}

/// Whether a request names topics.
pub fn names_topics(request: &Message) -> bool {
    !Level::top(request).names("self", "").is_empty()
}

impl<'m> Level<'m> {
    fn top(message: &'m Message) -> Level<'m> {
        Level {
            message,
            fields: &message.fields,
            within: message.coded(),
        }
    }

    /// The fields of an array's elements.
    fn inside(self, field: &Field) -> Option<Level<'m>> {
        let name = field.kind.structure()?;
        let structure = self.message.structure(name)?;
        Some(Level {
            message: self.message,
            fields: &structure.fields,
            within: self.message.reach(name),
        })
    }

    fn here(self) -> impl Iterator<Item = &'m Field> {
        let lives = move |field: &&Field| !field.versions.and(self.within).is_empty();
        self.fields.iter().filter(lives)
    }

    /// Whether the field is an offset that must be -1 with an error, because clients would trust 0.
    fn is_position(self, field: &Field) -> bool {
        let named = ["Offset", "Watermark"]
            .iter()
            .any(|end| field.name.ends_with(end));
        let always = field.versions.and(self.within) == self.within;
        field.kind == Type::Int64 && field.default.is_none() && named && always
    }

    fn nullable(self, field: &Field) -> bool {
        !field
            .nullable
            .and(field.versions)
            .and(self.within)
            .is_empty()
    }

    /// The versions that have an error code at this level.
    fn error_versions(self) -> Versions {
        let code = self.here().find(|field| is_code(field));
        code.map_or(Versions::NONE, |field| field.versions.and(self.within))
    }

    /// Whether this level or a nested one has an error code.
    fn has_error_code(self) -> bool {
        let inside = self.here().filter_map(|field| self.inside(field));
        !self.error_versions().is_empty() || inside.into_iter().any(Level::has_error_code)
    }

    /// Generates the error response for this level.
    fn refused(self, requested: RequestPart<'m>, it: &str, top: bool) -> String {
        let error_versions = if top && PER_TOPIC_ERRORS.contains(&self.message.file()) {
            Versions::NONE
        } else {
            self.error_versions()
        };
        let mut set = Vec::new();
        for field in self.here() {
            let value = if is_code(field) && !error_versions.is_empty() {
                Some(when(condition(error_versions, self.within), "error", "0"))
            } else if field.kind == Type::Records {
                // Clients expect empty records, not null.
                Some("Some(Records::Bytes(&[]))".to_owned())
            } else if self.is_position(field) && !top {
                Some("-1".to_owned())
            } else if let Type::Array(_) = field.kind {
                self.elements(field, error_versions, requested, it)
            } else if top {
                None
            } else {
                self.copied(field, requested, it)
            };
            let name = name::field(&field.name);
            set.extend(value.map(|value| {
                if value == name {
                    value
                } else {
                    format!("{name}: {value}")
                }
            }));
        }
        if set.len() < self.here().count() {
            set.push("..Default::default()".to_owned());
        }
        set.join(",\n")
    }

    /// Generates an array with one element per requested element, for the versions that have no
    /// error code further out.
    fn elements(
        self,
        field: &Field,
        error_versions: Versions,
        requested: RequestPart<'m>,
        it: &str,
    ) -> Option<String> {
        let inside = self
            .inside(field)
            .filter(|inside| inside.has_error_code())?;
        let RequestPart::Fields(requested) = requested else {
            return None;
        };
        let here = field.versions.and(self.within);
        if error_versions.and(here) == here {
            return None;
        }
        let mut sources = Vec::new();
        let mut left = here;
        while !left.is_empty() {
            let arrays = requested.here().filter(|array| {
                matches!(array.kind, Type::Array(_)) && array.versions.contains(left.first)
            });
            let arrays: Vec<&Field> = arrays.collect();
            let named = arrays.iter().find(|array| array.name == field.name);
            let source = *named.or(arrays.first())?;
            sources.push(source);
            left.first = source.versions.last.min(here.last).saturating_add(1);
        }
        let mut chained = String::new();
        for source in &sources {
            let Type::Array(element) = &source.kind else {
                continue;
            };
            let from = match requested.inside(source) {
                Some(level) => RequestPart::Fields(level),
                None => RequestPart::Plain(element),
            };
            let name = field.kind.structure()?;
            let flat = if requested.nullable(source) {
                ".iter().flatten()"
            } else {
                ".iter()"
            };
            let element = inside.refused(from, "it", false);
            let it_is = if mentions(&element, "it") { "it" } else { "_" };
            let made = format!(
                "{it}.{}{flat}.map(|{it_is}| response_types::{name} {{ {element} }})",
                name::field(&source.name),
            );
            if chained.is_empty() {
                chained = made
            } else {
                let _ = write!(chained, ".chain({made})");
            }
        }
        let all = format!("{chained}.collect()");
        let all = match condition(error_versions, here) {
            _ if error_versions.and(here).is_empty() => all,
            Some(error_versions) => when(Some(not(&error_versions)), &all, "Vec::new()"),
            None => all,
        };
        Some(if self.nullable(field) {
            format!("Some({all})")
        } else {
            all
        })
    }

    /// Generates an expression that copies an identifying field from the request.
    fn copied(self, field: &Field, requested: RequestPart<'m>, it: &str) -> Option<String> {
        let (value, nullable) = match requested {
            RequestPart::Plain(kind) => {
                let first = self
                    .here()
                    .find(|field| field.kind == *kind && is_named(field))?;
                let value = if is_copy(kind) {
                    format!("{it}.to_owned()")
                } else {
                    format!("{it}.clone()")
                };
                (field.name == first.name).then_some((value, false))?
            }
            RequestPart::Fields(requested) => {
                let alike =
                    |other: &&Field| other.kind == field.kind && is_same(&field.name, &other.name);
                let from = requested.here().find(alike).filter(|_| is_named(field))?;
                let value = format!("{it}.{}", name::field(&from.name));
                let value = if is_copy(&from.kind) {
                    value
                } else {
                    format!("{value}.clone()")
                };
                (value, requested.nullable(from))
            }
        };
        Some(match (nullable, self.nullable(field)) {
            (false, true) => format!("Some({value})"),
            (true, false) => format!("{value}.unwrap_or_default()"),
            _ => value,
        })
    }

    /// Generates an expression for each place that names a topic.
    fn names(self, it: &str, array: &str) -> Vec<String> {
        let find = |names: &[&str]| self.here().find(|field| names.contains(&&*field.name));
        let topics = array.contains("Topic");
        let name = find(if topics {
            SYNONYMS[0]
        } else {
            &SYNONYMS[0][1..]
        })
        .filter(|field| field.kind == Type::String);
        let id = find(&["TopicId"]).filter(|field| field.kind == Type::Uuid);
        let mut found = Vec::new();
        if name.is_some() || id.is_some() {
            let name = name.map_or("\"\"".to_owned(), |field| {
                let value = format!("{it}.{}", name::field(&field.name));
                if self.nullable(field) {
                    format!("{value}.as_deref().unwrap_or_default()")
                } else {
                    format!("&{value}")
                }
            });
            let id = id.map_or("Uuid::ZERO".to_owned(), |field| {
                format!("{it}.{}", name::field(&field.name))
            });
            found.push(format!("is({name}, {id})"));
        }
        // The forgotten topics of a fetch session are not being requested.
        for field in self.here().filter(|it| !it.name.starts_with("Forgotten")) {
            let inner = match (&field.kind, self.inside(field)) {
                (Type::Array(_), Some(inside)) => inside.names("it", &field.name).join(" || "),
                (Type::Array(element), None)
                    if **element == Type::String && field.name.contains("Topic") =>
                {
                    "is(it, Uuid::ZERO)".to_owned()
                }
                _ => continue,
            };
            if !inner.is_empty() {
                let flat = if self.nullable(field) {
                    ".iter().flatten()"
                } else {
                    ".iter()"
                };
                found.push(format!(
                    "{it}.{}{flat}.any(|it| {inner})",
                    name::field(&field.name)
                ));
            }
        }
        found
    }
}

fn when(condition: Option<String>, then: &str, otherwise: &str) -> String {
    match condition {
        None => then.to_owned(),
        Some(condition) => format!("if {condition} {{ {then} }} else {{ {otherwise} }}"),
    }
}

fn is_code(field: &Field) -> bool {
    field.kind == Type::Int16 && matches!(&*field.name, "ErrorCode" | "PartitionErrorCode")
}

fn is_same(one: &str, other: &str) -> bool {
    one == other
        || SYNONYMS
            .iter()
            .any(|names| names.contains(&one) && names.contains(&other))
}

/// Whether a field identifies its element.
fn is_named(field: &Field) -> bool {
    match &field.kind {
        Type::String => !field.name.starts_with("Error"),
        Type::Int8 | Type::Uuid => true,
        Type::Int32 | Type::Int64 => {
            field.name.ends_with("Id") || SYNONYMS[1].contains(&&*field.name)
        }
        _ => false,
    }
}

fn is_copy(kind: &Type) -> bool {
    !matches!(
        kind,
        Type::String | Type::Bytes | Type::Records | Type::Struct(_) | Type::Array(_)
    )
}
