//! Sends a record, and waits until it is stored.

use std::time::Duration;

use ottla::client::{Message, Producer};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::args().nth(1).ok_or("usage: send HOST:PORT")?;
    let builder = Producer::builder(&servers).set("compression.type", "lz4");
    let producer = builder.build()?;

    let message = Message::new("paid").key("7").header("source", "shop");
    // The first await waits for buffer space, and the second for the acknowledgement.
    let position = producer.send("orders", message).await?.await?;
    println!("stored at offset {}", position.offset);
    Ok(producer.close(Duration::from_secs(30)).await?)
}
