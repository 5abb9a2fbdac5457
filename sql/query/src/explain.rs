//! `EXPLAIN`: plans a statement as running it would, and returns the plan's lines.

use ottla_sql_dialect::{
    Catalog, JoinKind, Name, Query, Statement, StreamingPlan, plan_push, plan_stored,
};

use crate::error::{Error, Result};
use crate::task::{Task, texts};
use crate::{ad_hoc, definitions, sources};

pub(crate) async fn statement(task: &Task, catalog: &Catalog, statement: &Statement) -> Result {
    let text = match statement {
        Statement::Select(select) if select.emit.is_none() => {
            let sources = sources::resolve_all(task, catalog, &select.sources).await?;
            ad_hoc::explain(task, select, sources).await?
        }
        Statement::Select(select) => {
            let relations = sources::relations(task, catalog, &select.sources).await?;
            continuous(
                task,
                &plan_push(&task.resources.state()?, select, &relations)?,
            )?
        }
        Statement::Persist(it) => continuous(task, &definitions::plan(task, catalog, it).await?.1)?,
        _ => return Err(Error::invalid("EXPLAIN needs a query")),
    };
    lines(task, &text).await
}

pub(crate) async fn query(task: &Task, catalog: &Catalog, name: &Name) -> Result {
    let plan = plan_stored(&task.resources.state()?, find_query(catalog, name)?)?;
    lines(task, &continuous(task, &plan)?).await
}

pub(crate) fn find_query<'a>(catalog: &'a Catalog, name: &Name) -> Result<&'a Query> {
    let message = || format!("there is no query named {name}: SHOW QUERIES lists them");
    catalog
        .query(name)
        .ok_or_else(|| name.error(message()).into())
}

fn continuous(task: &Task, plan: &StreamingPlan) -> Result<String> {
    task.compile(plan)?;
    let mut text = plan.plan.display_indent().to_string();
    for source in &plan.sources {
        let relation = &source.relation;
        text += &format!(
            "\nRead {} {} from topic {}",
            relation.kind, relation.name, relation.topic
        );
        if source.join == Some(JoinKind::ForeignKey) {
            text += ", for a foreign-key join";
        }
    }
    Ok(text + &format!("\nThe result is a {}", plan.output.kind))
}

async fn lines(task: &Task, text: &str) -> Result {
    let lines: Vec<_> = text.lines().collect();
    task.table(vec![("plan", texts(&lines, |it| it.to_string()))])
        .await
}
