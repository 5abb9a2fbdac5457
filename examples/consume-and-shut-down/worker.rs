//! Prints records until SIGTERM, and then commits them and leaves the group.

use std::time::Duration;

use ottla::client::Consumer;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::args().nth(1).ok_or("usage: worker HOST:PORT")?;
    let builder = Consumer::builder(&servers).group("billing");
    let consumer = builder.topics(["orders"]).build()?;

    let (mut sigterm, stopped) = (signal(SignalKind::terminate())?, consumer.clone());
    tokio::spawn(async move {
        sigterm.recv().await;
        stopped.stop()
    });

    while let Some(batch) = consumer.next().await? {
        for record in &batch {
            let value = String::from_utf8_lossy(record.value().unwrap_or_default());
            println!("{}: {value}", record.offset());
        }
    }
    Ok(consumer.close(Duration::from_secs(30)).await?)
}
