//! Admin calls for the log levels of a running node (KIP-412).

use ottla_client::admin::{Body, Operation, Request, Route};
use ottla_client::{Error, TopicPartition};
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

/// The config resource type of a node's loggers.
const BROKER_LOGGER: i8 = 8;

fn check(code: i16, detail: Option<&str>) -> Result<(), Error> {
    match code {
        0 => Ok(()),
        _ => Err(Error::kafka("", code, detail)),
    }
}

/// Lists the name and the level of each logger of a node, sorted by name.
#[derive(Clone, Copy, Debug)]
pub struct DescribeLoggers {
    /// The node's id.
    pub node: i32,
}

impl Operation for DescribeLoggers {
    type Output = Vec<(String, String)>;

    fn describe(&self) -> String {
        format!("describe the loggers of node {}", self.node)
    }

    fn route(&self) -> Route {
        Route::Broker(self.node)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: BROKER_LOGGER,
                resource_name: self.node.to_string().into(),
                configuration_keys: None,
            }],
            ..DescribeConfigsRequest::default()
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        for result in body.decode(DescribeConfigsResponse::decode)?.results {
            check(result.error_code, result.error_message.as_deref())?;
            let configs = result.configs.into_iter();
            output.extend(configs.map(|it| (it.name.into(), it.value.unwrap_or_default().into())));
        }
        output.sort();
        Ok(())
    }
}

/// Sets the level of one logger until the node restarts.
#[derive(Clone, Debug)]
pub struct SetLogLevel {
    /// The node's id.
    pub node: i32,
    /// The logger's name.
    pub logger: String,
    /// The level in capitals, such as `DEBUG`.
    pub level: String,
}

impl Operation for SetLogLevel {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("set the log level of node {}", self.node)
    }

    fn route(&self) -> Route {
        Route::Broker(self.node)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: BROKER_LOGGER,
                resource_name: self.node.to_string().into(),
                configs: vec![AlterableConfig {
                    name: self.logger.clone().into(),
                    config_operation: 0,
                    value: Some(self.level.clone().into()),
                }],
            }],
            validate_only: false,
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(IncrementalAlterConfigsResponse::decode)?;
        let mut results = response.responses.iter();
        results.try_for_each(|it| check(it.error_code, it.error_message.as_deref()))
    }
}
