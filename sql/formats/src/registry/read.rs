//! Decodes Avro and Protobuf with the schema that each record names.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use ottla_schema_client::formats::BranchNames;
use ottla_schema_client::{Format as Language, SchemaId, Value};
use ottla_sql_dialect::{Format, SqlType};

use super::alignment::Alignment;
use super::defaults::FieldVersions;
use super::language::shape_of;
use super::plan::Plan;
use super::resolve::{Defaults, Known, Resolver, same_record};
use super::shape::Shape;
use super::{choose, protobuf, value};
use crate::builder::Fields;
use crate::error::{Converted, Error, Failure, Invalid, Result};
use crate::layout::Layout;
use crate::schemas::{History, Schemas, Shared};

/// The writers' schemas whose plans are kept.
const MAX_WRITERS: usize = 256;

/// Decodes the keys or the values of a topic.
pub struct Reader {
    planner: Planner,
    writers: HashMap<SchemaId, Written>,
    /// The schema of `PROTOBUF_NOSR`, and the plan for it.
    bare: Option<(Shared, Plan)>,
}

/// A writer's schema.
struct Written {
    schema: Shared,
    /// By the name of the Protobuf message, which is `None` for the first one.
    plans: Vec<(Option<String>, Plan)>,
}

struct Planner {
    schemas: Schemas,
    layout: Layout,
    history: History,
}

impl Reader {
    /// It fails if `PROTOBUF_NOSR` cannot represent the columns.
    pub fn new(schemas: &Schemas, layout: &Layout) -> std::result::Result<Reader, String> {
        let mut bare = None;
        if layout.format == Format::BareProtobuf && !layout.columns.is_empty() {
            let schema = choose::bare_schema(layout)?;
            let shape = schema.descriptor(None).map_or(Shape::Any, protobuf::shape);
            let plan = Resolver::new(true).columns(&layout.columns, &shape, &Known::default());
            bare = Some((schema, plan));
        }
        Ok(Reader {
            planner: Planner {
                schemas: schemas.with_connect_types(layout.schema.has_connect_types),
                layout: layout.clone(),
                history: History::new(&layout.subject),
            },
            writers: HashMap::new(),
            bare,
        })
    }

    /// Appends row number `row` to the columns that the payload has.
    pub fn read(
        &mut self,
        (id, payload): (SchemaId, &[u8]),
        columns: &mut Fields,
        row: usize,
    ) -> std::result::Result<(), Failure> {
        if MAX_WRITERS < self.writers.len() {
            self.writers.clear();
        }
        let Written { schema, plans } = match self.writers.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Written {
                schema: self.planner.schemas.find(id)??,
                plans: Vec::new(),
            }),
        };
        let malformed = |it| Invalid::new(format_args!("with schema {id}: {it}"));
        let decoded = schema.decode_named(payload, None, BranchNames::Always);
        let decoded = decoded.map_err(malformed)?;
        let mut message = None;
        if schema.format() == Language::Protobuf && payload.first() != Some(&0) {
            message = Some(schema.split_message(payload).map_err(malformed)?.0);
        }
        let position = plans.iter().position(|it| it.0 == message);
        let position = position.unwrap_or(plans.len());
        if position == plans.len() {
            let plan = self.planner.plan(schema, message.as_deref())?;
            plans.push((message, plan));
        }
        Ok(self
            .planner
            .push(&decoded, &plans[position].1, columns, row)?)
    }

    /// Compares a writer's schema with the columns. See [`Alignment::of`].
    pub fn align(
        &mut self,
        writer: &Shared,
        message: Option<&str>,
        found: &mut SqlType,
    ) -> Result<Alignment> {
        let plan = self.planner.plan(writer, message)?;
        let layout = &self.planner.layout;
        let prefix = prefix(layout);
        Ok(Alignment::of(&plan, &layout.sql_type(), found, &prefix))
    }

    /// The subject's Avro schemas, the newest first.
    pub fn avro_versions(&mut self) -> Result<Vec<Shape>> {
        let schemas = &self.planner.schemas;
        let mut shapes = Vec::new();
        for (_, schema) in self.planner.history.load(schemas)? {
            if schema.format() == Language::Avro {
                shapes.push(shape_of(schemas, &schema, None)?);
            }
        }
        Ok(shapes)
    }

    /// The first default of each Avro field whose default has changed since.
    pub fn changed_defaults(&mut self) -> Result<Defaults> {
        let versions = self.avro_versions()?;
        let mut defaults = Defaults::new();
        for (name, column) in &self.planner.layout.columns {
            FieldVersions::of(&versions, name).record(name, column, true, &mut defaults);
        }
        Ok(defaults)
    }

    /// Like [`Reader::read`], for a message in the format `PROTOBUF_NOSR`.
    pub fn read_bare(&self, bytes: &[u8], columns: &mut Fields, row: usize) -> Converted {
        let (schema, plan) = self.bare.as_ref().expect("the format has columns");
        if bytes.first() == Some(&0) {
            return Err(Invalid::new(
                "it starts with a schema id: use the format PROTOBUF",
            ));
        }
        // The zero selects the first message.
        let decoded = schema.decode(&[&[0], bytes].concat(), None);
        self.planner
            .push(&decoded.map_err(Invalid::new)?, plan, columns, row)
    }
}

/// The start of the dotted paths of a schema's fields.
fn prefix(layout: &Layout) -> String {
    match layout.is_wrapped {
        true => String::new(),
        false => format!("{}.", layout.columns[0].0),
    }
}

impl Planner {
    fn push(&self, decoded: &Value, plan: &Plan, columns: &mut Fields, row: usize) -> Converted {
        match self.layout.is_wrapped {
            true => value::push_columns(decoded, plan, columns, row),
            false => (columns.fill(0, row, |it| value::push(decoded, plan, it))).map(drop),
        }
    }

    /// Requests the declaration's schema, and the subject's versions if that is not enough.
    fn plan(&mut self, writer: &Shared, message: Option<&str>) -> Result<Plan> {
        let language = writer.format();
        if language == Language::Json {
            return Ok(Plan::Coerce);
        }
        let descriptor = writer.descriptor(message);
        let message = descriptor.as_ref().map(|it| it.full_name());
        let shape = shape_of(&self.schemas, writer, message)?;
        let origin = self
            .layout
            .schema
            .origin
            .map(|id| self.schemas.find(id.into()));
        // Without the declaration's schema, which may be deleted, the subject's versions remain.
        let origin = origin.transpose()?.and_then(std::result::Result::ok);
        let origin = origin.filter(|it| it.format() == language);
        let declared = origin
            .as_ref()
            .map(|it| shape_of(&self.schemas, it, message));
        let declared = declared.transpose()?;
        let mut resolver = Resolver::new(language == Language::Protobuf);
        resolver.fields = (self.layout.schema.stated.fields).or(self.layout.schema.default_fields);
        resolver.has_origin = declared.is_some();
        resolver.defaults.clone_from(&self.layout.schema.defaults);
        resolver.prefix = prefix(&self.layout);
        let mut others = Vec::new();
        let mut plan = self.resolve(&mut resolver, &shape, declared.as_ref(), &others);
        if resolver.needs_history {
            for (_, schema) in self.history.load(&self.schemas)? {
                if schema.format() == language {
                    others.push(shape_of(&self.schemas, &schema, message)?);
                }
            }
            resolver.ambiguous = None;
            plan = self.resolve(&mut resolver, &shape, declared.as_ref(), &others);
        }
        if let Some((message, column)) = &resolver.ambiguous {
            return Err(self.ambiguity(message, column));
        }
        let (Shape::Record(record), Plan::Record(steps)) = (&shape, &plan) else {
            return Ok(plan);
        };
        let is_empty = steps.members.iter().all(|it| it.1.is_empty());
        let versions = declared.iter().chain(&others);
        let mut versions = versions.filter(|it| same_record(it, record, false).is_some());
        let columns = &self.layout.columns;
        let has_column = |shape: &Shape| columns.iter().any(|it| shape.field(&it.0).is_some());
        let is_unrelated = is_empty && self.layout.is_wrapped && !versions.any(has_column);
        Ok(match self.intended(writer, origin.as_ref(), is_unrelated) {
            Some(name) if name != record.name => Plan::Reject(format!(
                "the record has the type {}, and the columns are those of {name}",
                record.name
            )),
            _ => plan,
        })
    }

    /// It stops the query, because all later records would be bad records.
    fn ambiguity(&self, message: &str, column: &str) -> Error {
        let (subject, part) = (&self.layout.subject, self.layout.noun().to_uppercase());
        Error::new(format!(
            "the name and the number of field {column} disagree between the versions of message \
             {message} in subject {subject}: declare the topic with {part}_PROTOBUF_FIELDS='NAME' \
             if a connector numbers its fields by position, or with 'NUMBER' if they were renamed, \
             and then replace the queries that read it"
        ))
    }

    fn resolve(
        &self,
        resolver: &mut Resolver,
        writer: &Shape,
        declared: Option<&Shape>,
        others: &[Shape],
    ) -> Plan {
        let others = others.iter().collect();
        let known = Known { declared, others };
        match self.layout.is_wrapped {
            true => resolver.columns(&self.layout.columns, writer, &known),
            false => resolver.value(&self.layout.columns[0].1, writer, &known),
        }
    }

    /// The only type of records that are rows, if there is one. `is_unrelated` means that no
    /// version of the writer's type has any of the columns, which would give a row of nulls.
    fn intended(
        &self,
        writer: &Shared,
        origin: Option<&Shared>,
        is_unrelated: bool,
    ) -> Option<String> {
        let layout = &self.layout;
        if let Some(named) = layout.message().and_then(|it| writer.descriptor(Some(it))) {
            return Some(named.full_name().to_owned());
        } else if !is_unrelated || layout.schema.is_sampled {
            return None;
        } else if writer.format() == Language::Avro {
            return origin?.record_name();
        }
        let files = origin.into_iter().chain([writer]);
        let mut best = files.filter_map(|it| protobuf::message_for(it, layout));
        let best = best.find(|it| 0 < protobuf::matching_columns(it, layout))?;
        Some(best.full_name().to_owned())
    }
}
