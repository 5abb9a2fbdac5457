//! The violations of a format's rules that do not keep a schema from being used.
//!
//! Confluent's registry stores such schemas, and their records must stay readable.

use crate::error::Error;

/// The first defect of each severity.
#[derive(Clone, Debug, Default)]
pub struct Defects {
    /// Usually a mistake, such as a field name with a hyphen or an import without a reference.
    pub serious: Option<Error>,
    /// Something that tools in common use generate, such as a package name with a hyphen.
    pub minor: Option<Error>,
}

impl Defects {
    pub fn add_serious(&mut self, error: Error) {
        self.serious.get_or_insert(error);
    }

    pub fn add_minor(&mut self, error: Error) {
        self.minor.get_or_insert(error);
    }
}
