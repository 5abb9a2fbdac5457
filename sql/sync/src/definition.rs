//! Creates the table and the sink of a `sync`, or finds those of an earlier one.
//!
//! The sink is named after the table's id. So the same table continues from any machine, and a
//! deleted table starts again with a new sink. If the cluster has no such sink, the table's history
//! supplies its definition, and a new query succeeds the table's last one.

use std::ops::Range;

use ottla_cli::{Context, Error, Result};
use ottla_client::admin::TopicDescription;
use ottla_sql_dialect::{
    Catalog, Change, Control, Destination, Persist, Query, Statement, StreamingPlan, parse,
    plan_persistent,
};
use ottla_sql_iceberg::{LiveFile, MERGE_COLUMNS, Position, Table};
use ottla_sql_query::{CatalogTopic, Cluster, Recipe, Resources};
use ottla_sql_sink::Targets;
use ottla_sql_sink::iceberg::{Era, TableLayout, note_unselected_defaults, position_of, query_of};
use tokio::task::block_in_place;

use crate::args::{Sync, TARGET, lake};
use crate::foreign_types::foreign_types;
use crate::reset;
use crate::source::{AS, Source, mode_of, with_types};
use crate::takeover::{self, Takeover};

const SINK_PREFIX: &str = "SYNC_";
const ANOTHER_TABLE: &str = "Choose another --table, or discard this one's rows with --reset.";
const TAKE_OVER: &str =
    "To keep its rows and continue after them, pass --take-over-at or --take-over-from.";

pub(crate) enum Defined {
    Sink(Box<Table>, Box<Query>),
    /// The topic does not reveal its columns yet.
    NoColumns,
    DryRun,
}

/// The past of an existing table.
#[derive(Default)]
struct Past {
    /// The query of its sync, from the catalog or else from the table.
    query: Option<Query>,
    /// Whether that query is in the catalog.
    is_stored: bool,
    /// `None` if nothing proves the position.
    position: Option<Position>,
    /// The id of the topic that its offsets refer to.
    topic_id: Option<String>,
}

pub(crate) struct Definer<'a> {
    pub cx: &'a Context,
    pub args: &'a Sync,
    pub cluster: &'a Cluster,
    pub resources: &'a Resources,
    pub targets: &'a Targets,
}

fn sink_name(table: &Table) -> String {
    let id: String = table
        .uuid()
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .collect();
    // The start of an id can be a time.
    format!(
        "{SINK_PREFIX}{}",
        id[id.len().saturating_sub(12)..].to_ascii_uppercase()
    )
}

fn sink_of<'a>(catalog: &'a Catalog, table: &Table) -> Option<&'a Query> {
    let name = sink_name(table);
    catalog.queries().find(|it| it.name == name)
}

/// The query in the catalog, if it has the table or is about to take it.
fn owner_of<'a>(catalog: &'a Catalog, table: &Table) -> Result<Option<&'a Query>> {
    let owner = table.ledger().map_err(Error::failed)?.sink;
    let owns = |query: &&Query| {
        let succeeds = query
            .iceberg()
            .is_some_and(|it| it.succeeds.as_ref() == Some(&owner));
        owner.is_empty() || query_of(&owner) == query.id || succeeds
    };
    Ok(sink_of(catalog, table).filter(owns))
}

/// A reset is also the remedy for a table that cannot be read, so this ignores errors.
fn query_before_reset(
    catalog: &Catalog,
    table: &mut Table,
    topic: &TopicDescription,
) -> Option<Query> {
    let past = Past::of(catalog, table, &topic.name).ok();
    let query = past
        .and_then(|it| it.query)
        .or(sink_of(catalog, table).cloned());
    query.filter(|it| it.sources[0].topic == topic.name)
}

impl Past {
    fn of(catalog: &Catalog, table: &mut Table, topic: &str) -> Result<Past> {
        let stored = owner_of(catalog, table)?.cloned();
        let position = position_of(table).map_err(Error::failed)?;
        let latest = position
            .clone()
            .map_or_else(|| table.latest_position(), Ok)
            .map_err(Error::failed)?;
        let era = Era::latest(table, &latest).map_err(Error::failed)?;
        let recipe: Option<Recipe> = era.and_then(|it| serde_json::from_value(it.query).ok());
        let recorded_id = recipe.as_ref().and_then(|it| it.topic_ids.get(topic));
        Ok(Past {
            topic_id: latest.topic_ids.get(topic).or(recorded_id).cloned(),
            is_stored: stored.is_some(),
            query: stored.or(recipe
                .map(|it| it.query)
                .filter(|it| it.name.starts_with(SINK_PREFIX))),
            position,
        })
    }
}

impl Definer<'_> {
    /// `stored` has the topic's offsets.
    pub async fn define(
        &self,
        described: &TopicDescription,
        stored: &[Range<i64>],
    ) -> Result<Defined> {
        let args = self.args;
        let mut table = args.place.load(self.targets)?;
        let mut topic = CatalogTopic::new(self.cluster);
        topic.refresh().await.map_err(Error::failed)?;
        let flag = takeover::requested(args, table.as_ref());
        let source = match &mut table {
            Some(table) if args.reset => {
                let earlier =
                    block_in_place(|| query_before_reset(topic.catalog(), table, described));
                Source::infer(self.cluster, args, earlier.as_ref()).await?
            }
            Some(table) => {
                self.source_for(topic.catalog(), table, described, flag.is_some())
                    .await?
            }
            None if flag.is_some() => {
                return Err(Error::failed(format!(
                    "there is no table {} to take over",
                    args.place.table()
                )));
            }
            None => Source::infer(self.cluster, args, None).await?,
        };
        let Some(source) = source else {
            return Ok(Defined::NoColumns);
        };
        let (_, _, layout) = self.plan("SYNC", &source)?;
        if table.is_none() || args.reset {
            layout.table.validate().map_err(Error::usage)?;
        }
        match &mut table {
            None if args.dry_run => return Ok(Defined::DryRun),
            None => {}
            Some(table) if args.reset => {
                let confirmed = reset::confirm(self.cx, self.cluster, args, table, described);
                if !confirmed.await? {
                    return Ok(Defined::DryRun);
                }
            }
            Some(table) => {
                layout.table.check(table).map_err(Error::usage)?;
                if let Some(flag) = flag {
                    Takeover::new(self.cluster, args, flag, table, stored)
                        .await?
                        .commit(table, described)?;
                }
            }
        }
        if table.is_none() || args.reset {
            self.announce(topic.catalog(), &layout);
        }
        for warning in topic
            .prepare(&[&args.place.topic])
            .await
            .map_err(Error::failed)?
        {
            self.cx.out.warn(warning);
        }
        let create = || layout.table.create(lake(self.targets), args.place.table());
        let table = table
            .map_or_else(|| block_in_place(create), Ok)
            .map_err(Error::failed)?;
        let query = self.store(&mut topic, &table, source).await?;
        Ok(Defined::Sink(table.into(), query.into()))
    }

    /// Shows what the sample has decided, and whether a lake may be missing.
    fn announce(&self, catalog: &Catalog, layout: &TableLayout) {
        let name = self.args.place.table();
        let columns: Vec<&str> = layout
            .table
            .columns
            .iter()
            .map(|it| it.name().as_str())
            .collect();
        self.cx.out.note(format!(
            "Table {name} starts with the columns {}.",
            columns.join(", ")
        ));
        let other = catalog
            .queries()
            .find(|it| it.sink.as_ref().is_some_and(|it| it.table == name));
        if let Some(other) = other
            && !self.args.reset
        {
            self.cx.out.warn(format!(
                "the sink {} has written a table {name} that is not in this lake; if you have \
                 deleted that table, run: ottla sql --service {} 'DROP SINK {0}'",
                other.name,
                self.cluster.service()
            ));
        }
    }

    /// The source that continues an existing table, with the types of other engines' columns.
    async fn source_for(
        &self,
        catalog: &Catalog,
        table: &mut Table,
        topic: &TopicDescription,
        takes_over: bool,
    ) -> Result<Option<Source>> {
        let past = block_in_place(|| Past::of(catalog, table, &topic.name))?;
        block_in_place(|| self.check_past(&past, table, topic, takes_over))?;
        let source = match &past.query {
            Some(query) => Some(self.earlier_source(query)?),
            None => Source::infer(self.cluster, self.args, None).await?,
        };
        let Some(mut source) = source else {
            return Ok(None);
        };
        let (_, _, layout) = self.plan("SYNC", &source)?;
        let foreign = table.foreign_fields().map_err(Error::failed)?;
        // A column that is added later may be one that another engine fills.
        for field in foreign_types(&foreign, &layout.table.columns, past.query.is_none()) {
            let is_overridden = self
                .args
                .types
                .iter()
                .any(|it| it.path.eq_ignore_ascii_case(&field.path));
            // Only JSON can get a field that its sample lacks.
            if !is_overridden && let Ok(relation) = with_types(source.relation.clone(), &[field]) {
                source.relation = relation;
            }
        }
        Ok(Some(source))
    }

    /// Fails unless it is known where in the topic the table's rows end.
    fn check_past(
        &self,
        past: &Past,
        table: &mut Table,
        topic: &TopicDescription,
        takes_over: bool,
    ) -> Result {
        let name = self.args.place.table();
        let has_topic = past.topic_id.as_ref() == Some(&topic.id);
        if takes_over {
            if past.query.is_some() && past.position.is_some() && has_topic {
                let why = format!(
                    "table {name} already has the offsets of topic {}",
                    topic.name
                );
                return Err(Error::usage(why).hint("Remove the flag for the takeover."));
            }
            return Ok(());
        }
        if past.is_stored {
            return Ok(());
        }
        let position = table.latest_position().map_err(Error::failed)?;
        let is_taken_over = query_of(&position.ledger.sink) == takeover::SINK && has_topic;
        let is_unused = position.ledger.sequence == 0
            && LiveFile::all(table).map_err(Error::failed)?.is_empty();
        if past.query.is_none() && !is_taken_over && !is_unused {
            let error = Error::failed(format!(
                "table {name} was not written by a sync, or has lost its history"
            ));
            return Err(error.hint(TAKE_OVER).hint(ANOTHER_TABLE));
        }
        // A sync that has the wrong cluster must not take the table from the right one.
        if past.topic_id.is_some() && !has_topic && !self.args.skip_gaps {
            return Err(Error::failed(format!(
                "table {name} has records of another topic named {}: that one was deleted, or is in another cluster",
                topic.name
            )).hint(TAKE_OVER).hint("To add all records of this topic, pass --skip-gaps."));
        }
        Ok(())
    }

    fn earlier_source(&self, query: &Query) -> Result<Source> {
        let relation = &query.sources[0];
        let difference = if relation.topic != self.args.place.topic {
            format!("has the records of topic {}", relation.topic)
        } else if self.args.mode.is_some_and(|it| it != mode_of(relation)) {
            "has another --mode".to_owned()
        } else if let Some(source) = Source::of(self.cluster, query, self.args)? {
            self.warn_of_unused_types(&source);
            return Ok(source);
        } else {
            "has a sink that a SQL statement has replaced".to_owned()
        };
        Err(
            Error::usage(format!("table {} {difference}", self.args.place.table()))
                .hint(ANOTHER_TABLE),
        )
    }

    fn warn_of_unused_types(&self, source: &Source) {
        let typed = with_types(source.relation.clone(), &self.args.types);
        if typed.is_ok_and(|it| it.columns != source.relation.columns) {
            self.cx.out.note(format!(
                "Table {} keeps its types, unless it stops at one. To change them, run sync for \
                 it without --pattern.",
                self.args.place.table()
            ));
        }
    }

    fn plan(
        &self,
        sink: &str,
        source: &Source,
    ) -> Result<(Box<Persist>, StreamingPlan, TableLayout)> {
        let args = self.args;
        let merges = args.merge_columns.then(|| format!("{MERGE_COLUMNS}=true"));
        let table_properties = [&args.properties[..], merges.as_slice()].concat().join(",");
        let mut properties = vec![
            ("TARGET", TARGET),
            ("TABLE", args.place.table()),
            ("TABLE_FORMAT", "ICEBERG"),
            ("ON_ERROR", args.on_error.as_deref().unwrap_or("log")),
            ("ON_TYPE_CONFLICT", &args.on_type_conflict),
        ];
        properties.extend(
            args.partition_by
                .as_deref()
                .map(|it| ("PARTITIONED_BY", it)),
        );
        if !table_properties.is_empty() {
            properties.push(("TABLE_PROPERTIES", &table_properties));
        }
        let properties = properties
            .iter()
            .map(|(name, value)| format!("{name}='{}'", value.replace('\'', "''")));
        let properties = properties.collect::<Vec<_>>().join(", ");
        let sql = format!(
            "CREATE OR REPLACE SINK {sink} WITH ({properties}{AS}{}",
            source.select
        );
        let Statement::Persist(statement) = parse(&sql).map_err(Error::usage)? else {
            unreachable!("the statement creates a sink");
        };
        let state = self.resources.state().map_err(Error::failed)?;
        let sources = std::slice::from_ref(&source.relation);
        let plan = plan_persistent(&state, &statement, sources, &Catalog::default())
            .map_err(Error::failed)?;
        let Destination::Sink(sink) = &statement.into else {
            unreachable!("the statement creates a sink");
        };
        let iceberg = sink
            .iceberg
            .as_ref()
            .expect("the statement has that format");
        let layout = TableLayout::new(&plan, iceberg).map_err(Error::usage)?;
        Ok((statement, plan, layout))
    }

    /// The change that stores the sink. It has a new query unless the table's present one continues.
    fn change(&self, catalog: &Catalog, table: &Table, source: Source) -> Result<(Change, String)> {
        let (mut statement, plan, _) = self.plan(&sink_name(table), &source)?;
        let continued = owner_of(catalog, table)?
            .filter(|_| !self.args.reset)
            .cloned();
        statement.reset = continued.is_none();
        let mut catalog = catalog.clone();
        if let Some(mut query) = continued {
            // The sink is named after the table's id, so another name means that it was renamed.
            table
                .name()
                .clone_into(&mut query.sink.as_mut().expect("the query is a sink").table);
            catalog.replace_query(query.revision, query);
        }
        let mut relation = source.relation;
        note_unselected_defaults(&mut relation, &plan);
        let change = catalog.persist(&statement, vec![relation], plan.output);
        let mut change = change
            .map_err(Error::failed)?
            .expect("the statement has OR REPLACE");
        if let Change::Create {
            query: Some(query), ..
        } = &mut change
            && let Some(iceberg) = query.iceberg_mut().filter(|_| statement.reset)
        {
            iceberg.resets = self.args.reset;
            iceberg.succeeds = Some(table.ledger().map_err(Error::failed)?.sink);
        }
        Ok((change, statement.sql))
    }

    async fn store(
        &self,
        topic: &mut CatalogTopic,
        table: &Table,
        source: Source,
    ) -> Result<Query> {
        let is_new = sink_of(topic.catalog(), table).is_none();
        let (change, sql) = self.change(topic.catalog(), table, source)?;
        let mut outcome = Ok(());
        if !topic.catalog().has_already(&change) {
            outcome = topic.append(&change).await.map_err(Error::failed)?;
        }
        // Of two syncs that start together, the second uses the sink of the first.
        let stored = sink_of(topic.catalog(), table).filter(|it| it.sql == sql);
        let query = match stored {
            Some(query) if is_new || outcome.is_ok() => query.clone(),
            _ => {
                return Err(Error::failed(
                    "another sync has just changed this table's sink: run the command again",
                ));
            }
        };
        if self.args.skip_gaps || query.paused {
            let action = if self.args.skip_gaps {
                Control::SkipGaps
            } else {
                Control::Resume
            };
            let change = Change::Control {
                action,
                ids: vec![query.id.clone()],
            };
            topic
                .append(&change)
                .await
                .map_err(Error::failed)?
                .map_err(Error::failed)?;
        }
        Ok(query)
    }
}
