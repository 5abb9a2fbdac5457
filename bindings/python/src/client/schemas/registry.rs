//! The connections and caches that serializers and deserializers share, and their arguments.

use ottla::schemas::{Definition, Reference, Registry, Settings};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

/// A schema's format, its text, and the name, subject and version of each reference.
type Fields = (String, String, Vec<(String, String, i32)>);

/// A schema, and the subjects and schemas that it references by value.
pub type Bundle = (Fields, Vec<(String, Fields)>);

/// A client for a Schema Registry.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct SchemaRegistry(pub(super) Registry);

#[pymethods]
impl SchemaRegistry {
    #[new]
    fn new(py: Python<'_>, pairs: Vec<(String, String)>) -> PyResult<SchemaRegistry> {
        let registry = py.detach(|| {
            let mut settings = Settings::default();
            pairs
                .iter()
                .try_for_each(|(name, value)| settings.set(name, value))?;
            Registry::new(settings)
        });
        registry
            .map(SchemaRegistry)
            .map_err(crate::error::schema_exception)
    }

    #[getter]
    fn urls(&self) -> Vec<String> {
        self.0.urls()
    }
}

pub fn definitions(
    (root, referenced): Bundle,
) -> PyResult<(Definition, Vec<(String, Definition)>)> {
    let referenced = referenced
        .into_iter()
        .map(|(subject, it)| Ok((subject, definition(it)?)));
    Ok((definition(root)?, referenced.collect::<PyResult<_>>()?))
}

fn definition((format, text, references): Fields) -> PyResult<Definition> {
    let format = format
        .parse()
        .map_err(|error| PyValueError::new_err(format!("{error}")))?;
    let reference = |(name, subject, version)| Reference {
        name,
        subject,
        version,
    };
    Ok(Definition {
        references: references.into_iter().map(reference).collect(),
        ..Definition::new(format, text)
    })
}
