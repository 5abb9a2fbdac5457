//! Converts the state entries of a query into those of its replacement, which has wider types,
//! further aggregates or joined columns, or other definitions of its functions.
//!
//! The state topic is never rewritten. Each restoration converts the entries that an earlier
//! definition has written, until the query changes or removes them. Keys must therefore keep their
//! bytes, or a new entry would not replace the old one.
//!
//! A new aggregate starts empty, and a new column is null. The topic of a table still has their
//! values, so the conversion also rewinds its offsets, and the query reads the table again.

use datafusion::arrow::datatypes::{DataType, Fields};

use crate::codec::{SET_BYTES, SET_MARKER, plain, read_length, write_length};
use crate::error::{Error, Result};
use crate::evaluation::split_layout;
use crate::merge::rewind;
use crate::store::{FIRST_SLAB, HEADER, PARTITION};

/// The bytes of a header before its layout: the version and the watermark.
const LAYOUT_START: usize = 9;

/// The types in the entries with one prefix.
#[derive(Clone, PartialEq)]
pub(crate) struct Form {
    pub(crate) prefix: u8,
    pub(crate) key: Vec<DataType>,
    /// The start of a value. No type affects the bytes after these parts.
    pub(crate) value: Vec<Part>,
}

/// A part of an entry's value.
#[derive(Clone, PartialEq)]
pub(crate) enum Part {
    /// This many bytes, which no type affects.
    Bytes(usize),
    /// One byte. The values that have another one have no further parts.
    Marker(u8),
    /// An encoded row.
    Row(Vec<DataType>),
    /// The 16 bytes of a native function's value, with the type of its argument.
    Number(DataType),
    /// The state of another function, as a row.
    State {
        arguments: Vec<DataType>,
        types: Vec<DataType>,
        /// Whether the function may have its values in the keys of other entries.
        has_sets: bool,
    },
    /// A count and that many items. An earlier release has ended the value before it.
    List {
        count_bytes: usize,
        item_bytes: usize,
    },
    /// The columns of a join or the functions of an aggregate, in an order that may change.
    Members(Vec<Member>),
}

impl Part {
    /// The bytes of a `List` without items.
    pub(crate) fn empty_list(&self) -> Vec<u8> {
        let Part::List { count_bytes, .. } = self else {
            unreachable!("the part is a list");
        };
        vec![0; *count_bytes]
    }
}

#[derive(Clone, PartialEq)]
pub(crate) struct Member {
    label: String,
    parts: Vec<Part>,
    /// Its bytes in an entry from before it existed.
    initial: Vec<u8>,
}

impl Member {
    pub(crate) fn new(label: &str, parts: Vec<Part>, initial: Vec<u8>) -> Member {
        let label = label.to_owned();
        Member {
            label,
            parts,
            initial,
        }
    }
}

/// The conversion of one value.
#[derive(PartialEq)]
enum Step {
    /// It has this many bytes, and stays.
    Fixed(usize),
    Bytes,
    IntToBigInt,
    /// A decimal, whose digits are multiplied by this factor.
    Rescale(i128),
    List(Box<Step>),
    /// The steps of the old fields, and for each new field the index of the old one.
    Struct(Vec<Step>, Vec<Option<usize>>),
}

/// The conversion of one part.
enum Action {
    /// Bytes without a marker for null.
    Raw(Step),
    Marker(u8),
    Row(Vec<Step>),
    List {
        count_bytes: usize,
        item_bytes: usize,
    },
    /// The actions of the old members, and the origin of each new one.
    Members(Vec<Vec<Action>>, Vec<Origin>),
}

enum Origin {
    Old(usize),
    Initial(Vec<u8>),
}

/// Converts the entries of one definition of a query into those of a later one.
pub struct Conversion {
    /// The prefixes whose values change.
    values: Vec<(u8, Vec<Action>)>,
    /// The parts of the layout that change.
    layout: Vec<(String, String)>,
    /// Whether a stored value stems from a function whose definition has changed.
    pub(crate) changes_functions: bool,
    /// The sources that the query reads again.
    pub(crate) reloaded: Vec<usize>,
}

impl Conversion {
    /// `None` unless every stored value fits its new type.
    pub(crate) fn between(forms: [&[Form]; 2], layouts: [&str; 2]) -> Option<Conversion> {
        let mut values = Vec::new();
        for (old, new) in pairs(forms[0], forms[1])? {
            let keeps_key = row_steps(&old.key, &new.key)?.iter().all(Step::is_identity);
            if old.prefix != new.prefix || !keeps_key {
                return None;
            }
            let actions = actions(&old.value, &new.value)?;
            if !actions.iter().all(Action::is_identity) {
                values.push((old.prefix, actions));
            }
        }
        let layouts = layouts.map(|it| split_layout(it).1);
        let layout = layouts[0].split(';').zip(layouts[1].split(';'));
        let layout = layout.map(|(old, new)| (old.to_owned(), new.to_owned()));
        Some(Conversion {
            values,
            layout: layout.collect(),
            changes_functions: false,
            reloaded: Vec::new(),
        })
    }

    /// Whether any entry needs it.
    pub fn changes_entries(&self) -> bool {
        !self.values.is_empty() || self.reloads_tables()
    }

    /// Whether the query reads its tables again, to complete or correct its entries.
    pub fn reloads_tables(&self) -> bool {
        !self.reloaded.is_empty()
    }

    /// Whether a stored value stems from a function whose definition has changed.
    pub fn changes_functions(&self) -> bool {
        self.changes_functions
    }

    /// Whether the groups gain aggregates.
    pub fn adds_aggregates(&self) -> bool {
        self.adds_members(|prefix| prefix == FIRST_SLAB)
    }

    /// Whether the rows of a join gain columns.
    pub fn adds_columns(&self) -> bool {
        self.adds_members(|prefix| FIRST_SLAB + 1 < prefix)
    }

    fn adds_members(&self, is_selected: fn(u8) -> bool) -> bool {
        let entries = self
            .values
            .iter()
            .filter(|(prefix, _)| is_selected(*prefix));
        entries.flat_map(|(_, actions)| actions).any(|action| {
            matches!(action, Action::Members(_, origins) if origins.iter().any(|it| matches!(it, Origin::Initial(_))))
        })
    }

    /// Whether stored structs gain fields, which are then null.
    pub fn adds_fields(&self) -> bool {
        let mut actions = self.values.iter().flat_map(|it| &it.1);
        actions.any(Action::adds_fields)
    }

    /// The new value of an entry.
    pub fn convert(&self, key: &[u8], mut value: &[u8]) -> Result<Vec<u8>> {
        if key.first() == Some(&HEADER) {
            return self.convert_header(value).ok_or_else(Error::corrupt);
        }
        if let [PARTITION, source, ..] = key
            && self.reloaded.contains(&usize::from(*source))
        {
            return rewind(value).ok_or_else(Error::corrupt);
        }
        let mut out = Vec::with_capacity(value.len());
        for (_, actions) in self.values.iter().filter(|it| key.first() == Some(&it.0)) {
            apply(actions, &mut value, &mut out)
                .ok_or_else(|| Error::State("an entry does not fit the replaced query".into()))?;
        }
        out.extend_from_slice(value);
        Ok(out)
    }

    /// A part that is not the old query's stays, so that the restoration still rejects it.
    fn convert_header(&self, value: &[u8]) -> Option<Vec<u8>> {
        let (start, layout) = value.split_at_checked(LAYOUT_START)?;
        let (mark, layout) = split_layout(str::from_utf8(layout).ok()?);
        let mut parts: Vec<&str> = layout.split(';').collect();
        for (part, (old, new)) in parts.iter_mut().zip(&self.layout) {
            if part == old {
                *part = new;
            }
        }
        Some([start, mark.as_bytes(), parts.join(";").as_bytes()].concat())
    }
}

fn pairs<'a, T>(old: &'a [T], new: &'a [T]) -> Option<impl Iterator<Item = (&'a T, &'a T)>> {
    (old.len() == new.len()).then(|| old.iter().zip(new))
}

fn row_steps(old: &[DataType], new: &[DataType]) -> Option<Vec<Step>> {
    pairs(old, new)?
        .map(|(old, new)| Step::new(old, new))
        .collect()
}

fn actions(old: &[Part], new: &[Part]) -> Option<Vec<Action>> {
    pairs(old, new)?
        .map(|(old, new)| action(old, new))
        .collect()
}

/// `None` unless each old member has a successor. Two calls can have one label, and keep their order.
fn members(old: &[Member], new: &[Member]) -> Option<Action> {
    let mut origins: Vec<Origin> = new
        .iter()
        .map(|it| Origin::Initial(it.initial.clone()))
        .collect();
    let mut all = Vec::new();
    for (index, member) in old.iter().enumerate() {
        let is_free = |at: &usize| matches!(origins[*at], Origin::Initial(_));
        let at = (0..new.len())
            .filter(is_free)
            .find(|at| new[*at].label == member.label)?;
        origins[at] = Origin::Old(index);
        all.push(actions(&member.parts, &new[at].parts)?);
    }
    Some(Action::Members(all, origins))
}

fn action(old: &Part, new: &Part) -> Option<Action> {
    Some(match (old, new) {
        (Part::Bytes(old), Part::Bytes(new)) if old == new => Action::Raw(Step::Fixed(*old)),
        (Part::Marker(old), Part::Marker(new)) if old == new => Action::Marker(*old),
        (Part::Row(old), Part::Row(new)) => Action::Row(row_steps(old, new)?),
        (
            &Part::List {
                count_bytes,
                item_bytes,
            },
            _,
        ) if old == new => Action::List {
            count_bytes,
            item_bytes,
        },
        (Part::Members(old), Part::Members(new)) => members(old, new)?,
        (Part::Number(old), Part::Number(new)) => match Step::new(old, new)? {
            step @ Step::Rescale(_) => Action::Raw(step),
            _ => Action::Raw(Step::Fixed(size_of::<i128>())),
        },
        (
            Part::State {
                arguments,
                types,
                has_sets,
            },
            Part::State {
                arguments: new_arguments,
                types: new_types,
                ..
            },
        ) => {
            let steps = row_steps(types, new_types)?;
            let keeps_arguments = row_steps(arguments, new_arguments)?
                .iter()
                .all(Step::is_identity);
            // The state then has its arguments in a form of its own, such as their hashes.
            if !keeps_arguments && steps.iter().all(Step::is_identity) {
                return None;
            }
            // Keys keep their bytes, and those of a set have every integer as a BIGINT.
            if *has_sets && !keeps_arguments && arguments[..] != [DataType::Int32] {
                return None;
            }
            Action::Row(steps)
        }
        _ => return None,
    })
}

/// Converts the parts at the start of `input`, and moves past them.
fn apply(actions: &[Action], input: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    for action in actions {
        match action {
            Action::Raw(step) => step.convert(input, out)?,
            Action::Marker(marker) if input.first() != Some(marker) => break,
            Action::Marker(_) => Step::Fixed(1).convert(input, out)?,
            Action::Row(steps) => {
                (steps.iter()).try_for_each(|it| it.convert_nullable(input, out))?
            }
            Action::List { count_bytes, .. } if input.is_empty() => {
                out.extend(vec![0; *count_bytes])
            }
            Action::List {
                count_bytes,
                item_bytes,
            } => {
                let count = input
                    .get(..*count_bytes)?
                    .iter()
                    .fold(0, |all, it| all << 8 | usize::from(*it));
                Step::Fixed(count_bytes + count * item_bytes).convert(input, out)?;
            }
            Action::Members(old, origins) => {
                let mut values = vec![Vec::new(); old.len()];
                for (actions, value) in old.iter().zip(&mut values) {
                    apply(actions, input, value)?;
                }
                for origin in origins {
                    out.extend_from_slice(match origin {
                        Origin::Old(index) => &values[*index],
                        Origin::Initial(bytes) => bytes,
                    });
                }
            }
        }
    }
    Some(())
}

impl Action {
    fn is_identity(&self) -> bool {
        match self {
            Action::Raw(step) => step.is_identity(),
            Action::Marker(_) | Action::List { .. } => true,
            Action::Row(steps) => steps.iter().all(Step::is_identity),
            Action::Members(old, origins) => {
                let is_in_place =
                    |(at, origin): (usize, &Origin)| matches!(origin, Origin::Old(it) if *it == at);
                origins.iter().enumerate().all(is_in_place)
                    && old.iter().flatten().all(Action::is_identity)
            }
        }
    }

    fn adds_fields(&self) -> bool {
        match self {
            Action::Raw(_) | Action::Marker(_) | Action::List { .. } => false,
            Action::Row(steps) => steps.iter().any(Step::adds_fields),
            Action::Members(old, _) => old.iter().flatten().any(Action::adds_fields),
        }
    }
}

impl Step {
    fn new(old: &DataType, new: &DataType) -> Option<Step> {
        use DataType::{Binary, Boolean, Decimal128, Int32, Int64, List, Map, Null, Struct, Utf8};
        Some(match (plain(old), plain(new)) {
            (Int32, Int64) => Step::IntToBigInt,
            (Decimal128(old_precision, old_scale), Decimal128(precision, scale)) => {
                let added = u32::try_from(scale - old_scale).ok()?;
                if u32::from(precision) < u32::from(old_precision) + added {
                    return None;
                }
                Step::Rescale(10i128.pow(added))
            }
            (List(old), List(new)) | (Map(old, _), Map(new, _)) => {
                Step::List(Box::new(Step::new(old.data_type(), new.data_type())?))
            }
            (Struct(old), Struct(new)) => Step::of_fields(&old, &new)?,
            (old, new) if old != new => return None,
            (Null, _) => Step::Fixed(0),
            (Boolean, _) => Step::Fixed(1),
            (Utf8 | Binary, _) => Step::Bytes,
            (other, _) => Step::Fixed(other.primitive_width()?),
        })
    }

    fn of_fields(old: &Fields, new: &Fields) -> Option<Step> {
        let steps = old.iter().map(|field| {
            let (_, wider) = new.find(field.name())?;
            Step::new(field.data_type(), wider.data_type())
        });
        let origins = new.iter().map(|it| Some(old.find(it.name())?.0));
        Some(Step::Struct(
            steps.collect::<Option<_>>()?,
            origins.collect(),
        ))
    }

    fn is_identity(&self) -> bool {
        match self {
            Step::Fixed(_) | Step::Bytes | Step::Rescale(1) => true,
            Step::IntToBigInt | Step::Rescale(_) => false,
            Step::List(item) => item.is_identity(),
            Step::Struct(fields, origins) => {
                let keeps_order = origins.iter().copied().eq((0..fields.len()).map(Some));
                keeps_order && fields.iter().all(Step::is_identity)
            }
        }
    }

    fn adds_fields(&self) -> bool {
        match self {
            Step::List(item) => item.adds_fields(),
            Step::Struct(fields, origins) => {
                origins.contains(&None) || fields.iter().any(Step::adds_fields)
            }
            _ => false,
        }
    }

    fn convert_nullable(&self, input: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
        let marker = *input.split_off_first()?;
        out.push(marker);
        if marker == 0 {
            return Some(());
        }
        if marker == SET_MARKER {
            return Step::Fixed(SET_BYTES).convert(input, out);
        }
        self.convert(input, out)
    }

    fn convert(&self, input: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
        match self {
            Step::Fixed(width) => out.extend_from_slice(input.split_off(..*width)?),
            Step::Bytes => {
                let length = read_length(input)?;
                write_length(length, out);
                out.extend_from_slice(input.split_off(..length)?);
            }
            Step::IntToBigInt => {
                let number = i32::from_be_bytes(input.split_off(..4)?.try_into().ok()?);
                out.extend_from_slice(&i64::from(number).to_be_bytes());
            }
            Step::Rescale(factor) => {
                let digits = i128::from_be_bytes(input.split_off(..16)?.try_into().ok()?);
                out.extend_from_slice(&digits.checked_mul(*factor)?.to_be_bytes());
            }
            Step::List(item) => {
                let count = read_length(input)?;
                write_length(count, out);
                (0..count).try_for_each(|_| item.convert_nullable(input, out))?;
            }
            Step::Struct(fields, origins) => {
                let mut values = vec![Vec::new(); fields.len()];
                for (field, value) in fields.iter().zip(&mut values) {
                    field.convert_nullable(input, value)?;
                }
                for origin in origins {
                    out.extend_from_slice(origin.map_or(&[0], |it| &values[it]));
                }
            }
        }
        Some(())
    }
}
