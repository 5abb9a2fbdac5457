//! The type to which ksqlDB coerces a list of expressions.

use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::logical_expr::binary::comparison_coercion;

use super::elements::{collection_type, element_types};
use crate::name::Name;
use crate::types::SqlType;

/// The type that holds the values of two others. For structs, it has the fields of both.
pub(crate) fn common_type(one: &DataType, other: &DataType) -> Option<DataType> {
    match (one, other) {
        _ if one == other => Some(one.clone()),
        (DataType::Null, it) | (it, DataType::Null) => Some(it.clone()),
        (DataType::List(_), DataType::List(_)) | (DataType::Map(..), DataType::Map(..)) => {
            let pairs = element_types(one).into_iter().zip(element_types(other));
            let elements = pairs.map(|(one, other)| common_type(one, other));
            Some(collection_type(&elements.collect::<Option<Vec<_>>>()?))
        }
        (DataType::Struct(one), DataType::Struct(other)) => common_struct(one, other),
        _ if one.is_numeric() && other.is_numeric() => {
            match one.is_floating() || other.is_floating() {
                true => Some(DataType::Float64),
                false => comparison_coercion(one, other),
            }
        }
        _ => {
            let sql_type = SqlType::from_arrow(one)?;
            (sql_type == SqlType::from_arrow(other)?).then(|| sql_type.to_arrow())
        }
    }
}

fn common_struct(one: &Fields, other: &Fields) -> Option<DataType> {
    let nullable = |it: &Field| it.clone().with_nullable(true);
    let mut fields: Vec<Field> = one.iter().map(|it| nullable(it)).collect();
    for field in other {
        let name = Name::unquoted(field.name());
        let known = name.find(one.iter(), |it| it.name());
        match known.and_then(|it| one.find(it.name())) {
            Some((index, _)) => {
                let common = common_type(fields[index].data_type(), field.data_type())?;
                fields[index].set_data_type(common);
            }
            None => fields.push(nullable(field)),
        }
    }
    Some(DataType::Struct(fields.into()))
}
