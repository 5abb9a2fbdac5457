//! The response to `POST /query`: the events of a script, as JSON lines.

use std::fmt::Write;

use bytes::Bytes;
use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::datatypes::Field;
use futures::StreamExt;
use ottla_sql_dialect::SqlType;
use ottla_sql_formats::display::json_array;
use ottla_sql_query::{Event, Session};
use serde_json::{Value, json};
use tokio::sync::mpsc::Sender;

/// The server holds a few parts of this size for a slow reader.
const PART_BYTES: usize = 64 << 10;

/// The peer has closed the connection.
struct Closed;

/// Runs a script until it ends or the peer disconnects.
pub(super) async fn stream(session: &Session, script: &str, body: &Sender<Bytes>) {
    tokio::select! {
        _ = forward(session, script, body) => {}
        () = body.closed() => {}
    }
}

async fn forward(session: &Session, script: &str, body: &Sender<Bytes>) -> Result<(), Closed> {
    let mut events = session.execute(script);
    while let Some(event) = events.next().await {
        let line = match event {
            Ok(Event::Columns { schema, is_push }) => {
                let columns: Vec<Value> = schema.fields().iter().map(|it| column(it)).collect();
                match is_push {
                    true => json!({"columns": columns, "push": true}),
                    false => json!({"columns": columns}),
                }
            }
            Ok(Event::Rows { rows, deleted }) => {
                send_rows(body, &rows, deleted.as_ref()).await?;
                continue;
            }
            Ok(Event::Progress { records, total }) => {
                json!({"progress": {"records": records, "total": total}})
            }
            Ok(Event::Warning(text)) => json!({"warning": text}),
            Ok(Event::Message(text)) => json!({"message": text}),
            Ok(Event::Finished) => continue,
            Err(error) => json!({"error": error.message}),
        };
        send_line(body, line).await?;
    }
    send_line(body, json!({"done": true})).await
}

fn column(field: &Field) -> Value {
    let sql_type = SqlType::from_arrow(field.data_type());
    let name = sql_type.map_or_else(|| field.data_type().to_string(), |it| it.to_string());
    json!({"name": field.name(), "type": name})
}

async fn send_rows(
    body: &Sender<Bytes>,
    rows: &RecordBatch,
    deleted: Option<&BooleanArray>,
) -> Result<(), Closed> {
    let mut part = String::new();
    for row in 0..rows.num_rows() {
        let flag = match deleted.is_some_and(|it| it.value(row)) {
            true => r#","deleted":true"#,
            false => "",
        };
        let _infallible = writeln!(part, r#"{{"row":{}{flag}}}"#, json_array(rows, row));
        if PART_BYTES <= part.len() || row + 1 == rows.num_rows() {
            send(body, std::mem::take(&mut part)).await?;
        }
    }
    Ok(())
}

async fn send_line(body: &Sender<Bytes>, line: Value) -> Result<(), Closed> {
    send(body, format!("{line}\n")).await
}

async fn send(body: &Sender<Bytes>, part: String) -> Result<(), Closed> {
    body.send(part.into()).await.map_err(|_| Closed)
}
