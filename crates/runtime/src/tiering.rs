//! Opens the object store that a node's settings name (KIP-405).

use std::sync::Arc;

use ottla_machine::ObjectStore;
use ottla_metadata::config::StaticConfig;
use ottla_settings::failure::Failure;

pub use ottla_store::{MEMORY_URL, MemoryStore, open as open_store};

/// The node's store, if tiered storage is enabled. An embedded node passes its store in `memory`.
pub(crate) fn store(
    statics: &StaticConfig,
    memory: Option<Arc<MemoryStore>>,
) -> Result<Option<Arc<dyn ObjectStore>>, Failure> {
    if !statics.is("remote.log.storage.system.enable") {
        return Ok(None);
    }
    let options = statics.configured("remote.log.storage.options");
    let opened = match (statics.configured("remote.log.storage.url"), memory) {
        (None | Some(MEMORY_URL), Some(memory)) => return Ok(Some(memory)),
        (Some(url), _) => open_store(url, options.unwrap_or_default()),
        (None, None) => Err(
            "it is not set, but remote.log.storage.system.enable is true. Ottla \
             does not load Kafka's storage plugins: set it to a URL such as s3://bucket/prefix"
                .to_owned(),
        ),
    };
    let with = options.map_or("", |_| " with remote.log.storage.options");
    let invalid = |why| Failure::Misuse(format!("cannot use remote.log.storage.url{with}: {why}"));
    opened.map(Some).map_err(invalid)
}
