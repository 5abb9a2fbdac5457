//! Dead letters, from the failed delivery to their topic.

use super::*;

const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";

/// A queue whose dead-letter topic does not exist yet.
fn with_dead_letters() -> Queue {
    let mut queue = Queue::new(1, &[]);
    let upgrade = UpdateFeaturesRequest {
        feature_updates: vec![update_features_request::FeatureUpdateKey {
            feature: "share.version".into(),
            max_version_level: 2,
            ..Default::default()
        }],
        ..UpdateFeaturesRequest::default()
    };
    queue.call(ApiKey::UpdateFeatures, |w, v| upgrade.encode(w, v));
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
fn removing_the_topic_from_the_group_archives_the_waiting_records() {
    let mut queue = blocked();
    queue.configure(TOPIC_NAME, "");
    queue.pass_ms(1_000);
    assert_eq!(queue.stored(), (10, 0));
}
