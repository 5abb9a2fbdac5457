//! The arguments of a scalar function for one row.

use std::cell::RefCell;
use std::rc::Rc;
use std::thread::LocalKey;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{ArrowPrimitiveType, Float64Type, Int64Type};

/// The most characters or elements that a function generates for one value.
const MAX_LENGTH: usize = 1_000_000;
/// The most patterns of one kind that a thread keeps compiled.
const MAX_COMPILED: usize = 32;

/// The result of a function for one row. With `?`, a null argument makes the result null.
pub(super) type Value<T> = Result<T, NoValue>;

/// The reason why a row has no result.
pub(super) enum NoValue {
    Null,
    Error(String),
}

impl From<String> for NoValue {
    fn from(message: String) -> NoValue {
        NoValue::Error(message)
    }
}

pub(super) fn or_null<T>(value: Option<T>) -> Value<T> {
    value.ok_or(NoValue::Null)
}

pub(super) fn check_length(length: u128) -> Value<usize> {
    match usize::try_from(length) {
        Ok(length @ ..=MAX_LENGTH) => Ok(length),
        _ => {
            Err(format!("the result's length, {length}, exceeds the limit of {MAX_LENGTH}").into())
        }
    }
}

/// The arguments have the types of the function's parameters. A constant is an array of length 1.
pub(super) struct Row<'a> {
    pub(super) arguments: &'a [ArrayRef],
    pub(super) index: usize,
}

impl<'a> Row<'a> {
    /// Whether the call has this optional argument.
    pub(super) fn has(&self, argument: usize) -> bool {
        argument < self.arguments.len()
    }

    /// The argument's array, and this row's index in it.
    pub(super) fn cell(&self, argument: usize) -> Value<(&'a dyn Array, usize)> {
        let array = self.arguments[argument].as_ref();
        let index = if array.len() == 1 { 0 } else { self.index };
        or_null(array.is_valid(index).then_some((array, index)))
    }

    pub(super) fn text(&self, argument: usize) -> Value<&'a str> {
        let (array, index) = self.cell(argument)?;
        Ok(array.as_string::<i32>().value(index))
    }

    pub(super) fn text_or(&self, argument: usize, default: &'a str) -> Value<&'a str> {
        if self.has(argument) {
            self.text(argument)
        } else {
            Ok(default)
        }
    }

    /// The strings of the arguments from `first` on, in which an array stands for its elements.
    pub(super) fn texts(&self, first: usize) -> Vec<Option<&'a str>> {
        let mut texts = Vec::new();
        for argument in first..self.arguments.len() {
            let Some(lists) = self.arguments[argument].as_list_opt::<i32>() else {
                texts.push(self.text(argument).ok());
                continue;
            };
            if let Ok((_, index)) = self.cell(argument) {
                let elements = lists.values().as_string::<i32>();
                let offsets = lists.value_offsets();
                let positions = offsets[index] as usize..offsets[index + 1] as usize;
                texts.extend(positions.map(|it| elements.is_valid(it).then(|| elements.value(it))));
            }
        }
        texts
    }

    pub(super) fn bytes(&self, argument: usize) -> Value<&'a [u8]> {
        let (array, index) = self.cell(argument)?;
        Ok(array.as_binary::<i32>().value(index))
    }

    pub(super) fn primitive<T: ArrowPrimitiveType>(&self, argument: usize) -> Value<T::Native> {
        let (array, index) = self.cell(argument)?;
        Ok(array.as_primitive::<T>().value(index))
    }

    pub(super) fn integer(&self, argument: usize) -> Value<i64> {
        self.primitive::<Int64Type>(argument)
    }

    pub(super) fn integer_or(&self, argument: usize, default: i64) -> Value<i64> {
        if self.has(argument) {
            self.integer(argument)
        } else {
            Ok(default)
        }
    }

    pub(super) fn double(&self, argument: usize) -> Value<f64> {
        self.primitive::<Float64Type>(argument)
    }
}

/// Recently compiled patterns. Batches can have one row, so patterns must outlive them.
pub(super) type Compiled<T> = RefCell<Vec<(String, Rc<T>)>>;

pub(super) fn compiled<T>(
    cache: &'static LocalKey<Compiled<T>>,
    source: &str,
    compile: fn(&str) -> Result<T, String>,
) -> Result<Rc<T>, String> {
    cache.with_borrow_mut(|cache| {
        if let Some((_, pattern)) = cache.iter().rfind(|it| it.0 == source) {
            return Ok(pattern.clone());
        }
        let pattern = Rc::new(compile(source)?);
        if cache.len() == MAX_COMPILED {
            cache.remove(0);
        }
        cache.push((source.to_owned(), pattern.clone()));
        Ok(pattern)
    })
}
