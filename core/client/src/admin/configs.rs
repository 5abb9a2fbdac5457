//! Admin calls for the configs of topics, brokers and groups.

use std::collections::BTreeMap;

use ottla_machine::quoted;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use serde::{Deserialize, Serialize};

use super::operation::{Operation, Route, check, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

/// Something that has configs.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Resource {
    /// A topic.
    Topic(String),
    /// One broker.
    Broker(i32),
    /// The dynamic defaults of all brokers.
    Cluster,
    /// A consumer, share or streams group. It need not exist yet.
    Group(String),
}

impl Resource {
    fn kind(&self) -> i8 {
        match self {
            Resource::Topic(_) => 2,
            Resource::Broker(_) | Resource::Cluster => 4,
            Resource::Group(_) => 32,
        }
    }

    fn name(&self) -> String {
        match self {
            Resource::Topic(name) | Resource::Group(name) => name.clone(),
            Resource::Broker(node) => node.to_string(),
            Resource::Cluster => String::new(),
        }
    }

    fn describe(&self) -> String {
        match self {
            Resource::Topic(name) => format!("topic {}", quoted(name)),
            Resource::Broker(node) => format!("broker {node}"),
            Resource::Cluster => "the cluster".into(),
            Resource::Group(name) => format!("group {}", quoted(name)),
        }
    }

    fn route(&self) -> Route {
        match self {
            Resource::Broker(node) => Route::Broker(*node),
            _ => Route::Any,
        }
    }
}

/// The value of a config.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ConfigEntry {
    /// The config's name.
    pub name: String,
    /// The value, unless it is not set or is sensitive.
    pub value: Option<String>,
    /// `topic`, `group`, `broker`, `cluster`, `file`, `default` or `unknown`.
    pub source: String,
    /// Whether it cannot be changed at run time.
    pub read_only: bool,
    /// Whether the broker withholds the value.
    pub sensitive: bool,
}

/// Lists the configs of a resource, sorted by name.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeConfigs {
    /// The resource.
    pub resource: Resource,
}

impl Operation for DescribeConfigs {
    type Output = Vec<ConfigEntry>;

    fn describe(&self) -> String {
        format!("describe the configs of {}", self.resource.describe())
    }

    fn route(&self) -> Route {
        self.resource.route()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let resource = DescribeConfigsResource {
            resource_type: self.resource.kind(),
            resource_name: self.resource.name().into(),
            configuration_keys: None,
        };
        Box::new(DescribeConfigsRequest {
            resources: vec![resource],
            ..DescribeConfigsRequest::default()
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        const SOURCES: [&str; 9] = [
            "unknown", "topic", "broker", "cluster", "file", "default", "unknown", "unknown",
            "group",
        ];
        let response = body.decode(DescribeConfigsResponse::decode)?;
        let result = only(body, &response.results)?;
        check(result.error_code, result.error_message.as_deref())?;
        output.extend(result.configs.iter().map(|it| {
            ConfigEntry {
                name: it.name.to_string(),
                value: it.value.as_deref().map(String::from),
                source: SOURCES
                    .get(it.config_source as usize)
                    .unwrap_or(&SOURCES[0])
                    .to_string(),
                read_only: it.read_only,
                sensitive: it.is_sensitive,
            }
        }));
        output.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(())
    }
}

/// Changes some configs of a resource, and leaves the others as they are.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AlterConfigs {
    /// The resource.
    pub resource: Resource,
    /// The new values. `None` restores the default.
    pub configs: BTreeMap<String, Option<String>>,
    /// Whether to only check that the change is valid.
    #[serde(default)]
    pub validate_only: bool,
}

impl Operation for AlterConfigs {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("alter the configs of {}", self.resource.describe())
    }

    fn route(&self) -> Route {
        self.resource.route()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let config = |(name, value): (&String, &Option<String>)| AlterableConfig {
            name: owned(name),
            config_operation: value.is_none().into(),
            value: value.as_deref().map(owned),
        };
        let resource = AlterConfigsResource {
            resource_type: self.resource.kind(),
            resource_name: self.resource.name().into(),
            configs: self.configs.iter().map(config).collect(),
        };
        Box::new(IncrementalAlterConfigsRequest {
            resources: vec![resource],
            validate_only: self.validate_only,
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(IncrementalAlterConfigsResponse::decode)?;
        let result = only(body, &response.responses)?;
        check(result.error_code, result.error_message.as_deref())
    }
}
