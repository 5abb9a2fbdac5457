//! What Kafka's container images do besides mapping variables to settings, so that Ottla's image
//! can replace those of Apache, Confluent and Bitnami.
//!
//! Invariant: in the image, the node uses, warns about or rejects each variable, file and volume.
//!
//! | Subject | Module | Outside of the image too |
//! |---|---|---|
//! | Listeners that variables imply | `listeners` | yes |
//! | The values of variables | `variables` | yes |
//! | The image's root and mounts | `layout` | no |
//! | Mounted settings, JAAS files and keys | `files` | no |
//! | Volumes and existing data | `data` | no |
//! | Warnings about everything else | `unused` | no |
//! | A shell as the container's command | `entrypoint` | no |

pub(crate) mod data;
pub(crate) mod entrypoint;
pub(crate) mod files;
pub(crate) mod layout;
pub(crate) mod listeners;
pub(crate) mod unused;
pub(crate) mod variables;

/// Has the phrases for which Testcontainers and scripts search the log of a Kafka container.
pub(crate) fn ready_line(node: i32) -> String {
    format!(
        "ready, in Kafka's words: [KafkaServer id={node}] started (kafka.server.KafkaServer); \
         Kafka Server started; Transitioning from RECOVERY to RUNNING"
    )
}
