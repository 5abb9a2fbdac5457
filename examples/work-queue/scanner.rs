//! Takes file paths from a work queue until SIGTERM.

use std::path::Path;
use std::time::Duration;

use ottla::client::ShareConsumer;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::args().nth(1).ok_or("usage: scanner HOST:PORT")?;
    let builder = ShareConsumer::builder(&servers).group("scanners");
    let queue = builder.topics(["uploads"]).build()?;

    let (mut sigterm, stopped) = (signal(SignalKind::terminate())?, queue.clone());
    tokio::spawn(async move {
        sigterm.recv().await;
        stopped.stop()
    });

    while let Some(job) = queue.next().await? {
        match str::from_utf8(job.value().unwrap_or_default()).map(Path::new) {
            Ok(path) if path.is_absolute() && path.exists() => {
                println!("scanning {}", path.display());
            }
            Ok(path) if path.is_absolute() => queue.release(&job)?, // retry
            _ => queue.reject(&job)?,                               // a dead letter right away
        }
    }
    for (partition, error) in queue.commit().await? {
        eprintln!("jobs of {partition} may run again: {error}");
    }
    Ok(queue.close(Duration::from_secs(30)).await?)
}
