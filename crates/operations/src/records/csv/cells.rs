//! Finds the type of a column, and writes its cells as JSON.

use ottla_machine::quoted;
use ottla_schema_client::formats::Field;
use serde::de::IgnoredAny;

use crate::records::json::write_string;

/// A reader that parses numbers as doubles keeps this many digits.
const EXACT_DIGITS: usize = 15;
/// Keeps every number within the range of a double.
const MAX_EXPONENT: u16 = 290;

/// The numbers with which spreadsheets store the dates from 1900 to 9999.
const DATE_SERIALS: std::ops::Range<f64> = 1.0..2_958_466.0;

/// The parts of a cell such as `-12,50` or `1.5E-05`.
pub struct Number<'a> {
    sign: &'a str,
    whole: &'a str,
    mark: Option<char>,
    fraction: &'a str,
    exponent: &'a str,
}

impl<'a> Number<'a> {
    pub fn parse(text: &'a str) -> Option<Number<'a>> {
        let digits = |it: &'a str| it.split_at(it.bytes().take_while(u8::is_ascii_digit).count());
        let (sign, rest) = text.split_at(usize::from(text.starts_with(['-', '+'])));
        let (whole, rest) = digits(rest);
        let mark = rest.chars().next().filter(|it| matches!(it, '.' | ','));
        let (fraction, exponent) = digits(&rest[usize::from(mark.is_some())..]);
        let last_digits = if mark.is_some() { fraction } else { whole };
        let power = exponent.strip_prefix(['e', 'E']);
        let power = power.and_then(|it| it.parse::<i16>().ok());
        let is_in_range = power.is_some_and(|it| it.unsigned_abs() <= MAX_EXPONENT);
        (!last_digits.is_empty() && (exponent.is_empty() || is_in_range)).then_some(Number {
            sign,
            whole,
            mark,
            fraction,
            exponent,
        })
    }

    /// Whether it is rather a postal code, a phone number, a card number, or a code such as `12E3`.
    fn is_identifier(&self) -> bool {
        let has_leading_zero = self.whole.len() > 1 && self.whole.starts_with('0');
        let has_letter = self.mark.is_none() && self.exponent.starts_with(['e', 'E']);
        has_leading_zero
            || self.sign == "+"
            || self.whole.len() > EXACT_DIGITS
            || has_letter && !self.exponent.contains(['+', '-'])
    }

    /// Whether its mark could separate thousands, as in `1,234`.
    fn may_be_grouped(&self) -> bool {
        (1..=3).contains(&self.whole.len())
            && !self.whole.starts_with('0')
            && self.fraction.len() == 3
            && self.exponent.is_empty()
    }

    fn write(&self, out: &mut Vec<u8>) {
        if self.sign == "-" {
            out.push(b'-');
        }
        match self.whole.trim_start_matches('0') {
            "" => out.push(b'0'),
            whole => out.extend_from_slice(whole.as_bytes()),
        }
        if self.mark.is_some() {
            out.push(b'.');
        }
        out.extend_from_slice(self.fraction.as_bytes());
        out.extend_from_slice(self.exponent.as_bytes());
    }
}

fn is_grouped(text: &str) -> bool {
    let is_numeric = |it: char| it.is_ascii_digit() || matches!(it, '.' | ',');
    text.contains('.') && text.contains(',') && text.trim_start_matches('-').chars().all(is_numeric)
}

fn boolean(text: &str) -> Option<&'static str> {
    let mut words = ["true", "false"].into_iter();
    words.find(|it| it.eq_ignore_ascii_case(text))
}

/// The line and the quoted start of a cell.
type Example = Option<(usize, String)>;

/// What the cells of one column have in common.
#[derive(Clone, Default)]
pub struct Survey {
    values: usize,
    numbers: usize,
    /// The cells such as `1,234.50`, which are numbers with thousands separators.
    grouped: usize,
    booleans: usize,
    has_identifier: bool,
    first_text: Example,
    points: Marks,
    commas: Marks,
}

/// The numbers of a column that have one of the two marks.
#[derive(Clone, Default)]
struct Marks {
    first: Example,
    /// Whether the mark in one of them cannot separate thousands.
    is_decimal: bool,
}

impl Survey {
    pub fn add(&mut self, line: usize, cell: &str) {
        let text = cell.trim();
        if text.is_empty() {
            return;
        }
        self.values += 1;
        let Some(number) = Number::parse(text) else {
            self.grouped += usize::from(is_grouped(text));
            self.booleans += usize::from(boolean(text).is_some());
            self.first_text.get_or_insert_with(|| (line, quoted(text)));
            return;
        };
        self.numbers += 1;
        self.has_identifier |= number.is_identifier();
        let marks = match number.mark {
            Some('.') => &mut self.points,
            Some(_) => &mut self.commas,
            None => return,
        };
        marks.first.get_or_insert_with(|| (line, quoted(text)));
        marks.is_decimal |= !number.may_be_grouped();
    }

    fn is_mostly_numeric(&self) -> bool {
        self.values < 2 * (self.numbers + self.grouped)
    }

    /// Gives the field the type that all cells have. If most of them look like numbers and stay
    /// text, it returns the reason.
    pub fn infer(&self, decimal_mark: Option<char>, field: &mut Field) -> Option<String> {
        let mut foreign = None;
        for (mark, marks) in [('.', &self.points), (',', &self.commas)] {
            if decimal_mark != Some(mark) {
                foreign = foreign.or(marks.first.as_ref());
            }
        }
        let is_numeric = self.numbers == self.values && foreign.is_none() && !self.has_identifier;
        field.takes_number = is_numeric;
        field.takes_boolean = self.booleans == self.values;
        field.takes_string = !field.takes_number && !field.takes_boolean;
        if self.has_identifier || !self.is_mostly_numeric() {
            return None;
        }
        if let Some((line, text)) = &self.first_text {
            return Some(format!("because {text} in line {line} is not a number"));
        }
        let (line, text) = foreign?;
        Some(format!("because of {text} in line {line}: {SET_MARK}"))
    }

    /// The warning for a column that has this mark only where it could separate thousands.
    pub fn doubt(&self, mark: char) -> Option<String> {
        let marks = match mark {
            '.' => &self.points,
            _ => &self.commas,
        };
        let (line, text) = marks.first.as_ref().filter(|_| !marks.is_decimal)?;
        Some(format!(
            "has {text} in line {line}, which is read with decimals, as in other columns: if \
             that mark separates thousands, remove it; otherwise, set --decimal-mark"
        ))
    }
}

const SET_MARK: &str = "if that has decimals, set --decimal-mark";

/// The decimal mark of a file, if it shows one, and whether that also settles a number such as
/// `1.234`. Where people write decimal commas, spreadsheets rarely delimit with commas.
pub fn decimal_mark(columns: &[Survey], delimiter: u8) -> (Option<char>, bool) {
    let numeric = || columns.iter().filter(|it| it.is_mostly_numeric());
    let has_points = numeric().any(|it| it.points.is_decimal);
    let has_commas = numeric().any(|it| it.commas.is_decimal);
    match (has_points, has_commas) {
        (_, false) if delimiter == b',' => (Some('.'), true),
        (true, true) if delimiter == b',' => (Some('.'), false),
        (true, false) => (Some('.'), false),
        (false, true) if delimiter != b',' => (Some(','), false),
        _ => (None, false),
    }
}

/// Whether the value leaves the field out, so that the schema's default applies.
pub fn is_omitted(cell: &str, field: &Field) -> bool {
    let stays_empty = field.takes_string && field.is_required;
    is_empty(cell, field) && !field.takes_null && !stays_empty
}

fn is_empty(cell: &str, field: &Field) -> bool {
    cell.is_empty() || !field.takes_string && cell.trim().is_empty()
}

/// As a timestamp, such a number would be in the first hour of 1970.
fn is_date_serial(number: &str) -> bool {
    let days = number.replace(',', ".").parse::<f64>();
    days.is_ok_and(|it| DATE_SERIALS.contains(&it))
}

pub fn write_cell(
    cell: &str,
    field: &Field,
    decimal_mark: Option<char>,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let text = cell.trim();
    let is_json =
        || text.starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok();
    if is_empty(cell, field) && field.takes_null {
        out.extend_from_slice(b"null");
    } else if field.takes_string {
        write_string(cell, out);
    } else if let (true, Some(number)) = (field.takes_number, Number::parse(text)) {
        if number.mark.is_some() && number.mark != decimal_mark {
            let name = quoted(&field.name);
            let text = quoted(text);
            return Err(format!(
                "field {name} needs a number without thousands separators, and has {text}: \
                 {SET_MARK}"
            ));
        }
        if field.is_timestamp && is_date_serial(text) {
            let name = quoted(&field.name);
            let text = quoted(text);
            return Err(format!(
                "field {name} needs a timestamp, and has {text}, which looks like a spreadsheet's \
                 count of days: format the column as in 2026-01-31T12:00:00Z, without the Z for a \
                 local timestamp"
            ));
        }
        number.write(out);
    } else if let (true, Some(word)) = (field.takes_boolean, boolean(text)) {
        out.extend_from_slice(word.as_bytes());
    } else if field.takes_nested && is_json() {
        out.extend_from_slice(text.as_bytes());
    } else {
        // This is a date, a symbol or the like. The encoder rejects anything else.
        write_string(text, out);
    }
    Ok(())
}
