//! Creates a topic and lists all topics, without an async runtime.

use ottla::client::admin::{CreateTopic, ListTopics};
use ottla::client::{Admin, Blocking};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::args().nth(1).ok_or("usage: admin HOST:PORT")?;
    let admin = Admin::builder(&servers).build()?;
    admin.run(CreateTopic::new("payments", 3)).wait()?;
    for topic in admin.run(ListTopics::default()).wait()? {
        println!("{} has {} partitions", topic.name, topic.partitions.len());
    }
    Ok(())
}
