//! The streams, tables and persistent queries of a service, as a pure function of its catalog
//! topic.
//!
//! A writer builds a [`Change`] from the catalog that it has read, appends it, and reads on to its
//! own record. [`Catalog::apply`] rejects a change that conflicts with an earlier record, and does
//! so on every reader, so log order settles conflicts. Readers skip rejected changes. The rules of
//! `apply` are therefore part of the stored format: a new rule needs a new version.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::clauses::QueryOptions;
use crate::error::{Error, Result};
use crate::name::Name;
use crate::relation::Relation;
use crate::statement::{Control, Declare, DropObject, Sink};

/// The definitions of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    relations: BTreeMap<String, Definition>,
    queries: BTreeMap<String, Query>,
}

/// A stream or table in the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The name, columns and formats.
    pub relation: Relation,
    /// The statement that created it.
    pub sql: String,
    /// `CREATE SOURCE ...`.
    pub read_only: bool,
    /// The offset of the change that last defined it. [`Catalog::apply`] sets it.
    pub revision: i64,
}

/// A persistent query. It has all that is needed to plan it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    /// The name in statements: that of its stream, table or sink, or the `QUERY_ID` of an
    /// `INSERT INTO`, which defaults to `INSERTQUERY_` and the id.
    pub name: String,
    /// Twelve random hexadecimal digits that identify the state: use them in the state topic and
    /// the `transactional.id`. `CREATE OR REPLACE` keeps the id, unless it has `RESET=true`.
    pub id: String,
    /// The statement.
    pub sql: String,
    /// The relations of [`crate::Select::sources`], as they were when the statement ran.
    pub sources: Vec<Relation>,
    /// The layout of the output rows. For a sink, the topic is empty.
    pub output: Relation,
    /// The destination, if the query writes files instead of a topic.
    pub sink: Option<Sink>,
    /// The options.
    pub options: QueryOptions,
    /// True between `PAUSE` and `RESUME`.
    pub paused: bool,
    /// The offset of the last change to this query, including `PAUSE` and `RESUME`. A worker
    /// restarts the query when it changes. [`Catalog::apply`] sets it.
    pub revision: i64,
}

/// A record of the catalog topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Adds or replaces a relation, a query, or a relation with its query.
    Create {
        /// The stream or table.
        definition: Option<Box<Definition>>,
        /// The query.
        query: Option<Box<Query>>,
        /// The revision that the change replaces, or `None` if the name must be new.
        replaces: Option<i64>,
        /// The declared relations that the query uses, with the revisions that it was planned on.
        uses: BTreeMap<String, i64>,
    },
    /// Removes a relation with the query that created it, or a sink.
    Drop {
        /// The exact name.
        name: String,
        /// The revision that the writer saw.
        revision: i64,
    },
    /// Pauses, resumes or terminates queries.
    Control {
        /// The action.
        action: Control,
        /// The ids of the queries.
        ids: Vec<String>,
    },
}

impl Change {
    /// The value of the record: JSON with a format version.
    pub fn encode(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Reads a record's value. After an error the reader must stop, because it cannot know the
    /// catalog: the record is corrupt, or a later release wrote it.
    pub fn decode(_value: &[u8]) -> Result<Change> {
        Err(Error::new("the catalog is not supported yet"))
    }
}

impl Catalog {
    /// Finds a stream or table.
    pub fn relation(&self, name: &Name) -> Option<&Definition> {
        name.find(self.relations.values(), |it| &it.relation.name)
    }

    /// The streams and tables, ordered by name.
    pub fn relations(&self) -> impl Iterator<Item = &Definition> {
        self.relations.values()
    }

    /// Finds a persistent query by its name or id.
    pub fn query(&self, name: &Name) -> Option<&Query> {
        let by_name = name.find(self.queries.values(), |it| &it.name);
        by_name.or_else(|| name.find(self.queries.values(), |it| &it.id))
    }

    /// The persistent queries, including sinks, ordered by name.
    pub fn queries(&self) -> impl Iterator<Item = &Query> {
        self.queries.values()
    }

    /// Applies the record at `offset`. An error rejects the change, and leaves the catalog as it
    /// was: the writer reports it, and other readers ignore it.
    pub fn apply(&mut self, _offset: i64, _change: &Change) -> Result<()> {
        Err(Error::new("the catalog is not supported yet"))
    }

    /// The change for a declaration, or `None` if `IF NOT EXISTS` applies. `relation` comes from
    /// [`Declare::relation`].
    pub fn declare(&self, _statement: &Declare, _relation: Relation) -> Result<Option<Change>> {
        Err(Error::new("the catalog is not supported yet"))
    }

    /// The change for a persistent query, or `None` if `IF NOT EXISTS` applies. `sources` and
    /// `output` are the input and the result of [`crate::plan_persistent`]. If the new query has
    /// the id of an existing one, the caller must check that it can use that query's state.
    pub fn persist(
        &self,
        _statement: &crate::statement::Persist,
        _sources: Vec<Relation>,
        _output: Relation,
    ) -> Result<Option<Change>> {
        Err(Error::new("the catalog is not supported yet"))
    }

    /// The change for `DROP`, or `None` if `IF EXISTS` applies.
    pub fn drop_object(&self, _statement: &DropObject) -> Result<Option<Change>> {
        Err(Error::new("the catalog is not supported yet"))
    }

    /// The change for `PAUSE`, `RESUME` or `TERMINATE`. Without a name it covers all queries.
    pub fn control(&self, _action: Control, _name: Option<&Name>) -> Result<Change> {
        Err(Error::new("the catalog is not supported yet"))
    }
}

impl Declare {
    /// Builds and validates the relation. `inferred` has the columns of the registry's key and
    /// value schemas. They are used only for a part of the record without declared columns.
    pub fn relation(&self, _inferred: Vec<crate::relation::Column>) -> Result<Relation> {
        Err(Error::new("declarations are not supported yet"))
    }
}
