//! Dead letters, from the failed delivery to their topic.

use ottla_record::RecordHeader;

use super::*;

const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";
const AUTOMATIC: &str = "ottla-dlq.t.g";

/// A queue whose dead-letter topic does not exist yet.
fn with_dead_letters() -> Queue {
    let mut queue = Queue::new(1, &[]);
    queue.configure(TOPIC_NAME, "dlq.t");
    queue
}

fn create_topic(queue: &mut Queue) {
    use create_topics_request::{CreatableTopic, CreatableTopicConfig};
    let (name, value) = (
        "errors.deadletterqueue.group.enable".into(),
        Some("true".into()),
    );
    queue.world.create(CreatableTopic {
        name: "dlq.t".into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![CreatableTopicConfig { name, value }],
        ..CreatableTopic::default()
    });
}

/// Consumes the dead-letter topic.
fn dead_letters(mut queue: Queue) -> Vec<(i32, i64, i64, i16)> {
    queue.topic_id = topic_id(&queue.world, "dlq.t");
    queue.initialize(1, 0);
    let mut reader = queue.join("reader");
    queue.fetch(&mut reader, &[])
}

/// A queue whose ten records have waited for their dead letters for five minutes.
fn blocked() -> Queue {
    let mut queue = with_dead_letters();
    let mut a = queue.join("a");
    queue.produce(0, 10);
    queue.fetch(&mut a, &[]);
    assert_eq!(queue.acknowledge(&mut a, &[(0, 0, 9, &[REJECT])]), None);
    (0..10).for_each(|_| queue.pass_ms(30_000));
    assert_eq!(queue.stored(), (0, 0));
    queue
}

#[test]
fn rejected_and_exhausted_records_are_archived_after_their_dead_letters() {
    let mut queue = with_dead_letters();
    create_topic(&mut queue);
    queue.configure("share.delivery.count.limit", "2");
    let mut a = queue.join("a");
    queue.produce(0, 3);
    queue.fetch(&mut a, &[]);
    queue.fetch(&mut a, &[(0, 0, 2, &[REJECT, RELEASE, ACCEPT])]);
    assert_eq!(queue.fetch(&mut a, &[(0, 1, 1, &[RELEASE])]), []);
    queue.pass_ms(100);
    assert_eq!(queue.stored(), (3, 0));
    assert_eq!(dead_letters(queue), [(0, 0, 1, 1)]);
}

#[test]
fn records_wait_for_an_unavailable_topic_unless_they_are_deleted() {
    let mut queue = blocked();
    assert!(
        queue
            .world
            .warnings()
            .iter()
            .any(|it| it.contains("does not exist"))
    );
    queue.delete_records(4);
    queue.pass_ms(1_000);
    assert_eq!(queue.stored(), (4, 0));
    create_topic(&mut queue);
    queue.pass_ms(1_000);
    assert_eq!(queue.stored(), (10, 0));
    assert_eq!(dead_letters(queue), [(0, 0, 5, 1)]);
}

#[test]
fn turning_dead_letters_off_archives_the_waiting_records() {
    let mut queue = blocked();
    queue.configure(TOPIC_NAME, "");
    queue.pass_ms(1_000);
    assert_eq!(queue.stored(), (10, 0));
}

/// The key, the value and the headers of each record in a dead-letter topic.
fn contents(queue: &mut Queue, topic: &str) -> Vec<String> {
    queue.topic_id = topic_id(&queue.world, topic);
    queue.initialize(1, 0);
    let mut reader = queue.join("reader");
    queue.start_fetch(&mut reader, &[]);
    let body = queue.receive(reader.conn, ApiKey::ShareFetch);
    let response = ShareFetchResponse::decode(&mut Reader::new(&body), 2).expect("a response");
    let Some(Records::Bytes(bytes)) = response.responses[0].partitions[0].records else {
        panic!("records are never null")
    };
    let batch = ottla_record::Batch::parse(bytes).expect("a batch");
    let records = batch.records(0).expect("it is not compressed");
    let text = |it: Option<&[u8]>| String::from_utf8_lossy(it.unwrap_or(b"null")).into_owned();
    let shown = records.iter().flatten().map(|record| {
        let headers =
            (record.headers()).map(|it| format!("{}={}", text(Some(it.key)), text(it.value)));
        let fields = [text(record.key), text(record.value)]
            .into_iter()
            .chain(headers);
        fields
            .collect::<Vec<_>>()
            .join(" ")
            .replace("__dlq.errors", "")
    });
    shown.collect()
}

fn topic_names(queue: &Queue) -> Vec<String> {
    let front = queue.world.broker.front.as_ref().expect("it serves");
    let names = front.context.image.topics().map(|it| it.name.to_string());
    let mut names: Vec<_> = names.filter(|it| !it.starts_with("__")).collect();
    names.sort();
    names
}

/// A config of the automatic topic.
fn config(queue: &Queue, name: &str) -> String {
    let front = queue.world.broker.front.as_ref().expect("it serves");
    let configs = (front.context.image).config(&ottla_metadata::Resource::topic(AUTOMATIC));
    configs.expect("it has configs")[name].clone()
}

#[test]
fn automatic_topic_keeps_its_records_even_if_a_client_creates_it() {
    let mut queue = Queue::new(1, &[]);
    queue.world.create(create_topics_request::CreatableTopic {
        name: AUTOMATIC.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    });
    assert_eq!(config(&queue, "retention.ms"), "-1");
    assert_eq!(config(&queue, "cleanup.policy"), "delete");
}

#[test]
fn exhausted_record_is_kept_with_its_key_value_and_headers_by_default() {
    let settings = [
        ("auto.create.topics.enable", "false"),
        ("log.cleanup.policy", "compact"),
    ];
    let mut queue = Queue::new(1, &settings);
    let headers = [
        ("a", Some("1")),
        ("a", None),
        ("__dlq.errors.offset", Some("7")),
    ];
    let headers = headers.map(|(key, value)| RecordHeader {
        key: key.as_bytes(),
        value: value.map(str::as_bytes),
    });
    let mut builder = Builder::new(BuilderSettings::default());
    builder.append(queue.world.now.wall.0, Some(b"key"), Some(b"job"), &headers);
    queue.produce_batch(0, &builder.finish(), -1);
    let mut a = queue.join("a");
    for count in 1..=5 {
        assert_eq!(topic_names(&queue), ["t"]);
        assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 0, count)]);
        assert_eq!(queue.acknowledge(&mut a, &[(0, 0, 0, &[RELEASE])]), None);
    }
    queue.pass_ms(100);
    assert_eq!(queue.stored(), (1, 0));
    assert_eq!(config(&queue, "retention.ms"), "-1");
    let expected = "key job a=1 a=null .topic=t .partition=0 .offset=0 .group=g .delivery.count=5 \
                    .message=Offset delivery count exceeded the threshold.";
    assert_eq!(contents(&mut queue, AUTOMATIC), [expected]);
}

#[test]
fn dead_letter_that_fails_again_stays_where_it_is() {
    let mut queue = Queue::new(1, &[]);
    queue.produce(0, 1);
    for (member, topic) in [("a", "t"), ("b", AUTOMATIC)] {
        queue.topic_id = topic_id(&queue.world, topic);
        queue.initialize(2, 0);
        let mut member = queue.join(member);
        assert_eq!(queue.fetch(&mut member, &[]), [(0, 0, 0, 1)]);
        assert_eq!(queue.fetch(&mut member, &[(0, 0, 0, &[REJECT])]), []);
        assert_eq!(queue.stored(), (1, 0));
        assert_eq!(topic_names(&queue), [AUTOMATIC, "t"]);
    }
}

/// The delivery state and count of each stored range.
fn stored_ranges(queue: &mut Queue) -> Vec<(i8, i16)> {
    let states = queue.world.broker.share_states();
    let all = states.flat_map(|(_, states, _)| states.all());
    let batches = all.flat_map(|(_, state)| state.batches.iter());
    batches
        .map(|it| (it.delivery_state, it.delivery_count))
        .collect()
}

#[test]
fn waiting_record_survives_a_power_loss_in_a_state_that_kafka_4_3_knows() {
    let mut queue = with_dead_letters();
    let mut a = queue.join("a");
    queue.produce(0, 2);
    queue.fetch(&mut a, &[]);
    assert_eq!(queue.acknowledge(&mut a, &[(0, 1, 1, &[REJECT])]), None);
    assert_eq!(stored_ranges(&mut queue), [(0, 1_001)]);
    queue.lose_power();
    let mut b = queue.join("b");
    assert_eq!(queue.fetch(&mut b, &[]), [(0, 0, 0, 1)]);
    create_topic(&mut queue);
    queue.pass_ms(1_000);
    assert_eq!(stored_ranges(&mut queue), [(4, 1_001)]);
    let letters = contents(&mut queue, "dlq.t");
    assert!(letters[0].ends_with(".delivery.count=1 .message=Offset rejected by client."));
}
