//! Admin queries: log directories, pages of partitions and configurable resources.

use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode};

use super::harness::{Harness, opened, request};

#[test]
fn log_directories_are_described_with_their_partitions() {
    for version in 1..=5 {
        let mut harness = Harness::new();
        harness.topic("b", 2);
        harness.topic("a", 1);
        harness.topic_on(&[2], "elsewhere", 1);
        let conn = harness.connect();
        let asked = |topics| DescribeLogDirsRequest { topics };
        ask!(
            harness,
            conn,
            DescribeLogDirs,
            version,
            asked(None),
            DescribeLogDirsResponse,
            |it| {
                let [one, two] = it.results.as_slice() else {
                    panic!("two directories")
                };
                assert_eq!((&*one.log_dir, one.error_code), ("/one", 0));
                let there = one
                    .topics
                    .iter()
                    .map(|topic| (&*topic.name, topic.partitions.len()));
                assert_eq!(there.collect::<Vec<_>>(), [("a", 1), ("b", 2)]);
                assert_eq!(one.topics[0].partitions[0].partition_size, 100);
                if version >= 4 {
                    assert_eq!((one.usable_bytes, one.total_bytes), (5, 10));
                }
                let offline = ErrorCode::KafkaStorageError.code();
                assert_eq!((&*two.log_dir, two.error_code), ("/two", offline));
            }
        );
        let one = describe_log_dirs_request::DescribableLogDirTopic {
            topic: "b".into(),
            partitions: vec![1, 1, 7, -1],
        };
        ask!(
            harness,
            conn,
            DescribeLogDirs,
            version,
            asked(Some(vec![one])),
            DescribeLogDirsResponse,
            |it| {
                let indexes = it.results[0].topics[0]
                    .partitions
                    .iter()
                    .map(|it| it.partition_index);
                assert_eq!(indexes.collect::<Vec<_>>(), [1]);
            }
        );
    }
}

/// Topics with the indexes of their partitions, and the cursor.
type Page = (Vec<(String, i16, Vec<i32>)>, Option<(String, i32)>);

fn page(harness: &mut Harness, names: &[&str], limit: i32, from: Option<(&str, i32)>) -> Page {
    let conn = harness.connect();
    let named = names
        .iter()
        .map(|name| describe_topic_partitions_request::TopicRequest {
            name: (*name).into(),
        });
    let asked = DescribeTopicPartitionsRequest {
        topics: named.collect(),
        response_partition_limit: limit,
        cursor: from.map(|(name, index)| describe_topic_partitions_request::Cursor {
            topic_name: name.into(),
            partition_index: index,
        }),
    };
    ask!(
        harness,
        conn,
        DescribeTopicPartitions,
        0,
        asked,
        DescribeTopicPartitionsResponse,
        |it| {
            let topics = it.topics.iter().map(|topic| {
                let indexes = topic
                    .partitions
                    .iter()
                    .map(|it| it.partition_index)
                    .collect();
                (
                    topic.name.as_deref().unwrap_or_default().to_owned(),
                    topic.error_code,
                    indexes,
                )
            });
            let cursor = it.next_cursor.as_ref();
            let cursor = cursor.map(|it| (it.topic_name.to_string(), it.partition_index));
            (topics.collect(), cursor)
        }
    )
}

#[test]
fn partitions_are_described_a_page_at_a_time() {
    let mut harness = Harness::new();
    for (name, partitions) in [("c", 2), ("a", 3), ("b", 1)] {
        harness.topic(name, partitions);
    }
    let of = |name: &str, indexes: &[i32]| (name.to_owned(), 0, indexes.to_vec());
    let at = |name: &str, index| Some((name.to_owned(), index));
    let all = vec![of("a", &[0, 1, 2]), of("b", &[0]), of("c", &[0, 1])];
    for names in [&[][..], &["c", "a", "b", "a"]] {
        // Apache Kafka 4.3.1 gives the same pages.
        for (limit, topics, cursor) in [
            (0, vec![of("a", &[0])], at("a", 1)),
            (2, vec![of("a", &[0, 1])], at("a", 2)),
            (3, all[..1].to_vec(), at("b", 0)),
            (4, all[..2].to_vec(), at("c", 0)),
            (
                5,
                vec![all[0].clone(), all[1].clone(), of("c", &[0])],
                at("c", 1),
            ),
            (6, all.clone(), None),
            (2000, all.clone(), None),
        ] {
            assert_eq!(
                page(&mut harness, names, limit, None),
                (topics, cursor),
                "{limit}"
            );
        }
        let rest = page(&mut harness, names, 2, Some(("a", 2)));
        assert_eq!(rest, (vec![of("a", &[2]), of("b", &[0])], at("c", 0)));
        let behind = page(&mut harness, names, 2, Some(("c", 5)));
        assert_eq!(behind, (vec![of("c", &[])], None));
    }
    // The cursor's topic may have been deleted.
    let later = page(&mut harness, &[], 2, Some(("aa", 1)));
    assert_eq!(later, (vec![of("b", &[0]), of("c", &[0])], at("c", 1)));
    let code = |names: &[&str], from| page(&mut Harness::new(), names, 2, from).0[0].1;
    assert_eq!(
        code(&["a"], Some(("aa", 1))),
        ErrorCode::InvalidRequest.code()
    );
    assert_eq!(
        code(&["a"], Some(("a", -1))),
        ErrorCode::InvalidRequest.code()
    );
    assert_eq!(
        code(&["a"], None),
        ErrorCode::UnknownTopicOrPartition.code()
    );
    assert_eq!(
        code(&["a b"], None),
        ErrorCode::InvalidTopicException.code()
    );
}

#[test]
fn config_resources_are_listed() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    for (kind, name) in [(16, "m"), (32, "g")] {
        harness.apply(MetadataRecord::Config(ConfigRecord {
            resource_type: kind,
            resource_name: name.into(),
            name: "interval.ms".into(),
            value: Some("5".into()),
        }));
    }
    let conn = harness.connect();
    let asked = |types: &[i8]| ListConfigResourcesRequest {
        resource_types: types.to_vec(),
    };
    let named = |response: &ListConfigResourcesResponse<'_>| -> Vec<(i8, String)> {
        let each = response.config_resources.iter();
        each.map(|it| (it.resource_type, it.resource_name.to_string()))
            .collect()
    };
    let of = |kind: i8, name: &str| (kind, name.to_owned());
    ask!(
        harness,
        conn,
        ListConfigResources,
        0,
        asked(&[]),
        ListConfigResourcesResponse,
        |it| {
            assert_eq!(named(&it), [of(16, "m")]);
        }
    );
    ask!(
        harness,
        conn,
        ListConfigResources,
        1,
        asked(&[]),
        ListConfigResourcesResponse,
        |it| {
            assert_eq!(
                named(&it),
                [of(32, "g"), of(16, "m"), of(8, "1"), of(4, "1"), of(2, "t")]
            );
        }
    );
    ask!(
        harness,
        conn,
        ListConfigResources,
        1,
        asked(&[2]),
        ListConfigResourcesResponse,
        |it| {
            assert_eq!(named(&it), [of(2, "t")]);
        }
    );
    ask!(
        harness,
        conn,
        ListConfigResources,
        1,
        asked(&[99]),
        ListConfigResourcesResponse,
        |it| {
            assert_eq!(it.error_code, ErrorCode::UnsupportedVersion.code());
        }
    );
}
