//! Generates sample bytes for every message from the spec alone. The samples and the generated
//! codec check each other: decoding and encoding a sample must reproduce it.
//!
//! - A sample is canonical: a tagged field is present exactly if it differs from its default.
//! - The random choices do not depend on whether unknown tagged fields are added, so both variants
//!   of a sample are the same message.

use crate::spec::{Field, Message, Struct, Type};
use std::collections::BTreeSet;

/// A form in which a field occurred in a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Seen {
    /// Anything but its default.
    NotDefault,
    /// Null.
    Null,
    /// An array without elements.
    Empty,
    /// An array of two or more.
    Many,
    /// A tagged field that is present.
    Present,
    /// A tagged field that is absent.
    Absent,
}

/// The forms in which each field has occurred, over all samples.
#[derive(Debug, Default)]
pub struct Coverage {
    seen: BTreeSet<(String, String, String, Seen)>,
}

impl Coverage {
    /// The forms that the specs allow but no sample had.
    pub fn missing(&self, messages: &[Message]) -> Vec<String> {
        let mut missing = Vec::new();
        for message in messages {
            let top = Struct {
                name: message.name.clone(),
                fields: message.fields.clone(),
            };
            for structure in message.structs.iter().chain([&top]) {
                let within = if structure.name == message.name {
                    message.coded()
                } else {
                    message.reach(&structure.name)
                };
                for field in structure
                    .fields
                    .iter()
                    .filter(|field| !field.versions.and(within).is_empty())
                {
                    for seen in possible(
                        field,
                        !field.nullable.and(within).and(field.versions).is_empty(),
                    ) {
                        let key = (
                            message.name.clone(),
                            structure.name.clone(),
                            field.name.clone(),
                            seen,
                        );
                        if !self.seen.contains(&key) {
                            missing.push(format!("{}.{}.{} {seen:?}", key.0, key.1, key.2));
                        }
                    }
                }
            }
        }
        missing
    }

    /// The number of covered pairs of field and form.
    pub fn len(&self) -> usize {
        self.seen.len()
    }

    /// Whether nothing is covered.
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }
}

/// The forms that a field can take.
fn possible(field: &Field, nullable: bool) -> Vec<Seen> {
    let mut possible = vec![Seen::NotDefault];
    if nullable {
        possible.push(Seen::Null);
    }
    if matches!(field.kind, Type::Array(_)) {
        possible.extend([Seen::Empty, Seen::Many]);
    }
    if field.tag.is_some() {
        possible.extend([Seen::Present, Seen::Absent]);
    }
    possible
}

/// How full a sample is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fullness {
    /// No field has its default, and every array has two elements.
    Full,
    /// Everything null, empty or at its default.
    Minimal,
    /// Random.
    Random,
}

/// Generates samples of one version of one message.
pub struct Sampler<'m> {
    message: &'m Message,
    version: i16,
    flexible: bool,
    fullness: Fullness,
    state: u64,
    unknown_tags: bool,
    coverage: &'m mut Coverage,
}

impl<'m> Sampler<'m> {
    /// Creates a sampler that records its samples in `coverage`.
    pub fn new(message: &'m Message, version: i16, coverage: &'m mut Coverage) -> Sampler<'m> {
        let flexible = message.flexible.contains(version);
        Sampler {
            message,
            version,
            flexible,
            fullness: Fullness::Random,
            state: 0,
            unknown_tags: false,
            coverage,
        }
    }

    /// Generates a sample. Number 0 is full, 1 is minimal, and all others are random. With
    /// `unknown_tags`, every flexible struct gets an unknown tagged field.
    pub fn sample(&mut self, number: u64, unknown_tags: bool) -> Vec<u8> {
        self.fullness = match number {
            0 => Fullness::Full,
            1 => Fullness::Minimal,
            _ => Fullness::Random,
        };
        self.state = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ self.version as u64;
        self.unknown_tags = unknown_tags;
        self.fields(&self.message.name, &self.message.fields).0
    }

    fn random_below(&mut self, below: u64) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ z >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ z >> 31) % below
    }

    /// Encodes a struct, and returns whether all of its fields have their defaults.
    fn fields(&mut self, owner: &str, fields: &'m [Field]) -> (Vec<u8>, bool) {
        let (mut bytes, mut default, version) = (Vec::new(), true, self.version);
        let mut tagged: Vec<(u32, Vec<u8>)> = Vec::new();
        for field in fields
            .iter()
            .filter(|field| field.versions.contains(version))
        {
            let (value, at_default) = self.field(owner, field);
            default &= at_default;
            match field.tag {
                None => bytes.extend(value),
                Some(_) if at_default => self.note(owner, field, Seen::Absent),
                Some(tag) => {
                    self.note(owner, field, Seen::Present);
                    tagged.push((tag, value));
                }
            }
        }
        if self.flexible {
            if self.unknown_tags {
                tagged.push((1_000, vec![0xff; 3]));
            }
            tagged.sort();
            uvarint(&mut bytes, tagged.len());
            for (tag, value) in tagged {
                uvarint(&mut bytes, tag as usize);
                uvarint(&mut bytes, value.len());
                bytes.extend(value);
            }
        }
        (bytes, default)
    }

    fn note(&mut self, owner: &str, field: &Field, seen: Seen) {
        self.coverage.seen.insert((
            self.message.name.clone(),
            owner.to_owned(),
            field.name.clone(),
            seen,
        ));
    }

    /// Encodes a field, and returns whether it has its default.
    fn field(&mut self, owner: &str, field: &'m Field) -> (Vec<u8>, bool) {
        let nullable = field.nullable.contains(self.version);
        let null = nullable
            && match self.fullness {
                Fullness::Full => false,
                Fullness::Minimal => field.tag.is_none() || field.defaults_to_null(),
                Fullness::Random => self.random_below(3) == 0,
            };
        let around = self.flexible;
        self.flexible &= !field.rigid;
        let (bytes, default) = match &field.kind {
            _ if null => (self.null(field), field.defaults_to_null()),
            Type::Array(element) => {
                let count = match self.fullness {
                    Fullness::Full => 2,
                    Fullness::Minimal => 0,
                    Fullness::Random => self.random_below(4) as usize,
                };
                let mut bytes = self.length(count, 4);
                for _ in 0..count {
                    bytes.extend(self.value(element, None).0);
                }
                match count {
                    0 => self.note(owner, field, Seen::Empty),
                    1 => {}
                    _ => self.note(owner, field, Seen::Many),
                }
                (bytes, count == 0 && !field.defaults_to_null())
            }
            kind => {
                let (mut bytes, default) = self.value(kind, field.default.as_deref());
                if nullable && matches!(kind, Type::Struct(_)) {
                    bytes.insert(0, 1);
                }
                (bytes, default && !field.defaults_to_null())
            }
        };
        self.flexible = around;
        if null {
            self.note(owner, field, Seen::Null);
        }
        if !default {
            self.note(owner, field, Seen::NotDefault);
        }
        (bytes, default)
    }

    fn null(&self, field: &Field) -> Vec<u8> {
        match field.kind {
            Type::Struct(_) if field.tag.is_none() => vec![0xff],
            _ if self.flexible => vec![0],
            Type::String => vec![0xff; 2],
            _ => vec![0xff; 4],
        }
    }

    /// Encodes a length, either compact or in `width` bytes.
    fn length(&self, length: usize, width: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        if self.flexible {
            uvarint(&mut bytes, length + 1);
        } else {
            bytes.extend(&(length as u32).to_be_bytes()[4 - width..]);
        }
        bytes
    }

    /// Encodes a value, and returns whether it is the default.
    fn value(&mut self, kind: &'m Type, default: Option<&str>) -> (Vec<u8>, bool) {
        match kind {
            Type::Bool => {
                let default = default == Some("true");
                let value = self.one_of(default, !default);
                (vec![u8::from(value)], value == default)
            }
            Type::Int8 => self.number(default, 1),
            Type::Int16 | Type::Uint16 => self.number(default, 2),
            Type::Int32 | Type::Uint32 => self.number(default, 4),
            Type::Int64 => self.number(default, 8),
            Type::Float64 => {
                let value = self.one_of(0.0, -1.5f64);
                (value.to_be_bytes().to_vec(), value == 0.0)
            }
            Type::Uuid => {
                let first = self.random_below(255) as u8 + 1;
                let first = self.one_of(0, first);
                (vec![first; 16], first == 0)
            }
            Type::String => self.text(default.unwrap_or_default()),
            Type::Bytes | Type::Records => {
                let long = self.random_below(8) == 0;
                let length = 1 + self.random_below(if long { 200 } else { 9 }) as usize;
                let length = self.one_of(0, length);
                let mut bytes = self.length(length, 4);
                bytes.extend((0..length).map(|index| index as u8 ^ 0x80));
                (bytes, length == 0)
            }
            Type::Struct(name) => {
                let fields = self
                    .message
                    .structure(name)
                    .map(|s| s.fields.as_slice())
                    .unwrap_or_default();
                self.fields(name, fields)
            }
            Type::Array(_) => unreachable!("the specs have no arrays of arrays"),
        }
    }

    fn one_of<T>(&mut self, default: T, other: T) -> T {
        let other_wanted = match self.fullness {
            Fullness::Full => true,
            Fullness::Minimal => false,
            Fullness::Random => self.random_below(2) == 0,
        };
        if other_wanted { other } else { default }
    }

    fn number(&mut self, default: Option<&str>, width: usize) -> (Vec<u8>, bool) {
        let default: i64 = default.and_then(|text| text.parse().ok()).unwrap_or(0);
        let low = |value: i64| value.to_be_bytes()[8 - width..].to_vec();
        let drawn = self.random_below(u64::MAX) as i64;
        let other = match self.random_below(4) {
            0 => 1,
            1 => -1,
            2 => i64::MAX >> (64 - 8 * width as u32),
            _ => drawn,
        };
        let value = low(self.one_of(default, other));
        let value = if self.fullness == Fullness::Full && value == low(default) {
            low(default.wrapping_add(1))
        } else {
            value
        };
        let at_default = value == low(default);
        (value, at_default)
    }

    fn text(&mut self, default: &str) -> (Vec<u8>, bool) {
        let long = self.random_below(8) == 0;
        let letters = if long {
            150
        } else {
            1 + self.random_below(9) as usize
        };
        let other: String = ["ö", "x", "-", "7"]
            .iter()
            .cycle()
            .take(letters)
            .copied()
            .collect();
        let text = self.one_of(default.to_owned(), other);
        let mut bytes = self.length(text.len(), 2);
        bytes.extend(text.as_bytes());
        (bytes, text == default)
    }
}

fn uvarint(bytes: &mut Vec<u8>, mut value: usize) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}
