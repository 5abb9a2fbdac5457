//! Creates a table for a writer, and adapts an existing one to it.

use std::collections::BTreeMap;

use datafusion::arrow::datatypes::{DataType, Fields};

use crate::catalog::Catalog;
use crate::error::Result;
use crate::format::{
    Bindings, Evolution, Field, MAIN, Metadata, PartitionSpec, Predecessors, Properties, Schema,
    Update,
};
use crate::ledger::Ledger;
use crate::lineage::is_of_old_release;
use crate::mapping::Mapping;
use crate::place;
use crate::position::Position;
use crate::rewrite::Rewrite;
use crate::rows::{Backfill, Conversion, NameMapping, Restore, field_id};
use crate::settings::{self, LOWER_CASE, MERGE_COLUMNS, Settings};
use crate::snapshot::{self, Change};
use crate::table::{Table, now_ms};

/// A writer's requirements on its table.
#[derive(Clone, Debug)]
pub struct Definition {
    /// The columns of its rows.
    pub columns: Fields,
    /// The columns that identify a row. A writer that only appends has none.
    pub keys: Vec<String>,
    /// The partitioning, such as `day(placed)`. With `None`, a table keeps its own.
    pub partitioned_by: Option<String>,
    /// The partitioning of a new table without `partitioned_by`.
    pub default_partitioning: String,
    /// The table properties to set.
    pub properties: BTreeMap<String, String>,
    /// The new name of each field that its schema has renamed, by its dotted path in `columns`.
    pub new_names: BTreeMap<String, String>,
    /// The values of new and changed fields in the rows that the table already has.
    pub backfill: Backfill,
}

/// The columns that a table needs for a writer.
struct Evolved {
    columns: Vec<Field>,
    /// The writer's columns, with the ids of their places.
    written: Fields,
    evolution: Evolution,
}

impl Definition {
    /// Checks all that does not depend on an existing table.
    pub fn validate(&self) -> Result {
        self.updates(&Metadata::new(String::new()), false).map(drop)
    }

    /// Checks that [`Definition::adapt`] can succeed, without changing the table.
    pub fn check(&self, table: &Table) -> Result {
        self.updates(table.metadata(), false).map(drop)
    }

    /// Creates an empty table, or loads the one that another writer has just created.
    pub fn create(&self, catalog: &Catalog, name: &str) -> Result<Table> {
        self.try_create(catalog, name)
            .or_else(|error| Table::load(catalog, name)?.ok_or(error))
    }

    fn try_create(&self, catalog: &Catalog, name: &str) -> Result<Table> {
        let mut metadata = Metadata::new(place::choose(catalog, name)?);
        metadata.last_updated_ms = now_ms();
        metadata
            .properties
            .extend(Settings::INITIAL.map(|(name, value)| (name.into(), value.into())));
        if catalog.needs_lower_case() {
            metadata.properties.insert(LOWER_CASE.into(), "true".into());
        }
        for update in self.updates(&metadata, false)? {
            update.apply(&mut metadata);
        }
        // A catalog may assign other ids, so the first adaptation binds the fields.
        metadata.properties.remove(Bindings::PROPERTY);
        Table::new(catalog, name, catalog.create(name, metadata)?)
    }

    /// In one commit, adds, renames and converts fields, and sets the partitioning and the
    /// properties. It can take long, and passes its progress to `report`. Returns the notes for a user.
    ///
    /// The table's position is known, and no staged file waits for its publication.
    pub fn adapt(
        &self,
        table: &mut Table,
        restore: &Restore<'_>,
        report: fn(&str),
    ) -> Result<Vec<String>> {
        let metadata = table.metadata();
        let Evolved {
            columns,
            written,
            mut evolution,
        } = self.evolve(metadata, false)?;
        let mut updates = self.updates(metadata, false)?;
        let predecessors = &evolution.predecessors;
        let conversion = Conversion::of_files(&self.backfill, &written, predecessors.clone());
        let is_switch = *predecessors != Predecessors::of(metadata)?
            || conversion.has_default_after(metadata.last_column_id);
        let name_mapping = name_mapping(metadata, columns, predecessors);
        if metadata.current_snapshot_id.is_some() && (is_switch || table.may_lack_rewrite()) {
            let rewrite = Rewrite {
                conversion: &conversion,
                restore,
                written: &written,
                bindings: &evolution.bindings,
                predecessors,
                is_switch,
                later_properties: name_mapping,
                report,
            };
            rewrite.commit(table, &updates)?;
        } else if !updates.is_empty() {
            updates.extend((!name_mapping.is_empty()).then_some(Update::SetProperties {
                updates: name_mapping,
            }));
            table.commit_updates(updates)?;
        }
        if is_switch {
            let notes = side_effects(table.metadata(), predecessors);
            evolution.notes.extend(notes);
        }
        let splits = evolution.splits.iter().map(|it| {
            format!(
                "{it}, so a query of one misses values: to merge them, pass --merge-columns to \
                 sync, or add {MERGE_COLUMNS}=true to the sink's TABLE_PROPERTIES"
            )
        });
        Ok(splits.chain(evolution.notes).collect())
    }

    /// The places of the writer's fields in a table that has been adapted to it at some time.
    pub fn mapping(&self, table: &Table) -> Result<Mapping> {
        let metadata = table.metadata();
        // Nothing is committed, so each replacement only stands for a conversion.
        let evolution = Evolution {
            merges: false,
            pinned: Default::default(),
            protects_drops: false,
            ..self.evolution(metadata, false)?
        };
        let Evolved {
            written,
            mut evolution,
            ..
        } = self.run(evolution, metadata)?;
        let back = evolution
            .predecessors
            .inverse_after(metadata.last_column_id);
        for (stored, imagined) in back.pairs() {
            evolution.bindings.replace(imagined, stored);
        }
        let conversion = (back != Predecessors::default())
            .then(|| Conversion::lenient(self.backfill.cast, back));
        Ok(Mapping::new(written, table.schema(), evolution, conversion))
    }

    /// In one commit, makes `sink` the table's sink, and removes all rows. If it `replaces` the
    /// columns too, their types can change in any way.
    pub fn claim(&self, table: &mut Table, sink: &str, replaces: bool) -> Result {
        place::check_unshared(table)?;
        let mut updates = self.updates(table.metadata(), replaces)?;
        let mut adapted = table.metadata().clone();
        for update in updates.clone() {
            update.apply(&mut adapted);
        }
        let ledger = Ledger {
            sink: sink.to_owned(),
            sequence: 0,
        };
        let mut change = Change::to(&Position {
            ledger,
            ..Position::default()
        });
        change.truncates = true;
        updates.extend(snapshot::write(table, change, adapted.current_schema_id)?);
        table.commit_updates(updates)
    }

    fn evolve(&self, table: &Metadata, replaces: bool) -> Result<Evolved> {
        self.run(self.evolution(table, replaces)?, table)
    }

    fn evolution(&self, table: &Metadata, replaces: bool) -> Result<Evolution> {
        let properties = match self.properties.contains_key(LOWER_CASE) {
            true => &self.properties,
            false => &table.properties,
        };
        let mut evolution = Evolution {
            lowers_names: settings::lowers_names(properties)?,
            last_id: table.last_column_id,
            replaces,
            keys: self.keys.clone(),
            has_rows: table.total_records() != Some(0),
            new_names: self.new_names.clone(),
            merges: settings::merges_columns(&self.properties)?,
            referenced: table.referenced_ids(),
            pinned: table.pinned_ids(),
            protects_drops: true,
            ..Evolution::default()
        };
        if !replaces {
            evolution.predecessors = Predecessors::of(table)?;
            match Bindings::of(table)? {
                Some(bindings) => evolution.bindings = bindings,
                None if is_of_old_release(table) => {
                    evolution.former_names = Bindings::of_all_names(table)
                }
                None => {}
            }
        }
        Ok(evolution)
    }

    fn run(&self, mut evolution: Evolution, table: &Metadata) -> Result<Evolved> {
        let mut columns = match table.schemas.is_empty() {
            true => Vec::new(),
            false => table.schema().fields.clone(),
        };
        let written = evolution.columns(&mut columns, &self.columns)?;
        Ok(Evolved {
            columns,
            written,
            evolution,
        })
    }

    fn updates(&self, table: &Metadata, replaces: bool) -> Result<Vec<Update>> {
        Settings::check(&self.properties)?;
        let mut properties = table.properties.clone();
        properties.extend(self.properties.clone());
        settings::check_writes(&properties)?;
        let Evolved {
            columns,
            written,
            evolution,
        } = self.evolve(table, replaces)?;
        let mut updates = Vec::new();
        let schema = update_schema(table, columns, &evolution, &mut updates);
        let current = table
            .partition_specs
            .iter()
            .find(|it| it.spec_id == table.default_spec_id);
        let needs_spec = current.is_none_or(|it| replaces && it.bind(&schema).is_err());
        let default = needs_spec.then_some(&self.default_partitioning);
        let places = places(&written, "", &evolution.predecessors);
        let known = &table.partition_specs;
        let last_id = table.last_partition_id;
        // A column that its field has left gets only nulls, which would all share one partition.
        let successor = |id| evolution.predecessors.successor(id);
        let spec = match self.partitioned_by.as_ref().or(default) {
            Some(text) => Some(PartitionSpec::parse(
                text, &schema, &places, known, last_id,
            )?),
            None => current.and_then(|it| it.follow(&schema, successor, known, last_id)),
        };
        if let Some(spec) = spec {
            if !table.partition_specs.contains(&spec) {
                updates.push(Update::AddSpec { spec });
                updates.push(Update::SetDefaultSpec {
                    spec_id: Update::ADDED,
                });
            } else if spec.spec_id != table.default_spec_id {
                updates.push(Update::SetDefaultSpec {
                    spec_id: spec.spec_id,
                });
            }
        }
        let mut changed = Properties::new();
        if !table.schemas.is_empty() {
            changed =
                settings::follow_renames(&table.properties, table.schema(), &schema, successor);
        }
        changed.extend(self.properties.clone());
        changed.insert(Bindings::PROPERTY.to_owned(), evolution.bindings.to_json());
        if evolution.predecessors != Predecessors::of(table).unwrap_or_default() {
            let json = evolution.predecessors.to_json();
            changed.insert(Predecessors::PROPERTY.to_owned(), json);
        }
        changed.retain(|name, value| table.properties.get(name) != Some(value));
        if !changed.is_empty() {
            updates.push(Update::SetProperties { updates: changed });
        }
        Ok(updates)
    }
}

/// The property with which engines read imported files, if the table has it and gets new columns.
fn name_mapping(table: &Metadata, fields: Vec<Field>, predecessors: &Predecessors) -> Properties {
    let stored = table.json_property::<NameMapping>(NameMapping::PROPERTY);
    let stored = stored.ok().flatten();
    let Some(stored) = stored.filter(|_| fields != table.schema().fields) else {
        return Properties::new();
    };
    let fields: Vec<_> = fields.iter().map(|it| it.to_arrow().into()).collect();
    let json = serde_json::json!(stored.follow(&fields, predecessors));
    [(NameMapping::PROPERTY.to_owned(), json.to_string())].into()
}

/// Notes on the parts of a table that could not follow a switch.
fn side_effects(table: &Metadata, predecessors: &Predecessors) -> Vec<String> {
    let mut notes = Vec::new();
    let specs = table.partition_specs.iter();
    let current = specs.filter(|it| it.spec_id == table.default_spec_id);
    for field in current.flat_map(|it| &it.fields) {
        if predecessors.is_replaced(field.source_id) {
            notes.push(format!(
                "the partition field {} is null from now on, because {} does not take its \
                 column's new type: choose another partitioning",
                field.name, field.transform
            ));
        }
    }
    for (name, reference) in &table.refs {
        if name != MAIN && reference.kind == "branch" {
            notes.push(format!(
                "the files of branch {name} are not converted, so the changed columns are null there"
            ));
        }
    }
    notes
}

/// For the dotted path of each of the writer's fields: the ids of the table's field and of its
/// predecessors, the newest first.
fn places(
    written: &Fields,
    prefix: &str,
    predecessors: &Predecessors,
) -> BTreeMap<String, Vec<i32>> {
    let mut all = BTreeMap::new();
    for field in written {
        let path = format!("{prefix}{}", field.name());
        match field.data_type() {
            DataType::Struct(members) => {
                all.extend(places(members, &format!("{path}."), predecessors))
            }
            _ => all.extend(field_id(field).map(|id| {
                let former = predecessors.of_field(id).iter().rev().copied();
                (path, [id].into_iter().chain(former).collect())
            })),
        }
    }
    all
}

fn update_schema(
    table: &Metadata,
    fields: Vec<Field>,
    evolution: &Evolution,
    updates: &mut Vec<Update>,
) -> Schema {
    let mut schema = match table.schemas.is_empty() {
        true => Schema::default(),
        false => table.schema().clone(),
    };
    if fields == schema.fields {
        return schema;
    }
    if let Some(earlier) = table.schemas.iter().find(|it| it.fields == fields) {
        updates.push(Update::SetCurrentSchema {
            schema_id: earlier.schema_id,
        });
        return earlier.clone();
    }
    schema.fields = fields;
    let next_ids = table.schemas.iter().map(|it| it.schema_id + 1);
    schema.schema_id = next_ids.max().unwrap_or(0);
    if evolution.replaces {
        schema.identifier_field_ids = None;
    }
    updates.push(Update::AddSchema {
        schema: schema.clone(),
        last_column_id: evolution.last_id,
    });
    updates.push(Update::SetCurrentSchema {
        schema_id: Update::ADDED,
    });
    schema
}
