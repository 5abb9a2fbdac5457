//! Admin calls for the configs of topics, brokers and groups.

use std::collections::BTreeMap;

use ottla_machine::quoted;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use serde::{Deserialize, Serialize};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::Target;
use super::operation::{Operation, Route, check};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

batched_calls! {
    DescribeResourceConfigs: Resource => Vec<ConfigEntry>,
    AlterResourceConfigs: Resource => (),
}

/// Something that has configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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

    fn parse(kind: i8, name: &str) -> Option<Resource> {
        match (kind, name) {
            (2, _) => Some(Resource::Topic(name.into())),
            (4, "") => Some(Resource::Cluster),
            (4, _) => name.parse().ok().map(Resource::Broker),
            (32, _) => Some(Resource::Group(name.into())),
            _ => None,
        }
    }

    fn target(&self) -> Target {
        match self {
            Resource::Broker(node) => Target::Broker(*node),
            _ => Target::Any,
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

impl DescribeConfigs {
    fn batch(&self) -> DescribeResourceConfigs {
        DescribeResourceConfigs {
            resources: vec![self.resource.clone()],
            names: None,
        }
    }
}

impl Operation for DescribeConfigs {
    type Output = Vec<ConfigEntry>;

    fn describe(&self) -> String {
        format!("describe the configs of {}", self.resource.describe())
    }

    fn route(&self) -> Route {
        self.resource.route()
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        self.batch().request_all(timeout_ms)
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        *output = self.batch().read_one(body)?;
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

impl AlterConfigs {
    fn batch(&self) -> AlterResourceConfigs {
        AlterResourceConfigs {
            changes: [(self.resource.clone(), self.configs.clone())].into(),
            validate_only: self.validate_only,
        }
    }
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

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        self.batch().request_all(timeout_ms)
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        self.batch().read_one(body)
    }
}

/// Lists the configs of many resources, each sorted by name.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DescribeResourceConfigs {
    /// The resources.
    pub resources: Vec<Resource>,
    /// The configs to return, or `None` for all.
    pub names: Option<Vec<String>>,
}

impl Batched for DescribeResourceConfigs {
    type Key = Resource;
    type Value = Vec<ConfigEntry>;

    fn describe(&self, resource: &Resource) -> String {
        format!("describe the configs of {}", resource.describe())
    }

    fn keys(&self) -> Vec<Resource> {
        self.resources.clone()
    }

    fn target(&self, resource: &Resource) -> Target {
        resource.target()
    }

    fn request(&self, keys: &[Resource], _: i32) -> Box<dyn Request> {
        let names = (self.names.as_ref()).map(|all| all.iter().map(|it| owned(it)).collect());
        let resources = keys.iter().map(|it| DescribeConfigsResource {
            resource_type: it.kind(),
            resource_name: it.name().into(),
            configuration_keys: names.clone(),
        });
        Box::new(DescribeConfigsRequest {
            resources: resources.collect(),
            ..DescribeConfigsRequest::default()
        })
    }

    fn read(&self, body: &Body, _: &[Resource]) -> Result<Entries<Self>, Error> {
        let response = body.decode(DescribeConfigsResponse::decode)?;
        let entries = response.results.iter().filter_map(|it| {
            let resource = Resource::parse(it.resource_type, &it.resource_name)?;
            Some((resource, entries(it)))
        });
        Ok(entries.collect())
    }
}

fn entries(result: &DescribeConfigsResult<'_>) -> Result<Vec<ConfigEntry>, Error> {
    const SOURCES: [&str; 9] = [
        "unknown", "topic", "broker", "cluster", "file", "default", "unknown", "unknown", "group",
    ];
    check(result.error_code, result.error_message.as_deref())?;
    let entries = result.configs.iter().map(|it| ConfigEntry {
        name: it.name.to_string(),
        value: it.value.as_deref().map(String::from),
        source: (SOURCES
            .get(it.config_source as usize)
            .unwrap_or(&SOURCES[0]))
        .to_string(),
        read_only: it.read_only,
        sensitive: it.is_sensitive,
    });
    let mut entries: Vec<_> = entries.collect();
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

/// Changes some configs of many resources, and leaves the others as they are.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AlterResourceConfigs {
    /// The new values of each resource. `None` restores the default.
    #[serde(deserialize_with = "crate::offsets::from_pairs")]
    pub changes: BTreeMap<Resource, BTreeMap<String, Option<String>>>,
    /// Whether to only check that the changes are valid.
    pub validate_only: bool,
}

impl Batched for AlterResourceConfigs {
    type Key = Resource;
    type Value = ();
    const WRITES: bool = true;

    fn describe(&self, resource: &Resource) -> String {
        format!("alter the configs of {}", resource.describe())
    }

    fn keys(&self) -> Vec<Resource> {
        self.changes.keys().cloned().collect()
    }

    fn target(&self, resource: &Resource) -> Target {
        resource.target()
    }

    fn request(&self, keys: &[Resource], _: i32) -> Box<dyn Request> {
        let config = |(name, value): (&String, &Option<String>)| AlterableConfig {
            name: owned(name),
            config_operation: value.is_none().into(),
            value: value.as_deref().map(owned),
        };
        let resources = keys.iter().map(|it| AlterConfigsResource {
            resource_type: it.kind(),
            resource_name: it.name().into(),
            configs: self.changes[it].iter().map(config).collect(),
        });
        Box::new(IncrementalAlterConfigsRequest {
            resources: resources.collect(),
            validate_only: self.validate_only,
        })
    }

    fn read(&self, body: &Body, _: &[Resource]) -> Result<Entries<Self>, Error> {
        let response = body.decode(IncrementalAlterConfigsResponse::decode)?;
        let entries = response.responses.iter().filter_map(|it| {
            let resource = Resource::parse(it.resource_type, &it.resource_name)?;
            Some((resource, check(it.error_code, it.error_message.as_deref())))
        });
        Ok(entries.collect())
    }
}
