//! A reader expects a field's value in every row, also in one that is older than the field's column.
//! `verify` therefore decodes old records with all of today's fields, which gives them their defaults.

use ottla_sql_dialect::{Format, Query, Role, SqlType};

/// An earlier query with the fields that the source of the `last` one has gained, if there are any.
/// The types stay, so the records that were bad stay bad.
pub(crate) fn with_later_fields(query: &Query, last: &Query) -> Option<Query> {
    let later = &last.sources[0];
    let mut extended = query.clone();
    let source = &mut extended.sources[0];
    // JSON has no defaults, and an empty array or object adds no column.
    let has_defaults = matches!(source.value_format, Format::Avro | Format::Protobuf);
    let follows_schema = query.iceberg().is_some_and(|it| it.follows_schema);
    if !has_defaults || !follows_schema || source.value_format != later.value_format {
        return None;
    }
    // In this query's records, a renamed field has such a name. A later field has taken it since.
    let renamed = source.value_schema.renamed.iter();
    let mut taken = Vec::from_iter(renamed.map(|(path, (_, name))| {
        let parents = &path[..path.rfind('.').map_or(0, |it| it + 1)];
        format!("{parents}{name}")
    }));
    for (path, default) in &later.value_schema.defaults {
        let defaults = &mut source.value_schema.defaults;
        defaults.entry(path.clone()).or_insert(default.clone());
        // The old rows have got the later field's default.
        let is_filled = default != "null" && !later.value_schema.unselected.contains(path);
        taken.retain(|it| it != path || !is_filled);
    }
    for column in later.columns.iter().filter(|it| it.role == Role::Value) {
        let mut known = source.columns.iter_mut();
        match known.find(|it| it.name == column.name) {
            Some(known) => extend(&mut known.sql_type, &column.sql_type, &column.name, &taken),
            None if taken.contains(&column.name) => {}
            None if source.wraps_single_value => source.columns.push(column.clone()),
            None => {}
        }
    }
    (source.columns != query.sources[0].columns).then_some(extended)
}

/// `path` is the dotted path of `known`. The fields at the `taken` ones are left out.
fn extend(known: &mut SqlType, later: &SqlType, path: &str, taken: &[String]) {
    use SqlType::{Array, Map, Struct};
    match (known, later) {
        (Array(known), Array(later)) | (Map(_, known), Map(_, later)) => {
            extend(known, later, path, taken)
        }
        (Struct(known), Struct(later)) => {
            for field in later {
                let path = format!("{path}.{}", field.0);
                match known.iter_mut().find(|(name, _)| *name == field.0) {
                    Some((_, known)) => extend(known, &field.1, &path, taken),
                    None if taken.contains(&path) => {}
                    None => known.push(field.clone()),
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_fields_are_added_and_types_stay() {
        let items = |fields: &[(&str, SqlType)]| {
            let fields = fields
                .iter()
                .map(|(name, it)| (name.to_string(), it.clone()));
            SqlType::Array(SqlType::Struct(fields.collect()).into())
        };
        let mut known = items(&[("price", SqlType::Int)]);
        let state = ("state", SqlType::String);
        let later = items(&[
            state.clone(),
            ("price", SqlType::Double),
            ("cost", SqlType::Int),
        ]);
        extend(&mut known, &later, "items", &["items.cost".into()]);
        assert_eq!(known, items(&[("price", SqlType::Int), state]));
    }
}
