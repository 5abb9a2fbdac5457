//! The position of a field in a value or a schema, for error messages.
//!
//! A path is a linked list on the stack of a recursive walk, so it allocates only when printed.

use std::fmt;

use crate::error::Error;
use crate::value::Value;

/// A position such as `Order.items[3].price`.
#[derive(Clone, Copy, Debug)]
pub struct Path<'a> {
    parent: Option<&'a Path<'a>>,
    step: Step<'a>,
    depth: usize,
}

#[derive(Clone, Copy, Debug)]
enum Step<'a> {
    Root(&'a str),
    Field(&'a str),
    Index(usize),
    Items,
}

impl<'a> Path<'a> {
    /// The path of the value itself. `name` is the name of its type, and may be empty.
    pub fn root(name: &'a str) -> Path<'a> {
        Path {
            parent: None,
            step: Step::Root(name),
            depth: 0,
        }
    }

    /// The path of a field or a map's entry.
    pub fn field(&'a self, name: &'a str) -> Path<'a> {
        self.child(Step::Field(name))
    }

    /// The path of one item of an array.
    pub fn index(&'a self, index: usize) -> Path<'a> {
        self.child(Step::Index(index))
    }

    /// The path of all items of an array, in a schema.
    pub fn items(&'a self) -> Path<'a> {
        self.child(Step::Items)
    }

    /// The number of steps from the root.
    pub fn depth(&self) -> usize {
        self.depth
    }

    /// An error at this position.
    pub fn error(&self, message: impl fmt::Display) -> Error {
        Error::new(format!("{self}: {message}"))
    }

    /// The error for a value of the wrong type at this position.
    pub fn expected(&self, what: &str, found: &Value) -> Error {
        self.error(format_args!("expected {what}, found {}", found.describe()))
    }

    fn child(&'a self, step: Step<'a>) -> Path<'a> {
        Path {
            parent: Some(self),
            step,
            depth: self.depth + 1,
        }
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let paths: Vec<_> = std::iter::successors(Some(self), |it| it.parent).collect();
        let mut dot = "";
        for path in paths.iter().rev() {
            match path.step {
                Step::Root("") if self.depth == 0 => f.write_str("(root)")?,
                Step::Root("") => continue,
                Step::Root(name) => write!(f, "{}", name.escape_debug())?,
                Step::Field(name) if is_plain(name) => write!(f, "{dot}{name}")?,
                Step::Field(name) => match name.char_indices().nth(100) {
                    Some((end, _)) => write!(f, "[{:?}...]", &name[..end])?,
                    None => write!(f, "[{name:?}]")?,
                },
                Step::Index(index) => write!(f, "[{index}]")?,
                Step::Items => f.write_str("[]")?,
            }
            dot = ".";
        }
        Ok(())
    }
}

fn is_plain(name: &str) -> bool {
    let allowed = |it: char| it.is_alphanumeric() || "_-$@*".contains(it);
    (1..=100).contains(&name.len()) && name.chars().all(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_names_fields_and_escapes_odd_names() {
        let (named, unnamed) = (Path::root("shop.Order"), Path::root(""));
        let items = named.field("items");
        assert_eq!(items.index(3).to_string(), "shop.Order.items[3]");
        assert_eq!(items.items().field("a").depth(), 3);
        assert_eq!(unnamed.to_string(), "(root)");
        assert_eq!(unnamed.field("a").items().field("b").to_string(), "a[].b");
        assert_eq!(unnamed.field("a.\n").to_string(), r#"["a.\n"]"#);
        assert_eq!(
            items.expected("an array", &Value::Int(5)).to_string(),
            "shop.Order.items: expected an array, found the integer 5"
        );
    }
}
