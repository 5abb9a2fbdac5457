//! Translates a script into Flink SQL. Its definitions go to a copy of the catalog, so it changes
//! nothing on the cluster.

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::datasource::empty::EmptyTable;
use ottla_sql_dialect::{
    Catalog, Change, OnError, Relation, Select, Start, Statement, plan_ad_hoc, plan_push,
    plan_stored,
};
use ottla_sql_flink::Translator;

use crate::error::{Error, Result};
use crate::task::Task;
use crate::{definitions, explain, sources};

/// Emits a message with the translation of each query.
pub(crate) async fn translate(task: &Task, mut catalog: Catalog, script: Vec<Statement>) -> Result {
    let registry_url = task.cluster.registry().map(|it| it.urls().join(","));
    let mut translator = Translator::new(task.cluster.bootstrap(), registry_url.as_deref());
    let mut start = Start::default();
    // These revisions are above those of all real records.
    for (revision, statement) in (i64::MAX / 2..).zip(script) {
        let statement = match catalog.link(statement)? {
            Statement::Explain(inner) => *inner,
            other => other,
        };
        let (mut text, mut change): (Option<String>, Option<Change>) = (None, None);
        match statement {
            Statement::SetStart(value) => start = value,
            Statement::SetOnError(OnError::Null) => {
                return Err(Error::invalid(
                    "--flink cannot translate SET 'on_error' = 'null': remove it",
                ));
            }
            Statement::SetOnError(_) => {}
            Statement::SetIgnored(_) | Statement::Define(..) => {}
            Statement::Edit(it) => change = catalog.edit(&task.resources.state()?, &it)?.change,
            Statement::Declare(it) => {
                change = catalog.declare(&it, definitions::declared(task, &it).await?)?;
            }
            Statement::Drop(it) => change = catalog.drop_object(&it)?,
            Statement::Select(it) => {
                text = Some(select(task, &catalog, &mut translator, &it, start).await?);
            }
            Statement::Persist(mut it) => {
                it.options.start = start;
                let (sources, plan) = definitions::plan(task, &catalog, &it).await?;
                observe(task, &mut translator, &sources).await?;
                text = Some(translator.persistent(&it.name.folded(), &plan)?);
                change = catalog.persist(&it, sources, plan.output)?;
            }
            Statement::ExplainQuery(name) => {
                let query = explain::find_query(&catalog, &name)?;
                let plan = plan_stored(&task.resources.state()?, query)?;
                observe(task, &mut translator, &query.sources).await?;
                text = Some(translator.persistent(&query.name, &plan)?);
            }
            _ => {
                return Err(Error::invalid(
                    "--flink translates only SELECT, CREATE, INSERT INTO ... SELECT and EXPLAIN: \
                     remove the other statements",
                ));
            }
        }
        if let Some(change) = change {
            catalog.apply(revision, &change)?;
        }
        if let Some(text) = text {
            task.message(text).await?;
        }
    }
    Ok(())
}

/// Flink needs the spelling that fields have in the records.
async fn observe(task: &Task, translator: &mut Translator, relations: &[Relation]) -> Result {
    for relation in relations {
        if let Some(inferred) = sources::observe(task, relation).await? {
            translator.observe(inferred);
        }
    }
    Ok(())
}

async fn select(
    task: &Task,
    catalog: &Catalog,
    translator: &mut Translator,
    select: &Select,
    start: Start,
) -> Result<String> {
    let relations = sources::relations(task, catalog, &select.sources).await?;
    observe(task, translator, &relations).await?;
    let state = task.resources.state()?;
    if select.emit.is_some() {
        let mut plan = plan_push(&state, select, &relations)?;
        plan.options.start = start;
        return Ok(translator.push(&plan)?);
    }
    let empty = |it: &Relation| -> (Relation, Arc<dyn TableProvider>) {
        (it.clone(), Arc::new(EmptyTable::new(it.schema())))
    };
    let providers: Vec<_> = relations.iter().map(empty).collect();
    Ok(translator.ad_hoc(&plan_ad_hoc(&state, select, &providers)?, &relations)?)
}
