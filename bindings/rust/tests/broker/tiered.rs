//! Tiered storage on the store in memory.

use std::time::{Duration, Instant};

use ottla::Broker;
use ottla::client::admin::{ListTieredState, TieredQuery};
use ottla::client::{Admin, Blocking, TopicPartition};

/// Waits until a property of partition 0 of `t` is positive.
fn await_positive(admin: &Admin, query: TieredQuery) {
    let id = TopicPartition::new("t", 0);
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let partitions = vec![id.clone()];
        let found = admin.run(ListTieredState { partitions, query }).wait();
        if found.and_then(|it| it.all()).expect("it has a leader")[&id].offset > 0 {
            return;
        }
        assert!(Instant::now() < deadline, "{query:?} is not positive");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn an_outage_delays_only_uploads() {
    let broker = Broker::builder()
        .tiered_storage()
        .start()
        .expect("it starts");
    let admin = Admin::builder(broker.bootstrap())
        .build()
        .expect("a client");
    broker.store_outage().expect("it has a store");
    let configs = [
        ("remote.storage.enable", "true"),
        ("local.retention.bytes", "0"),
        ("remote.log.upload.max.wait.ms", "100"),
    ];
    broker
        .create_topic("t", 1, &configs)
        .expect("it is created");
    broker.produce("t", "kept").expect("it is stored");
    await_positive(&admin, TieredQuery::UploadLagMs);
    assert_eq!(broker.records("t").expect("they are local").len(), 1);
    broker.heal().expect("it is healed");
    await_positive(&admin, TieredQuery::RemoteBytes);
    broker.crash().expect("it crashes");
    broker.start().expect("it restarts");
    let records = broker.records("t").expect("they are read");
    assert_eq!(records[0].value, Some("kept".into()));
}
