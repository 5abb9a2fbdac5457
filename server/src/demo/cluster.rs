//! The demo's embedded cluster: stops and starts its nodes, and reports what the clients observe.

use std::collections::BTreeSet;
use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use ottla::client::admin::{DescribeTopic, PartitionDescription, TopicDescription};
use ottla::client::{Admin, Blocking};
use ottla::{Broker, NewTopic, Position};
use ottla_machine::Note;

use super::addresses::Addresses;
use super::orders::{CUSTOMERS, GROUP, Orders, TOPIC};
use crate::logging;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

pub const NODES: [i32; 3] = [1, 2, 3];

/// How long a command waits for the cluster.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);

/// The ids of the nodes that are running.
pub type Running = BTreeSet<i32>;

/// The nodes, the registry, the console and the clients.
pub struct Cluster {
    pub broker: Broker,
    orders: Orders,
    admin: Admin,
    /// Tells the topic from one that the user has created again.
    topic_id: String,
    has_lost_orders: AtomicBool,
}

impl Cluster {
    /// Returns once each partition has an order.
    pub fn start(
        directory: &Path,
        addresses: &Addresses,
        sql: Option<SocketAddr>,
    ) -> Result<Cluster> {
        let topic = NewTopic::new(TOPIC, 3)
            .set("segment.bytes", "1048576")
            .set("retention.bytes", "4194304");
        let mut builder = addresses.apply(Broker::builder(), NODES.len() as u16);
        if let Some(worker) = sql {
            builder = builder.set("console-sql", &format!("http://{worker}"));
        }
        let broker = builder
            .nodes(NODES.len())
            .directory(directory)
            .new_topic(topic)
            // Compaction skips the active segment, which the group's commits would grow to 100 MiB.
            .set("offsets.topic.segment.bytes", "1048576")
            .set("log.retention.check.interval.ms", "1000")
            // A node that returns gets its partitions back while the user watches.
            .set("leader.imbalance.check.interval.seconds", "1")
            .log(|level, text| {
                let text = text.to_owned();
                logging::note(Note { level, text });
            })
            .start()?;
        let registry = broker
            .schema_registry_url()
            .expect("the demo has a registry");
        let admin = Admin::builder(broker.bootstrap()).log(|_, _| {}).build()?;
        let admin = admin.with_timeout(TIMEOUT);
        let cluster = Cluster {
            orders: Orders::start(broker.bootstrap(), registry)?,
            topic_id: admin
                .run(DescribeTopic {
                    topic: TOPIC.into(),
                })
                .wait()?
                .id,
            has_lost_orders: AtomicBool::new(false),
            admin,
            broker,
        };
        cluster.wait_for_orders()?;
        Ok(cluster)
    }

    /// Stops all nodes. Their data is about to be deleted, so they skip the clean shutdown.
    pub fn close(&self) -> Result<()> {
        self.broker.crash()?;
        Ok(self.broker.close()?)
    }

    pub fn has_lost_orders(&self) -> bool {
        self.has_lost_orders.load(Ordering::SeqCst)
    }

    /// Starts a new measurement of [`Cluster::longest_wait`].
    pub fn reset_longest_wait(&self) {
        self.orders.progress().longest_wait = Duration::ZERO;
    }

    /// The longest time that the producer has waited for an acknowledgement.
    pub fn longest_wait(&self) -> Duration {
        self.orders.progress().longest_wait
    }

    fn describe(&self) -> Result<TopicDescription> {
        let topic = self
            .admin
            .run(DescribeTopic {
                topic: TOPIC.into(),
            })
            .wait()?;
        match topic.id == self.topic_id {
            true => Ok(topic),
            false => Err(format!("topic {TOPIC} was deleted: start the demo again").into()),
        }
    }

    /// The current leader and in-sync replicas of each partition, as a table.
    pub fn partitions(&self) -> Result<String> {
        Ok(table(self.describe()?.partitions))
    }

    /// The counts of the producer and the consumer, and their current errors.
    pub fn clients(&self) -> String {
        let progress = self.orders.progress();
        let (acknowledged, consumed) = (progress.ledger.acknowledged, progress.consumed);
        let mut text = format!("Orders acknowledged: {acknowledged}. Read by {GROUP}: {consumed}.");
        let errors = [
            ("producer", &progress.producer_error),
            ("consumer", &progress.consumer_error),
        ];
        for (client, error) in errors {
            text.extend(
                error
                    .iter()
                    .map(|why| format!("\nThe {client} is failing: {why}")),
            );
        }
        text
    }

    /// Waits until the leaders and ISRs reflect which nodes are running, and returns their table.
    pub fn wait_for_leaders(&self, running: &Running) -> Result<String> {
        let mut partitions = Vec::new();
        wait("new leaders", || {
            partitions = self.describe()?.partitions;
            Ok(partitions.iter().all(|it| is_settled(it, running)))
        })?;
        Ok(table(partitions))
    }

    /// Waits until each partition has acknowledged another order.
    pub fn wait_for_orders(&self) -> Result<()> {
        let acknowledged = || self.orders.progress().ledger.acknowledged;
        let enough = acknowledged() + CUSTOMERS.len();
        wait("new orders", || match &self.orders.progress() {
            progress if progress.ledger.acknowledged >= enough => Ok(true),
            progress => match &progress.producer_error {
                Some(why) => Err(format!("the producer is failing: {why}").into()),
                None => Ok(false),
            },
        })
    }

    /// Fetches the topic from its current leaders, and compares it with the acknowledged orders.
    pub fn check(&self) -> Result<String> {
        self.describe()?;
        // The read ends at the current offsets, so it covers all orders acknowledged before it.
        let ledger = self.orders.progress().ledger.clone();
        let stored = self.broker.read(TOPIC)?.map(|record| {
            record.map(|it| {
                let (partition, offset) = (it.partition, it.offset);
                (Position { partition, offset }, it.value.unwrap_or_default())
            })
        });
        let missing = ledger.missing(stored)?;
        // Retention may have run during the read.
        let partitions = self.broker.topic(TOPIC)?.partitions;
        let starts: Vec<i64> = partitions.iter().map(|it| it.start).collect();
        let verdict = ledger.verdict(missing, &starts);
        self.has_lost_orders
            .fetch_or(!verdict.lost.is_empty(), Ordering::SeqCst);
        Ok(verdict.to_string())
    }
}

fn table(partitions: Vec<PartitionDescription>) -> String {
    let mut table = "  PARTITION  LEADER  IN SYNC".to_owned();
    for mut it in partitions {
        it.isr.sort_unstable();
        let leader = it.leader.map_or("none".into(), |id| format!("node {id}"));
        let isr: Vec<String> = it.isr.iter().map(i32::to_string).collect();
        table += &format!("\n  {:<9}  {leader:<6}  {}", it.partition, isr.join(", "));
    }
    table
}

/// Whether exactly the running replicas are in sync, and the preferred one leads if it can.
fn is_settled(partition: &PartitionDescription, running: &Running) -> bool {
    let PartitionDescription {
        leader,
        replicas,
        isr,
        ..
    } = partition;
    let preferred = replicas.first().filter(|it| running.contains(it));
    replicas
        .iter()
        .all(|it| running.contains(it) == isr.contains(it))
        && leader.is_some_and(|leader| preferred.is_none_or(|it| *it == leader))
}

fn wait(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let started = Instant::now();
    while !is_done()? {
        if started.elapsed() > TIMEOUT {
            return Err(format!("timed out waiting for {what}: type status for details").into());
        }
        thread::sleep(POLL);
    }
    Ok(())
}
