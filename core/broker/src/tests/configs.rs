//! Settings as clients and operators see them: documentation, defaults and override warnings.

use ottla_controller::Request;
use ottla_metadata::resource_type::{BROKER, TOPIC};
use ottla_protocol::ApiKey;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    ConfigRecord, DescribeConfigsRequest, DescribeConfigsResponse, MetadataRecord, MetadataRequest,
};

use super::harness::{Harness, opened, request};

#[test]
fn describe_configs_returns_documentation_on_request() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    for include_documentation in [false, true] {
        let resource = |(resource_type, name): (i8, &'static str)| DescribeConfigsResource {
            resource_type,
            resource_name: name.into(),
            configuration_keys: None,
        };
        let describe = DescribeConfigsRequest {
            resources: [(TOPIC, "t"), (BROKER, "1")].map(resource).to_vec(),
            include_synonyms: false,
            include_documentation,
        };
        ask!(
            harness,
            conn,
            DescribeConfigs,
            4,
            describe,
            DescribeConfigsResponse,
            |response| {
                for result in &response.results {
                    assert!(!result.configs.is_empty());
                    for config in &result.configs {
                        let documented = config
                            .documentation
                            .as_ref()
                            .is_some_and(|it| !it.is_empty());
                        assert_eq!(documented, include_documentation, "{}", config.name);
                    }
                }
            }
        );
    }
}

/// Sets a cluster-wide dynamic config and returns what the broker logs.
fn set_for_cluster(harness: &mut Harness, name: &str, value: &str) -> Vec<String> {
    harness.apply(MetadataRecord::Config(ConfigRecord {
        resource_type: BROKER,
        resource_name: "".into(),
        name: name.into(),
        value: Some(value.into()),
    }));
    harness.turn();
    std::mem::take(&mut harness.notes)
}

#[test]
fn overridden_static_setting_is_reported_once_with_the_command() {
    let mut harness = Harness::with(&[("min.insync.replicas", "2")]);
    assert_eq!(
        set_for_cluster(&mut harness, "min.insync.replicas", "1"),
        [
            "min.insync.replicas=2 in this node's configuration is overridden by the cluster-wide \
          dynamic config min.insync.replicas=1. To apply the configured value, run: \
          ottla cluster config --bootstrap localhost:9092 --config min.insync.replicas=2"
        ]
    );
    assert!(set_for_cluster(&mut harness, "log.retention.ms", "5").is_empty());
    assert!(set_for_cluster(&mut harness, "min.insync.replicas", "2").is_empty());
}

#[test]
fn auto_created_topic_uses_the_brokers_own_defaults() {
    let own = [("num.partitions", "4"), ("default.replication.factor", "3")];
    for (settings, expected) in [(&own[..], (4, 3)), (&[][..], (-1, -1))] {
        let mut harness = Harness::with(settings);
        let conn = harness.connect();
        let metadata = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some("new".into()),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: true,
            ..MetadataRequest::default()
        };
        let frame = request(ApiKey::Metadata, 9, 1, |w, v| metadata.encode(w, v));
        harness.send(conn, &frame);
        let Some((_, Request::CreateTopics { topics, .. })) = harness.requests.pop_front() else {
            panic!("the broker did not ask the controller to create the topic");
        };
        let topic = &topics[0];
        assert_eq!((topic.partitions, topic.replication_factor), expected);
    }
}
