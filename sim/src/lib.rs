//! The deterministic simulator. It runs one to five production brokers on one thread, in virtual
//! time and without entropy, so a script gives the same run on every machine.
//!
//! The rows go from the bottom layer up. Tests may import any subsystem.
//!
//! | Subsystem | Purpose | May import |
//! |---|---|---|
//! | `draw`, `ids`, `nanos` | Keyed random choices, the ids of partitions and producers, and virtual time. | nothing |
//! | `script` | Describes a run: nodes, settings, latencies, faults and client operations. | all above |
//! | `environment` | The event queue, the clocks, the network, and each node's disks and configuration. | all above |
//! | `readers` | Reads the nodes' files and offsets, to find out what is stored and committed. | all above |
//! | `history` | Decoded requests and responses, what clients were told, and the injected faults. | all above |
//! | `oracle` | Checks the history, and inspects the brokers through read-only probes. | all above |
//! | `swarm` | Generates a script from a seed. | `draw`, `ids`, `nanos`, `script`, `environment`, `readers`, `history` |
//! | `faults` | Fault models: corruption, power loss, Kafka's writes to a log, and planted bugs. | all above |
//! | `application` | Runs and checks Ottla's own client. | all above |
//! | `standby` | Runs and checks the pumps of standby topics, and their promotion. | all above |
//! | `client` | Model clients, which execute a script's operations, and the recorder of the real client's requests. | `draw`, `ids`, `nanos`, `script`, `environment`, `readers`, `history` |
//! | `host` | Performs a broker's effects on the simulated network and disks. | `draw`, `ids`, `nanos`, `script`, `environment`, `readers` |
//! | `world` | One run: executes the events in virtual time, injects the faults and calls the oracles. | all above |
//! | `commands` | Searches for failures and planted bugs, lists surviving mutants, shrinks scripts and describes failures. | all above |

pub mod application;
pub mod client;
mod commands;
pub mod draw;
pub mod environment;
pub mod faults;
pub mod history;
pub mod host;
pub mod ids;
mod nanos;
pub mod oracle;
pub mod readers;
pub mod script;
pub mod standby;
pub mod swarm;
pub mod world;

pub use commands::{
    demonstration, determinism, failing, mutation, resident_mib, search, shrink, sites, summary,
};
