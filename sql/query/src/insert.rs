//! `INSERT INTO ... VALUES`. It encodes all rows before it sends one, and is not a transaction.

use ottla_operations::units::{count, now_ms};
use ottla_sql_dialect::{Catalog, Insert, insert_rows};
use ottla_sql_formats::Encoder;

use crate::error::{Error, Result};
use crate::service::Service;
use crate::task::Task;

pub(crate) async fn run(task: &Task, catalog: &Catalog, statement: &Insert) -> Result {
    let name = &statement.name;
    let (relation, now_ms) = (catalog.writable(name)?, now_ms());
    Service::check_writable(&relation.topic)?;
    let rows = insert_rows(&task.resources.state()?, statement, relation, now_ms)?;
    task.cluster.topic_of(relation).await?;
    let encoded = Encoder::new(relation, &task.schemas)?.encode(&rows)?;
    if let Some(it) = encoded.unencodable.first() {
        return Err(name
            .error(format!("cannot encode row {}: {}", it.row + 1, it.reason))
            .into());
    }
    let producer = task.cluster.producer().build()?;
    let send = async {
        let mut deliveries = Vec::new();
        for record in encoded.records(now_ms) {
            deliveries.push(producer.send_outgoing(&relation.topic, &record).await?);
        }
        producer.end_linger()?;
        futures::future::try_join_all(deliveries).await
    };
    if let Err(error) = send.await {
        let is_certain =
            rows.num_rows() == 1 && error.outcome() == ottla_client::Outcome::NotWritten;
        let doubt = if is_certain {
            ""
        } else {
            "; some rows may have been written"
        };
        let error = Error::from(error);
        return Err(Error::new(error.kind, format!("{error}{doubt}")));
    }
    let rows = count(rows.num_rows(), "row");
    task.message(format!("Inserted {rows} into {}.", relation.name))
        .await
}
