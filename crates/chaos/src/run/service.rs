//! The instances of the service. Like a scheduler, this restarts each one that exits.

use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;

use super::launcher::{Launched, Launcher, describe_exit};
use crate::history::{Process, ProcessId};
use crate::proxy::{Block, Proxy, Tap};
use crate::report::Warning;

const FIRST_BACKOFF: Duration = Duration::from_millis(50);
const LONGEST_BACKOFF: Duration = Duration::from_secs(2);
/// After this many failures in a row, an instance is taken to conflict with another one.
const CONFLICT_FAILURES: u32 = 3;

enum State {
    Due(Duration),
    Running(ProcessId, Launched),
    Retired,
}

struct Instance {
    state: State,
    starts: usize,
    /// Its exits since the service last passed a check.
    exits: u32,
    /// Those of them that were failures beside another instance, on a healthy cluster.
    conflicts: u32,
}

pub struct Service {
    tap: Arc<Tap>,
    instances: Vec<Instance>,
}

impl Service {
    pub fn new(tap: Arc<Tap>) -> Service {
        Service {
            tap,
            instances: Vec::new(),
        }
    }

    /// The instances that run or are about to.
    pub fn size(&self) -> usize {
        let is_wanted = |it: &&Instance| !matches!(it.state, State::Retired);
        self.instances.iter().filter(is_wanted).count()
    }

    /// Adds an instance, with the lowest number that is free.
    pub fn add_instance(&mut self) {
        let state = State::Due(Duration::ZERO);
        match self
            .instances
            .iter_mut()
            .find(|it| matches!(it.state, State::Retired))
        {
            Some(retired) => retired.state = state,
            None => self.instances.push(Instance {
                state,
                starts: 0,
                exits: 0,
                conflicts: 0,
            }),
        }
    }

    /// Forgets the exits so far, once the service has passed a check.
    pub fn note_recovery(&mut self) {
        for instance in &mut self.instances {
            instance.exits = 0;
        }
    }

    pub fn signal(&self, process: ProcessId, signal: Signal) {
        for instance in &self.instances {
            if let State::Running(id, group) = &instance.state
                && *id == process
            {
                group.signal(signal);
            }
        }
    }

    /// Kills a process, unless it has ended. Its instance restarts.
    pub fn kill(&mut self, process: ProcessId) {
        self.signal(process, Signal::KILL);
        for instance in &mut self.instances {
            if matches!(instance.state, State::Running(id, _) if id == process) {
                self.tap.end_process(process, "is killed".into());
                instance.state = State::Due(Duration::ZERO);
            }
        }
    }

    pub fn notice_exits(&mut self) -> Result<(), String> {
        for index in 0..self.instances.len() {
            let has_company = 1 < self.size();
            let instance = &mut self.instances[index];
            let State::Running(process, group) = &mut instance.state else {
                continue;
            };
            let status = group.status();
            let status = status.map_err(|why| format!("cannot wait for the service: {why}"))?;
            let Some(status) = status else {
                continue;
            };
            self.tap.end_process(*process, describe_exit(status));
            let is_healthy = self.tap.block() == Block::None && self.tap.state().failing.is_none();
            if has_company && is_healthy && !status.success() {
                instance.conflicts = instance.conflicts.min(instance.exits) + 1;
            }
            let backoff = FIRST_BACKOFF * 2u32.pow(instance.exits.min(8));
            instance.exits += 1;
            instance.state = match has_company && CONFLICT_FAILURES <= instance.conflicts {
                true => State::Retired,
                false => State::Due(self.tap.now() + backoff.min(LONGEST_BACKOFF)),
            };
        }
        Ok(())
    }

    pub fn start_due(&mut self, launcher: &Launcher<'_>, proxy: &Proxy) -> Result<(), String> {
        let now = self.tap.now();
        for (number, instance) in (1..).zip(&mut self.instances) {
            if !matches!(instance.state, State::Due(at) if at <= now) {
                continue;
            }
            instance.starts += 1;
            let process = Process {
                instance: number,
                start: instance.starts,
                started: now,
                ..Process::default()
            };
            let name = process.name();
            let id = self.tap.add_process(process);
            let endpoints = proxy.listen(id);
            let endpoints = endpoints.map_err(|why| format!("cannot open a port: {why}"))?;
            let group = launcher.start_instance(number, &name, &endpoints);
            let group =
                group.map_err(|why| format!("cannot start {}: {why}", launcher.program()))?;
            instance.state = State::Running(id, group);
        }
        Ok(())
    }

    pub fn warning(&self) -> Option<Warning> {
        let has_conflict = self
            .instances
            .iter()
            .any(|it| CONFLICT_FAILURES <= it.conflicts);
        has_conflict.then(|| {
            Warning::new(
                "one-instance",
                "an instance kept failing beside another one, so rebalances were hardly tested. \
                 Give each its own port, state directory and transactional.id with \
                 OTTLA_CHAOS_INSTANCE, or pass --instances 1.",
            )
        })
    }
}
