//! The state that all requests share, and the lookups that most routes start with.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use ottla_client::admin::{DescribeTopic, PartitionDescription, TopicDescription};
use ottla_machine::quoted;
use ottla_web::{ApiError, Caller, RegistryAccess};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::errors::{self, PARTITION_NOT_FOUND, TOPIC_NOT_FOUND};
use crate::limits;
use crate::producers::Producers;
use crate::schemas::Schemas;
use crate::timestamps::Timestamps;

/// Kafka's limit for the name of a topic.
const TOPIC_BYTES: usize = 249;

pub struct Backend {
    registry: Option<RegistryAccess>,
    registry_address: Option<SocketAddr>,
    /// Whether the broker creates a missing topic for a producer.
    pub creates_topics: bool,
    streams: Arc<Semaphore>,
}

/// The clients that one caller's requests share.
pub struct Clients {
    pub schemas: Schemas,
    pub producers: Producers,
    pub timestamps: Timestamps,
}

impl Backend {
    pub fn new(
        registry: Option<RegistryAccess>,
        registry_address: Option<SocketAddr>,
        creates_topics: bool,
    ) -> Backend {
        Backend {
            registry,
            registry_address,
            creates_topics,
            streams: Arc::new(Semaphore::new(limits::STREAMS)),
        }
    }

    pub fn clients(&self, caller: &Caller) -> Rc<Clients> {
        caller.state(|| Clients {
            schemas: Schemas::new(self.registry.as_ref(), self.registry_address, caller),
            producers: Producers::default(),
            timestamps: Timestamps::default(),
        })
    }

    pub fn reserve_stream(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        self.streams.clone().try_acquire_owned().map_err(|_| {
            let most = limits::STREAMS;
            let why = format!("the limit of {most} reads and streams is reached: try again");
            ApiError::new(503, why)
        })
    }
}

pub async fn describe(caller: &Caller, topic: &str) -> Result<TopicDescription, ApiError> {
    if topic.is_empty() || TOPIC_BYTES < topic.len() {
        let why = format!("the name of a topic has 1 to {TOPIC_BYTES} characters");
        return Err(ApiError::new(errors::BAD_REQUEST, why));
    }
    let call = DescribeTopic {
        topic: topic.to_owned(),
    };
    let found = async { caller.admin()?.run(call).await }.await;
    found.map_err(|why| match errors::kafka(why) {
        error if error.code == TOPIC_NOT_FOUND => {
            ApiError::new(error.code, format!("there is no topic {}", quoted(topic)))
        }
        error => error,
    })
}

/// The partition whose index is `text`.
pub fn partition<'a>(
    topic: &'a TopicDescription,
    text: &str,
) -> Result<&'a PartitionDescription, ApiError> {
    let found = (text.parse().ok()).and_then(|it: usize| topic.partitions.get(it));
    found.ok_or_else(|| {
        let (name, last) = (&topic.name, topic.partitions.len().saturating_sub(1));
        let text = quoted(text);
        let why = format!("topic {name} has no partition {text}: use 0 to {last}");
        ApiError::new(PARTITION_NOT_FOUND, why)
    })
}
