//! Supplies the field ids of a file that has none, such as one that `add_files` has imported.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use serde::Deserialize;

/// The value of the table property `schema.name-mapping.default`.
#[derive(Default, Deserialize)]
pub(crate) struct NameMapping(Vec<MappedField>);

#[derive(Deserialize)]
struct MappedField {
    #[serde(rename = "field-id")]
    id: Option<i32>,
    names: Vec<String>,
    #[serde(default)]
    fields: Option<NameMapping>,
}

impl NameMapping {
    pub const PROPERTY: &str = "schema.name-mapping.default";

    pub fn label(&self, fields: &Fields) -> Fields {
        fields.iter().map(|it| self.field(it, it.name())).collect()
    }

    /// The parts of lists and maps have fixed names in a mapping, whatever the file calls them.
    fn field(&self, field: &FieldRef, name: &str) -> FieldRef {
        let mapped = self
            .0
            .iter()
            .find(|it| it.names.iter().any(|it| it == name));
        let Some(MappedField {
            id: Some(id),
            fields,
            ..
        }) = mapped
        else {
            return field.clone();
        };
        let data_type = match (field.data_type(), fields) {
            (DataType::Struct(members), Some(inner)) => DataType::Struct(inner.label(members)),
            (DataType::List(element), Some(inner)) => {
                DataType::List(inner.field(element, "element"))
            }
            (DataType::Map(entries, _), Some(inner))
                if let DataType::Struct(pair) = entries.data_type() =>
            {
                let pair = vec![inner.field(&pair[0], "key"), inner.field(&pair[1], "value")];
                DataType::Map(Field::new_struct(entries.name(), pair, false).into(), false)
            }
            (other, _) => other.clone(),
        };
        let metadata = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())]);
        Arc::new(
            Field::clone(field)
                .with_data_type(data_type)
                .with_metadata(metadata),
        )
    }
}
