//! Copies each order exactly once, until SIGTERM.

use std::time::Duration;

use ottla::client::{Consumer, Message, Producer};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::args().nth(1).ok_or("usage: copier HOST:PORT")?;
    let builder = Consumer::builder(&servers).group("billing");
    let consumer = builder.topics(["orders"]).build()?;
    let builder = Producer::builder(&servers).set("transactional.id", "billing-1");
    let producer = builder.build()?;

    let (mut sigterm, stopped) = (signal(SignalKind::terminate())?, consumer.clone());
    tokio::spawn(async move {
        sigterm.recv().await;
        stopped.stop()
    });

    while let Some(batch) = consumer.next().await? {
        let transaction = producer.begin_with(&consumer, &batch).await?;
        for record in &batch {
            let mut invoice = Message::new(record.value().unwrap_or_default().to_vec());
            if let Some(key) = record.key() {
                invoice = invoice.key(key.to_vec());
            }
            producer.send("invoices", invoice).await?;
        }
        transaction.commit().await?;
    }
    producer.close(Duration::from_secs(30)).await?;
    Ok(consumer.close(Duration::from_secs(30)).await?)
}
