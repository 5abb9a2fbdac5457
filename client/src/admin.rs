//! The admin client and its operations.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

pub use ottla_client_core::admin::*;
use ottla_client_core::{Error, ErrorKind, Role, Status};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::builder::Builder;
use crate::link::Owner;

/// Manages topics, configs, groups, ACLs, reassignments and transactions. Each call is one of the
/// structs in this module, and is retried for up to `default.api.timeout.ms`.
///
/// Clones share one client, and any thread may use it.
#[derive(Clone)]
pub struct Admin(Arc<Owner>);

impl Builder<Admin> {
    /// Starts the client.
    pub fn build(self) -> Result<Admin, Error> {
        Owner::start(self, Role::Admin).map(Admin)
    }
}

/// The future of [`Admin::run_json`].
pub type JsonFuture = Pin<Box<dyn Future<Output = Result<String, Error>> + Send>>;

macro_rules! operations {
    ($($name:literal $operation:ty,)*) => {
        /// The names that [`Admin::run_json`] accepts.
        pub const OPERATIONS: &[&str] = &[$($name),*];

        impl Admin {
            /// Runs an operation by its name in snake case, with its fields as a JSON object, and
            /// returns its output as JSON. The other languages use this.
            pub fn run_json(&self, name: &str, arguments: &str) -> Result<JsonFuture, Error> {
                match name {
                    $($name => self.run_parsed::<$operation>(name, arguments),)*
                    _ => Err(Error::invalid(format!(
                        "unknown admin operation {}: use one of {}",
                        ottla_machine::quoted(name),
                        OPERATIONS.join(", ")
                    ))),
                }
            }
        }
    };
}

operations! {
    "abort_transaction" AbortTransaction,
    "alter_configs" AlterConfigs,
    "alter_group_offsets" AlterGroupOffsets,
    "alter_share_group_offsets" AlterShareGroupOffsets,
    "create_acls" CreateAcls,
    "create_partitions" CreatePartitions,
    "create_topic" CreateTopic,
    "delete_acls" DeleteAcls,
    "delete_group" DeleteGroup,
    "delete_group_offsets" DeleteGroupOffsets,
    "delete_records" DeleteRecords,
    "delete_share_group_offsets" DeleteShareGroupOffsets,
    "delete_topic" DeleteTopic,
    "describe_cluster" DescribeCluster,
    "describe_configs" DescribeConfigs,
    "describe_group" DescribeGroup,
    "describe_producers" DescribeProducers,
    "describe_topic" DescribeTopic,
    "describe_transaction" DescribeTransaction,
    "elect_leaders" ElectLeaders,
    "fence_producer" FenceProducer,
    "list_acls" ListAcls,
    "list_group_lag" ListGroupLag,
    "list_group_offsets" ListGroupOffsets,
    "list_groups" ListGroups,
    "list_offsets" ListOffsets,
    "list_reassignments" ListReassignments,
    "list_topics" ListTopics,
    "list_transactions" ListTransactions,
    "reassign_partition" ReassignPartition,
    "remove_member" RemoveMember,
    "upgrade_feature" UpgradeFeature,
}

impl Admin {
    /// Configures an admin client for the brokers in `servers`, a list of `HOST:PORT`.
    pub fn builder(servers: &str) -> Builder<Admin> {
        Builder::new(servers)
    }

    /// Runs an operation. It starts when this is called, and continues if the future is dropped.
    pub fn run<O: Operation>(
        &self,
        operation: O,
    ) -> impl Future<Output = Result<O::Output, Error>> + Send + use<O> {
        let output = self.0.call(|client| client.run(operation));
        async {
            let output = output
                .await?
                .downcast()
                .expect("the output has the operation's type");
            Ok(Arc::unwrap_or_clone(output))
        }
    }

    fn run_parsed<O>(&self, name: &str, arguments: &str) -> Result<JsonFuture, Error>
    where
        O: Operation<Output: Serialize> + DeserializeOwned,
    {
        let operation = serde_json::from_str::<O>(arguments);
        let operation = operation
            .map_err(|why| Error::invalid(format!("invalid arguments for {name}: {why}")))?;
        let output = self.run(operation);
        Ok(Box::pin(async {
            serde_json::to_string(&output.await?)
                .map_err(|why| Error::new(ErrorKind::Broken, why.to_string()))
        }))
    }

    /// Whether the client can reach the cluster.
    pub fn status(&self) -> Result<Status, Error> {
        self.0.status()
    }

    /// Fails the calls that are still running, and closes the connections. It does not wait.
    pub async fn close(&self) -> Result<(), Error> {
        self.0.close(Duration::ZERO).await
    }
}
