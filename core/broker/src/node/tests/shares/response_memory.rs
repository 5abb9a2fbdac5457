//! The cached bytes in Fetch and ShareFetch responses.

use super::*;
use crate::limits::CONSUMER_CACHED_BYTES;

#[test]
fn responses_send_file_ranges_beyond_their_allowance() {
    let mut queue = Queue::new(8, &[]);
    let (mut member, consumer) = (queue.join("a"), queue.world.connect());
    (0..80).for_each(|nth| queue.produce(nth % 8, 60));
    (member.request.max_records, member.request.max_bytes) = (10_000, 1 << 20);
    queue.start_fetch(&mut member, &[]);
    let partitions = (0..8).map(|partition| fetch_request::FetchPartition {
        partition,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    });
    let topic = fetch_request::FetchTopic {
        topic: "t".into(),
        partitions: partitions.collect(),
        ..Default::default()
    };
    let fetch = FetchRequest {
        topics: [topic].into(),
        ..FetchRequest::default()
    };
    (queue.world).send(
        consumer,
        &frame(ApiKey::Fetch, 11, |w, v| fetch.encode(w, v)),
    );
    queue.world.quiet();
    for conn in [member.conn, consumer] {
        let (client, allowance) = (queue.world.client(conn), CONSUMER_CACHED_BYTES.most());
        assert!(80 * 6_000 < client.got.len());
        // The headers are in memory too.
        assert!((allowance / 2..allowance + 2_000).contains(&client.from_memory));
    }
}
