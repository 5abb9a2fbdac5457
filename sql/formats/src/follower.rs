//! Notices records that have outgrown a relation's columns, before a query takes their rows.
//!
//! It compares each schema of the registry with the columns once. Without a schema, it inspects the
//! records only if the decoder has skipped a value.

use std::borrow::Cow;
use std::collections::HashSet;

use ottla_schema_client::{Part, SchemaId};
use ottla_sql_dialect::{Column, Format, Kind, PartSchema, RawValues, Relation, Role, SqlType};

use crate::decoder::{Decoded, Decoder, Undecodable};
use crate::error::{Error, Result, Unfit};
use crate::growth::{Conflict, Growth};
use crate::infer::{PSEUDO_COLUMNS, Sampler, avoid_reserved_names, role};
use crate::layout::{Layout, find_name};
use crate::record::Record;
use crate::registry::{
    Alignment, Reader, VARIABLE_DECIMAL, connect_json, message_indexes, shape_of,
};
use crate::sampling::{Guesses, json_object, type_of_number};
use crate::scalar::Digits;
use crate::schemas::Schemas;

/// Malformed records can name any number of schemas.
const MAX_CHECKED: usize = 10_000;

/// The remedy for a value that does not fit its column.
pub const CHOOSE_A_TYPE: &str =
    "declare the field with a type that holds all its values, and replace the sink";
/// The remedy for a record with too many names.
pub const KEEP_THE_TEXT: &str = "declare the value as one STRING, and replace the sink";
const START_ANOTHER_TABLE: &str = "continue in another table";

/// The reason that a query cannot take some records with its current columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Drift {
    /// This relation holds them.
    Grown(Box<Relation>),
    /// No extension does. The text names the record, the field and the remedy.
    Conflict(String),
}

/// The outcome for some records of one partition.
pub enum Followed {
    /// The columns hold this many of the first records, which have this result.
    Fits(usize, Decoded),
    /// They do not hold the first record.
    Drifts(Drift),
}

/// Watches the records of one relation.
pub struct Follower {
    relation: Relation,
    /// The names of the columns that the query does not read.
    unread: Vec<String>,
    schemas: Schemas,
    ignores_conflicts: bool,
    /// For keys and values, the schemas and Protobuf messages that the columns hold.
    checked: [HashSet<(SchemaId, Vec<u8>)>; 2],
    /// The same for the last schema in the JSON of Kafka Connect.
    checked_json: [String; 2],
}

fn bytes_of<'a>(record: &Record<'a>, part: Part) -> Option<&'a [u8]> {
    match part {
        Part::Key => record.key,
        Part::Value => record.value,
    }
}

fn split<'a>(record: &Record<'a>, part: Part) -> Option<(SchemaId, Cow<'a, [u8]>)> {
    SchemaId::split(bytes_of(record, part)?, record.headers.last(part.header())).ok()
}

/// The scalar type at a path, which continues in the elements of arrays and the values of maps.
fn leaf<'a>(of: &'a mut SqlType, path: &[String]) -> Option<&'a mut SqlType> {
    match of {
        SqlType::Array(inner) | SqlType::Map(_, inner) => leaf(inner, path),
        SqlType::Struct(fields) => {
            let (name, rest) = path.split_first()?;
            leaf(&mut fields.iter_mut().find(|it| it.0 == *name)?.1, rest)
        }
        scalar => Some(scalar),
    }
}

/// Makes a relation use the Avro defaults that it would have if it had followed the subject
/// from its first version. It blocks while it requests the schemas.
pub fn keep_first_defaults(relation: &mut Relation, schemas: &Schemas) -> Result<()> {
    let layout = Layout::new(relation, Part::Value)?;
    if layout.format == Format::Avro && layout.is_wrapped {
        let mut reader = Reader::new(schemas, &layout).map_err(Error::new)?;
        relation.value_schema.defaults = reader.changed_defaults()?;
    }
    Ok(())
}

impl Follower {
    /// `needed` has the indexes of the columns that the query reads.
    pub fn new(
        relation: &Relation,
        needed: &[usize],
        schemas: &Schemas,
        ignores_conflicts: bool,
    ) -> Follower {
        let columns = relation.columns.iter().enumerate();
        let unread = columns
            .filter(|it| !needed.contains(&it.0))
            .map(|it| it.1.name.clone());
        Follower {
            relation: relation.clone(),
            unread: unread.collect(),
            schemas: schemas.clone(),
            ignores_conflicts,
            checked: Default::default(),
            checked_json: Default::default(),
        }
    }

    /// Decodes records of one partition up to the first drift. The columns change only there,
    /// because a wider type may not hold the earlier values: a `DOUBLE` lacks large integers.
    ///
    /// It blocks while it requests a schema. After an error, pass the same records again.
    pub fn decode<'a>(
        &mut self,
        decoder: &mut Decoder,
        records: impl Iterator<Item = Record<'a>> + Clone,
    ) -> Result<Followed> {
        let mut attempt = |count: usize| -> Result<Followed> {
            let first = || records.clone().take(count);
            let decoded = decoder.decode(first())?;
            let drift = self.check(first, &decoded)?;
            Ok(drift.map_or(Followed::Fits(count, decoded), Followed::Drifts))
        };
        let mut drifting = records.clone().count();
        let mut outcome = attempt(drifting)?;
        if matches!(outcome, Followed::Fits(..)) {
            return Ok(outcome);
        }
        let mut fitting: usize = 0;
        while fitting + 1 < drifting {
            let middle = fitting.midpoint(drifting);
            match attempt(middle)? {
                Followed::Drifts(_) => drifting = middle,
                fits @ Followed::Fits(..) => {
                    fitting = middle;
                    outcome = fits;
                }
            }
        }
        Ok(outcome)
    }

    fn check<'a, I: Iterator<Item = Record<'a>>>(
        &mut self,
        records: impl Fn() -> I,
        decoded: &Decoded,
    ) -> Result<Option<Drift>> {
        let is_row = |record: &Record<'_>| {
            decoded
                .undecodable
                .binary_search_by_key(&record.offset, |it| it.offset)
                .is_err()
        };
        for (part, format, has_skipped) in [
            (
                Part::Key,
                self.relation.key_format,
                decoded.skips_key_fields,
            ),
            (
                Part::Value,
                self.relation.value_format,
                decoded.skips_value_fields,
            ),
        ] {
            let mut drift = None;
            if format.has_schema() {
                drift = self.check_schemas(part, format, &mut records())?;
            } else if self.schema(part).has_connect_types {
                drift = self.check_connect_json(part, &mut records())?;
            }
            let keeps_all_fields = self.schema(part).raw_values == Some(RawValues::All);
            if drift.is_none() && has_skipped && !keeps_all_fields {
                drift = match format {
                    Format::None => self.add_key(&mut records())?,
                    // A JSON schema can allow properties that it does not list.
                    _ => self.check_json(part, format, &mut records().filter(is_row))?,
                };
            }
            if drift.is_some() {
                return Ok(drift);
            }
        }
        for (record, failure) in records().filter(|it| !is_row(it)).zip(&decoded.undecodable) {
            if let Some(drift) = self.check_failure(&record, failure)? {
                return Ok(Some(drift));
            }
        }
        Ok(None)
    }

    fn schema(&self, part: Part) -> &PartSchema {
        match part {
            Part::Key => &self.relation.key_schema,
            Part::Value => &self.relation.value_schema,
        }
    }

    fn schemas(&self, part: Part) -> Schemas {
        self.schemas
            .with_connect_types(self.schema(part).has_connect_types)
    }

    /// Only a malformed record is a bad one. Any other shows that the columns are wrong.
    fn check_failure(&self, record: &Record<'_>, failure: &Undecodable) -> Result<Option<Drift>> {
        if let Some(relation) = self.with_room_for(&failure.unfit) {
            return Ok(Some(Drift::Grown(relation.into())));
        }
        if let Some(relation) = self.with_first_schema(record)? {
            return Ok(Some(Drift::Grown(relation.into())));
        }
        if self.ignores_conflicts {
            return Ok(None);
        }
        if failure.is_misguessed || self.is_well_formed(record)? {
            let remedy = if failure.unfit.field.is_empty() {
                START_ANOTHER_TABLE
            } else {
                CHOOSE_A_TYPE
            };
            return Ok(Some(self.conflict(record, &failure.reason, remedy, true)));
        }
        let reason = "the value has a schema, unlike the earlier ones";
        Ok(self
            .has_first_schema(record)?
            .then(|| self.conflict(record, reason, START_ANOTHER_TABLE, true)))
    }

    /// Widens a sampled column for a number that it could not take.
    fn with_room_for(&self, unfit: &Unfit) -> Option<Relation> {
        let number = unfit.number.as_ref()?;
        let schema = &self.relation.value_schema;
        if !schema.is_sampled
            || self
                .growth(Part::Value, true)
                .is_chosen(&unfit.field.join("."))
        {
            return None;
        }
        let (name, members) = unfit.field.split_first()?;
        let mut relation = self.relation.clone();
        let mut columns = relation.columns.iter_mut();
        let column = columns.find(|it| it.name == *name && it.role == Role::Value)?;
        let field = leaf(&mut column.sql_type, members)?;
        let is_guessed = self.relation.value_format == Format::Json && !schema.has_connect_types;
        *field = match (&*field, type_of_number(number)) {
            (SqlType::BigInt, wider @ (SqlType::Double | SqlType::Decimal(..))) if is_guessed => {
                wider
            }
            (&SqlType::Decimal(precision, scale), _) if is_guessed => {
                let needed = i8::try_from(Digits::of(number).scale()).ok()?;
                let is_wider = scale < needed && needed.unsigned_abs() <= precision;
                is_wider.then_some(SqlType::Decimal(precision, needed))?
            }
            // No DECIMAL holds all values of a number without a precision.
            (&VARIABLE_DECIMAL, _) if schema.has_connect_types => SqlType::String,
            _ => return None,
        };
        Some(relation)
    }

    /// Adds the fields of a record's schema, if the topic has had only text.
    fn with_first_schema(&self, record: &Record<'_>) -> Result<Option<Relation>> {
        let layout = Layout::new(&self.relation, Part::Value)?;
        let has_only_text = layout.raw_column().is_some() && layout.columns.len() == 1;
        if !has_only_text || !self.has_first_schema(record)? {
            return Ok(None);
        }
        let mut sampler = Sampler::default();
        sampler.add(&Record {
            key: None,
            ..*record
        });
        let schemas = self.schemas.with_connect_types(true);
        let sampled = sampler.relation_to_follow(&schemas, &self.relation.topic)?;
        let Some(mut sampled) = sampled.filter(|it| it.wraps_single_value) else {
            return Ok(None);
        };
        let mut relation = self.relation.clone();
        let is_new = |new: &Column| relation.columns.iter().all(|it| it.name != new.name);
        sampled.columns.retain(is_new);
        relation.columns.extend(sampled.columns);
        relation.value_format = sampled.value_format;
        relation.value_schema = PartSchema {
            raw_values: Some(RawValues::WithoutFields),
            ..sampled.value_schema
        };
        keep_first_defaults(&mut relation, &self.schemas)?;
        Ok(Some(relation))
    }

    /// Whether a record of a sampled topic is valid in its own format and schema.
    fn is_well_formed(&self, record: &Record<'_>) -> Result<bool> {
        let lacks_key = record.key.is_none() && self.relation.kind == Kind::Table;
        if lacks_key || !self.relation.value_schema.is_sampled {
            return Ok(false);
        }
        for (part, format) in [
            (Part::Key, self.relation.key_format),
            (Part::Value, self.relation.value_format),
        ] {
            let is_valid = match (bytes_of(record, part), split(record, part)) {
                (None, _) => true,
                (Some(bytes), _) if format == Format::Json => json_object(bytes).is_some(),
                _ if !format.has_schema() => true,
                (_, Some((id, payload))) => self.type_of(part, id, &payload)?.is_some(),
                (_, None) => false,
            };
            if !is_valid {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn has_first_schema(&self, record: &Record<'_>) -> Result<bool> {
        if self.relation.value_format.has_schema() || !self.schemas.is_configured() {
            return Ok(false);
        }
        match split(record, Part::Value) {
            Some((id, payload)) => Ok(self.type_of(Part::Value, id, &payload)?.is_some()),
            None => Ok(false),
        }
    }

    fn conflict(
        &self,
        record: &Record<'_>,
        reason: &str,
        remedy: &str,
        is_of_types: bool,
    ) -> Drift {
        let mut text = format!(
            "the table cannot follow {}-{} at offset {}: {reason}; {remedy}",
            self.relation.topic, record.partition, record.offset
        );
        if is_of_types {
            text += ", or send such records to the error topic with ON_TYPE_CONFLICT='log'";
        }
        Drift::Conflict(text)
    }

    /// Only a conflict of types can be ignored. The decoder would skip the field of any other.
    fn conclude(
        &self,
        record: &Record<'_>,
        place: &str,
        grown: Relation,
        conflicts: &[Conflict],
    ) -> Option<Drift> {
        let is_of_types = |it: &Conflict| matches!(it, Conflict::Type { .. });
        match conflicts
            .iter()
            .find(|it| !self.ignores_conflicts || !is_of_types(it))
        {
            Some(it) => {
                let remedy = match it {
                    Conflict::Type { .. } => CHOOSE_A_TYPE,
                    Conflict::Crowded(_) => KEEP_THE_TEXT,
                    Conflict::Key(_) => START_ANOTHER_TABLE,
                };
                Some(self.conflict(
                    record,
                    &format!("in {place}, {it}"),
                    remedy,
                    is_of_types(it),
                ))
            }
            None => self.if_grown(grown),
        }
    }

    fn if_grown(&self, relation: Relation) -> Option<Drift> {
        let is_renamed = relation.value_schema.renamed != self.relation.value_schema.renamed;
        let is_grown = is_renamed || relation.columns != self.relation.columns;
        is_grown.then(|| Drift::Grown(relation.into()))
    }

    /// The topic has its first key.
    fn add_key(&self, records: &mut dyn Iterator<Item = Record<'_>>) -> Result<Option<Drift>> {
        let mut sampler = Sampler::default();
        records.for_each(|it| sampler.add(&Record { value: None, ..it }));
        let mut relation = self.relation.clone();
        let Some(sampled) = sampler.relation_to_follow(&self.schemas, &relation.topic)? else {
            return Ok(None);
        };
        let keys = sampled
            .keys()
            .filter(|key| self.relation.columns.iter().all(|it| it.name != key.name));
        relation.columns.extend(keys.cloned());
        relation.key_format = sampled.key_format;
        relation.key_schema = sampled.key_schema;
        Ok(self.if_grown(relation))
    }

    fn check_json(
        &self,
        part: Part,
        format: Format,
        records: &mut dyn Iterator<Item = Record<'_>>,
    ) -> Result<Option<Drift>> {
        let mut guesses = Guesses::default();
        let mut first = None;
        for record in records {
            let json = match format {
                Format::Json => bytes_of(&record, part).map(Cow::Borrowed),
                _ => split(&record, part).map(|it| it.1),
            };
            if let Some(json) = json {
                guesses.add(&json);
                first.get_or_insert(record);
            }
        }
        guesses.prepare_to_follow(part);
        let Some((first, found)) = first.zip(guesses.all_fields()) else {
            return Ok(None);
        };
        let (relation, conflicts) = self.grow(part, &found, true)?;
        Ok(self.conclude(&first, "this record or a later one", relation, &conflicts))
    }

    fn check_connect_json(
        &mut self,
        part: Part,
        records: &mut dyn Iterator<Item = Record<'_>>,
    ) -> Result<Option<Drift>> {
        let side = usize::from(part == Part::Value);
        for record in records {
            // The decoder reports a record without a valid schema.
            if let Some((schema, _)) = bytes_of(&record, part).and_then(connect_json::split)
                && schema != self.checked_json[side]
                && let Some(shape) = connect_json::shape(schema)
            {
                let (relation, conflicts) = self.grow(part, &shape.sql_type(), false)?;
                if let Some(drift) = self.conclude(&record, "its schema", relation, &conflicts) {
                    return Ok(Some(drift));
                }
                schema.clone_into(&mut self.checked_json[side]);
            }
        }
        Ok(None)
    }

    fn check_schemas(
        &mut self,
        part: Part,
        format: Format,
        records: &mut dyn Iterator<Item = Record<'_>>,
    ) -> Result<Option<Drift>> {
        let side = usize::from(part == Part::Value);
        let mut previous: Option<(SchemaId, Vec<u8>)> = None;
        for record in records {
            // The decoder reports a record without a schema.
            let Some((id, payload)) = split(&record, part) else {
                continue;
            };
            let message = match format {
                Format::Protobuf => message_indexes(&payload),
                _ => &[],
            };
            if previous
                .as_ref()
                .is_some_and(|it| it.0 == id && it.1 == message)
            {
                continue;
            }
            let key = previous.insert((id, message.to_vec()));
            if self.checked[side].contains(key) {
                continue;
            }
            // Garbage can start like the id of an unrelated schema.
            let Some((found, message)) = self.type_of(part, id, &payload)? else {
                previous = None;
                continue;
            };
            if let Some(drift) = self.check_schema(part, &record, id, found, message.as_deref())? {
                return Ok(Some(drift));
            }
            if MAX_CHECKED <= self.checked[side].len() {
                self.checked[side].clear();
            }
            self.checked[side].insert(key.clone());
        }
        Ok(None)
    }

    /// The type and the Protobuf message of a valid payload.
    fn type_of(
        &self,
        part: Part,
        id: SchemaId,
        payload: &[u8],
    ) -> Result<Option<(SqlType, Option<String>)>> {
        let schema = self
            .schemas
            .find(id)?
            .ok()
            .filter(|it| it.decode(payload, None).is_ok());
        let Some(schema) = schema else {
            return Ok(None);
        };
        let message = schema.split_message(payload).ok().map(|it| it.0);
        let shape = shape_of(&self.schemas(part), &schema, message.as_deref())?;
        Ok(Some((shape.sql_type(), message)))
    }

    fn check_schema(
        &self,
        part: Part,
        record: &Record<'_>,
        id: SchemaId,
        mut found: SqlType,
        message: Option<&str>,
    ) -> Result<Option<Drift>> {
        let layout = Layout::new(&self.relation, part)?;
        // A declaration can omit the key, and can select one message.
        if layout.columns.is_empty() || layout.message().zip(message).is_some_and(|it| it.0 != it.1)
        {
            return Ok(None);
        }
        let mut reader = Reader::new(&self.schemas, &layout).map_err(Error::new)?;
        let writer = self.schemas.find(id)?.map_err(Error::new)?;
        let alignment = reader.align(&writer, message, &mut found)?;
        let (mut relation, mut conflicts) = self.grow(part, &found, false)?;
        if part == Part::Value {
            self.record_history(&mut relation.value_schema, id, alignment, &mut reader)?;
        }
        if let Some(origin) = layout.schema.origin
            && let Ok(schema) = self.schemas.find(origin.into())?
        {
            // The user has chosen these types against the schema that the columns come from.
            let declared = shape_of(&self.schemas(part), &schema, message)?.sql_type();
            let (_, intended) = self.grow(part, &declared, false)?;
            conflicts.retain(|it| !intended.contains(it));
        }
        Ok(self.conclude(record, &format!("schema {id}"), relation, &conflicts))
    }

    /// Notes the names and the defaults that a table needs for the rows that it already has.
    fn record_history(
        &self,
        schema: &mut PartSchema,
        id: SchemaId,
        mut alignment: Alignment,
        reader: &mut Reader,
    ) -> Result<()> {
        for (path, name) in alignment.renamed {
            // Producers with old and new schemas can alternate.
            let current = schema.renamed.get(&path);
            let current_id = current.map(|(id, _)| *id).or(schema.origin);
            if let SchemaId::Id(id) = id
                && current_id.is_some_and(|it| it < id)
                && current.is_none_or(|(_, it)| *it != name)
                && self.is_read(&path)
            {
                schema.renamed.insert(path, (id, name));
            }
        }
        if let SchemaId::Id(id) = id {
            let displaced = alignment.displaced.into_iter();
            schema
                .renamed
                .extend(displaced.map(|(path, name)| (path, (id, name))));
        }
        alignment.added.retain(|it| self.is_read(&it.path));
        if self.relation.value_format == Format::Avro && !alignment.added.is_empty() {
            let versions = reader.avro_versions()?;
            for field in alignment.added {
                field.record_defaults(&versions, &mut schema.defaults);
            }
        }
        Ok(())
    }

    /// Whether the query reads the column at the start of a dotted path.
    fn is_read(&self, path: &str) -> bool {
        let column = path.split_once('.').map_or(path, |(column, _)| column);
        find_name(self.unread.iter().map(String::as_str), column).is_none()
    }

    fn growth(&self, part: Part, is_guessed: bool) -> Growth {
        Growth {
            is_guessed,
            is_identity: part == Part::Key && self.relation.kind == Kind::Table,
            may_replace: part == Part::Value,
            chosen: self
                .relation
                .value_schema
                .chosen_types
                .keys()
                .cloned()
                .collect(),
            conflicts: Vec::new(),
        }
    }

    /// Extends the relation by the type of a whole key or value.
    fn grow(
        &self,
        part: Part,
        found: &SqlType,
        is_guessed: bool,
    ) -> Result<(Relation, Vec<Conflict>)> {
        let mut layout = Layout::new(&self.relation, part)?;
        let mut growth = self.growth(part, is_guessed);
        match found {
            SqlType::Struct(fields) if layout.is_wrapped => {
                let mut fields = fields.clone();
                let names = fields.iter_mut().map(|(name, _)| name).collect();
                avoid_reserved_names(names, |it| {
                    it.starts_with("ROW") && self.is_reserved(it, &role(part))
                });
                fields.retain(|it| !self.is_left_out(&it.0, &role(part)));
                growth.fields(&mut layout.columns, &fields, "");
            }
            // The decoder reports such a record.
            _ if layout.is_wrapped => {}
            _ => {
                let (name, column) = &mut layout.columns[0];
                if !self.unread.contains(name) {
                    growth.value(column, found, name);
                }
            }
        }
        let mut relation = self.relation.clone();
        for (position, (name, sql_type)) in layout.columns.into_iter().enumerate() {
            match layout.indexes.get(position) {
                Some(index) => relation.columns[*index].sql_type = sql_type,
                None => relation.columns.push(Column {
                    name,
                    sql_type,
                    role: role(part),
                }),
            }
        }
        Ok((relation, growth.conflicts))
    }

    fn is_reserved(&self, name: &str, role: &Role) -> bool {
        let mut others = self.relation.columns.iter().filter(|it| it.role != *role);
        PSEUDO_COLUMNS.contains(&name) || others.any(|it| it.name == name)
    }

    fn is_left_out(&self, name: &str, role: &Role) -> bool {
        self.is_reserved(name, role)
            || find_name(self.unread.iter().map(String::as_str), name).is_some()
    }
}
