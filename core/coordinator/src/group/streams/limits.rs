//! Bounds on what a streams application can make the coordinator allocate or compute.

/// Subtopologies of a topology. Large applications have a few hundred.
pub const SUBTOPOLOGIES: usize = 2_000;

/// Bytes of a subtopology id, which every assignment repeats. Kafka Streams uses decimal numbers.
pub const SUBTOPOLOGY_ID_BYTES: usize = 255;

/// Topics that a topology names, counting every mention, also in copartition groups.
pub const TOPIC_MENTIONS: usize = 20_000;

/// Tasks of a topology. The assignor runs on the broker thread, and one member's target and current
/// assignment must fit a record batch together.
pub const TASKS: usize = 50_000;

/// Partitions that a topology reads. A heartbeat response lists them for interactive queries.
pub const INPUT_PARTITIONS: usize = 200_000;

/// Standbys per task, whatever `group.streams.max.standby.replicas` allows.
pub const STANDBYS: usize = 16;

/// Task offsets retained for a group. They only guide the assignor, so further ones are dropped.
pub const TASK_OFFSETS: usize = 200_000;

/// Partitions of the internal topics whose creation one heartbeat starts, which is the controller's
/// limit per request. Later heartbeats continue with the rest.
pub const CREATED_PARTITIONS: usize = 10_000;
