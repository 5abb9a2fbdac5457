//! The JSON values that a field of a record takes, for input whose text has no types.

/// A top-level field. Dates, enums and bytes take only strings of their own form, and have no flag.
#[doc(hidden)] // Only Ottla's own tools use it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Field {
    /// The field's name.
    pub name: String,
    /// Whether a value must have the field.
    pub is_required: bool,
    /// Whether the schema allows any type.
    pub is_untyped: bool,
    /// Whether it takes `null`.
    pub takes_null: bool,
    /// Whether it takes a plain string.
    pub takes_string: bool,
    /// Whether it takes a number.
    pub takes_number: bool,
    /// Whether a number in it is a time since the epoch.
    pub is_timestamp: bool,
    /// Whether it takes a boolean.
    pub takes_boolean: bool,
    /// Whether it takes an object or an array.
    pub takes_nested: bool,
}
