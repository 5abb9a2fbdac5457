//! A model of a stream thread, and topologies for it.

use std::sync::Arc;

use ottla_coordinator::{
    InternalTopic, Request, Response, StreamsError, StreamsGroupDescription, StreamsHeartbeat,
    StreamsHeartbeatResult, StreamsRequest, StreamsResponse, StreamsStatus, Subtopology, TaskRoles,
    Tasks, Topology, task_ids,
};
use ottla_protocol::ErrorCode;

use crate::world::World;

/// Settings without delays.
pub const IMMEDIATE: [(&str, &str); 2] = [
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
];

/// Settings without delays, and with one standby.
pub const STANDBY: [(&str, &str); 3] = [
    IMMEDIATE[0],
    IMMEDIATE[1],
    ("group.streams.num.standby.replicas", "1"),
];

pub const SESSION_MS: i64 = 45_000;
pub const REBALANCE_MS: i32 = 10_000;

pub fn internal(name: &str) -> InternalTopic {
    InternalTopic {
        name: name.into(),
        ..InternalTopic::default()
    }
}

/// A subtopology with its source topics, and the repartition topics that it reads and writes.
pub fn subtopology(id: &str, sources: &[&str], reads: &[&str], writes: &[&str]) -> Subtopology {
    Subtopology {
        id: id.into(),
        source_topics: sources.iter().map(|it| (*it).into()).collect(),
        repartition_sources: reads.iter().map(|it| internal(it)).collect(),
        repartition_sinks: writes.iter().map(|it| (*it).into()).collect(),
        ..Subtopology::default()
    }
}

pub fn topology(subtopologies: Vec<Subtopology>) -> Topology {
    Topology {
        epoch: 0,
        subtopologies,
    }
}

/// A coordinator that has the topics of [`Thread::new`].
pub fn world(settings: &[(&str, &str)]) -> World {
    let mut world = World::new(settings);
    world.topics(&[("t", 4), ("log", 4)]);
    world
}

/// The coordinator after a failover.
pub fn failover(world: &World, settings: &[(&str, &str)]) -> World {
    let mut next = world.crash(settings);
    next.view.image = Arc::clone(&world.view.image);
    next
}

pub fn send(world: &mut World, request: StreamsHeartbeat) -> u32 {
    world.send(Request::Streams(StreamsRequest::Heartbeat(Box::new(
        request,
    ))))
}

/// Sends a heartbeat, commits the log, and returns the response.
pub fn call(
    world: &mut World,
    request: StreamsHeartbeat,
) -> Result<StreamsHeartbeatResult, StreamsError> {
    let ticket = send(world, request);
    world.commit();
    match world.response(ticket) {
        Response::Streams(StreamsResponse::Heartbeat(result)) => result.map(|it| *it),
        Response::Refused(error) => Err((error, String::new())),
        other => panic!("{other:?}"),
    }
}

pub fn error(world: &mut World, request: StreamsHeartbeat) -> ErrorCode {
    call(world, request).map_or_else(|it| it.0, |_| ErrorCode::None)
}

pub fn describe(world: &mut World) -> StreamsGroupDescription {
    let ticket = world.send(Request::Streams(StreamsRequest::Describe("g".into())));
    world.commit();
    match world.response(ticket) {
        Response::Streams(StreamsResponse::Described(Ok(group))) => *group,
        other => panic!("{other:?}"),
    }
}

pub fn statuses(result: &StreamsHeartbeatResult) -> Vec<StreamsStatus> {
    result.statuses.iter().map(|it| it.0).collect()
}

pub fn partitions(tasks: &Tasks) -> Vec<i32> {
    task_ids(tasks).map(|it| it.1).collect()
}

/// A member of group g that follows each response immediately.
#[derive(Clone, Debug)]
pub struct Thread {
    /// The request with which it joins.
    pub join: StreamsHeartbeat,
    pub epoch: i32,
    pub endpoint_epoch: i32,
    pub tasks: TaskRoles<Tasks>,
}

impl Thread {
    /// A thread that reads topic t into a store. The first letter of its id names its process.
    pub fn new(id: &str) -> Thread {
        let mut only = subtopology("0", &["t"], &[], &[]);
        only.changelogs.push(internal("log"));
        Thread::running(id, topology(vec![only]))
    }

    pub fn running(id: &str, topology: Topology) -> Thread {
        Thread {
            join: StreamsHeartbeat {
                group: "g".into(),
                member: id.into(),
                process: Some(id[..1].into()),
                rebalance_timeout_ms: Some(REBALANCE_MS),
                topology: Some(Arc::new(topology)),
                ..StreamsHeartbeat::default()
            },
            epoch: 0,
            endpoint_epoch: 0,
            tasks: TaskRoles::default(),
        }
    }

    /// The next heartbeat.
    pub fn request(&self) -> StreamsHeartbeat {
        let base = match self.epoch {
            0 => self.join.clone(),
            _ => StreamsHeartbeat {
                group: self.join.group.clone(),
                member: self.join.member.clone(),
                instance: self.join.instance.clone(),
                ..StreamsHeartbeat::default()
            },
        };
        StreamsHeartbeat {
            epoch: self.epoch,
            endpoint_epoch: self.endpoint_epoch,
            active: Some(self.tasks.active.clone()),
            standby: Some(self.tasks.standby.clone()),
            warmup: Some(Tasks::new()),
            ..base
        }
    }

    /// A heartbeat with another epoch.
    pub fn with_epoch(&self, epoch: i32) -> StreamsHeartbeat {
        StreamsHeartbeat {
            epoch,
            topology: None,
            ..self.request()
        }
    }

    /// A heartbeat that reports no tasks.
    pub fn keepalive(&self) -> StreamsHeartbeat {
        StreamsHeartbeat {
            active: None,
            standby: None,
            warmup: None,
            ..self.request()
        }
    }

    pub fn follow(&mut self, result: &StreamsHeartbeatResult) {
        (self.epoch, self.endpoint_epoch) = (result.epoch, result.endpoint_epoch);
        if let Some(tasks) = &result.assignment {
            self.tasks = tasks.clone();
        }
    }

    pub fn beat(&mut self, world: &mut World) -> StreamsHeartbeatResult {
        let result = call(world, self.request()).expect("a valid heartbeat");
        self.follow(&result);
        result
    }

    pub fn active(&self) -> Vec<i32> {
        partitions(&self.tasks.active)
    }

    pub fn standby(&self) -> Vec<i32> {
        partitions(&self.tasks.standby)
    }
}

/// Sends enough heartbeats to complete a rebalance.
pub fn settle(world: &mut World, threads: &mut [&mut Thread]) {
    for _ in 0..5 {
        for thread in &mut *threads {
            thread.beat(world);
        }
    }
}
