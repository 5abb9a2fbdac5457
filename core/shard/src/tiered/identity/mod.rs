//! An empty mount point, an emptied bucket and a wrong URL all look like a store without objects. A
//! leader would create its manifest there, upload, and delete the only other copy of the records.
//!
//! The store therefore has an object with a random id, which the metadata records. A read of a tier
//! or a purge is *held* if it finds nothing, or if this process has not seen that id yet. It is
//! repeated once the id has been read, and fails otherwise. Every write follows such a read.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Idle | a read is held, or the metadata has no id | Reading |
//! | Reading | an id, and the metadata has `new` | Recording |
//! | Reading | an id otherwise | Idle: the store is accepted, unless another id is recorded |
//! | Reading | no id, and the metadata has `new` | Creating |
//! | Reading | no id, and the metadata has nothing | Listing |
//! | Listing | objects of this cluster, or of the source of a restored topic | Creating |
//! | Creating | this broker or another has written an id | Reading |
//! | Recording | the metadata has an id | Idle, as above |
//! | any | an error, or any other result | Idle: the held reads fail |

use std::sync::Arc;

use ottla_machine::{
    Precondition, Rng, StoreFault, StoreOp, StoreOutput, StoreResult, Time, sometimes,
};
use ottla_metadata::config::{RestoreSource, STORE_ID, StoreId};
use ottla_metadata::{Image, resource_type};
use ottla_protocol::Uuid;

use super::requests::{Backoff, Caller, Requests, TaskSettings};
use crate::{ShardEffects, ShardReply, limits};

#[derive(Clone, Debug)]
enum Stage {
    Idle,
    Reading,
    /// A directory is being listed, and these are next.
    Listing(Vec<String>),
    Creating,
    /// The controller is asked to record this id, until the held reads time out.
    Recording {
        id: Uuid,
        resend_at: Time,
        until: Time,
    },
}

/// The state that a check borrows.
pub(super) struct Check<'a> {
    pub now: Time,
    pub image: &'a Image,
    pub has_tiers: bool,
    pub settings: &'a TaskSettings,
    pub requests: &'a mut Requests,
    pub rng: &'a mut Rng,
    pub fx: &'a mut ShardEffects,
}

/// The end of a check: whether the store is the cluster's, or why not.
type Verdict = Result<(), String>;

/// Checks that the object store is the one that the cluster has used.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    cluster_id: Arc<str>,
    recorded: StoreId,
    /// The id of the store, if the last check has accepted it.
    accepted: Option<Uuid>,
    stage: Stage,
    result: Option<StoreResult>,
    /// The numbers of the held reads.
    held: Vec<u64>,
    /// Spaces the checks that no read waits for.
    backoff: Backoff,
}

impl Identity {
    pub fn new(cluster_id: Arc<str>) -> Identity {
        Identity {
            cluster_id,
            recorded: StoreId::Unrecorded,
            accepted: None,
            stage: Stage::Idle,
            result: None,
            held: Vec::new(),
            backoff: Backoff::default(),
        }
    }

    fn key(&self) -> String {
        format!("{}/store-id", self.cluster_id)
    }

    /// Takes the value of [`STORE_ID`].
    pub fn set_recorded(&mut self, recorded: StoreId) {
        if self.recorded != recorded {
            self.recorded = recorded;
            self.backoff = Backoff::default();
        }
    }

    /// Whether the result of a read counts without a check.
    pub fn trusts(&self, output: &StoreOutput) -> bool {
        match (output, self.recorded) {
            (StoreOutput::Absent, _) | (_, StoreId::New) => false,
            // The controller may run an earlier release, which cannot record an id.
            (_, StoreId::Unrecorded) => true,
            (_, StoreId::Known(id)) => self.accepted == Some(id),
        }
    }

    pub fn hold(&mut self, number: u64) {
        self.held.push(number);
    }

    /// Stores the result of its own operation for [`Identity::advance`].
    pub fn on_done(&mut self, result: StoreResult) {
        self.result = Some(result);
    }

    pub fn deadline(&self, has_tiers: bool) -> Option<Time> {
        let is_known = matches!(self.recorded, StoreId::Known(_));
        match self.stage {
            Stage::Idle if !self.held.is_empty() => Some(Time::ZERO),
            Stage::Idle => (has_tiers && !is_known).then_some(self.backoff.until),
            Stage::Recording { resend_at, .. } if self.recorded == StoreId::New => Some(resend_at),
            Stage::Recording { .. } => Some(Time::ZERO),
            _ => self.result.as_ref().map(|_| Time::ZERO),
        }
    }

    /// Takes the next step, if one is due. Returns the held reads that have failed, and the reason.
    pub fn advance(&mut self, c: &mut Check<'_>) -> Option<(Vec<u64>, String)> {
        self.deadline(c.has_tiers).filter(|at| *at <= c.now)?;
        let verdict = self.step(c)?;
        self.backoff.extend(c.now, c.settings);
        let held = std::mem::take(&mut self.held);
        let Err(why) = verdict else {
            for number in held {
                c.requests.repeat(number, c.fx);
            }
            return None;
        };
        self.accepted = None;
        if held.is_empty() {
            c.requests.report(c.now, why.clone(), c.fx);
        }
        Some((held, why))
    }

    fn step(&mut self, c: &mut Check<'_>) -> Option<Verdict> {
        let stage = std::mem::replace(&mut self.stage, Stage::Idle);
        match (stage, self.result.take()) {
            (Stage::Idle, _) | (Stage::Creating, Some(Ok(_) | Err(StoreFault::Conflict))) => {
                self.call(Stage::Reading, StoreOp::Get(self.key()), c)
            }
            (Stage::Recording { id, until, .. }, _) => self.on_id(id, until, c),
            (stage, Some(Err(fault))) => {
                let verb = match stage {
                    Stage::Creating => "write",
                    _ => "read",
                };
                let key = self.key();
                Some(Err(format!(
                    "cannot {verb} {key} in the object store: {fault}"
                )))
            }
            (Stage::Reading, Some(Ok(StoreOutput::Object(object, _)))) => {
                match String::from_utf8_lossy(&object).trim().parse() {
                    Ok(id) => self.on_id(id, c.now.after_ms(limits::STORE_ID_WAIT_MS), c),
                    Err(_) => Some(Err(self.corrupt())),
                }
            }
            (Stage::Reading, Some(Ok(_))) => match self.recorded {
                StoreId::Known(_) => {
                    sometimes!(c.fx, "a broker found its store missing");
                    Some(Err(self.foreign("is missing")))
                }
                StoreId::New => self.create(c),
                StoreId::Unrecorded => self.list(self.expected_dirs(c.image), c),
            },
            (Stage::Listing(dirs), Some(Ok(StoreOutput::Listed(names)))) => {
                match names.is_empty() || self.recorded != StoreId::Unrecorded {
                    true => self.list(dirs, c),
                    false => self.create(c),
                }
            }
            (stage, result) => unreachable!("{stage:?} is not due with {result:?}"),
        }
    }

    fn call(&mut self, stage: Stage, what: StoreOp, c: &mut Check<'_>) -> Option<Verdict> {
        self.stage = stage;
        c.requests.store(Caller::Identity, what, c.fx);
        None
    }

    fn create(&mut self, c: &mut Check<'_>) -> Option<Verdict> {
        let object = format!("{}\n", Uuid::from_random(c.rng.next_16()));
        let put = StoreOp::Put(self.key(), object.into(), Precondition::Absent);
        self.call(Stage::Creating, put, c)
    }

    /// The directories by which a store without an id is recognized: that of this cluster, which an
    /// earlier release has written, and that of a cluster whose topics this one has restored.
    fn expected_dirs(&self, image: &Image) -> Vec<String> {
        let configs = image.configs();
        let mut topics = configs.filter(|(resource, _)| resource.kind == resource_type::TOPIC);
        let source = topics.find_map(|(_, values)| RestoreSource::of(values));
        let mut dirs = Vec::from_iter(source.map(|it| it.cluster));
        dirs.push(self.cluster_id.to_string());
        dirs
    }

    fn list(&mut self, mut dirs: Vec<String>, c: &mut Check<'_>) -> Option<Verdict> {
        match dirs.pop() {
            Some(dir) => self.call(Stage::Listing(dirs), StoreOp::List(dir), c),
            None => Some(Err(self.foreign("and all other objects are missing"))),
        }
    }

    /// Compares the store's id with the metadata.
    fn on_id(&mut self, id: Uuid, until: Time, c: &mut Check<'_>) -> Option<Verdict> {
        match self.recorded {
            StoreId::Known(recorded) if recorded == id => {}
            StoreId::Known(recorded) => {
                let found = format!("has the id {id} instead of {recorded}");
                return Some(Err(self.foreign(&found)));
            }
            StoreId::Unrecorded => c.fx.reply(ShardReply::StoreFound(id)),
            // Brokers that do not share the store have each created one. The first id wins.
            StoreId::New if c.now < until => {
                c.fx.reply(ShardReply::StoreFound(id));
                let resend_at = c.now.after_ms(limits::STORE_ID_RESEND_MS);
                self.stage = Stage::Recording {
                    id,
                    resend_at,
                    until,
                };
                return None;
            }
            StoreId::New => {
                return Some(Err(format!(
                    "the object store is not used until the controller has recorded its id. If \
                     this persists, run: ottla cluster config -c {STORE_ID}={id}"
                )));
            }
        }
        self.accepted = Some(id);
        Some(Ok(()))
    }

    fn foreign(&self, finding: &str) -> String {
        format!(
            "remote.log.storage.url does not lead to this cluster's object store: {} {finding}. \
             Nothing is uploaded until it does. Mount the store, or correct the URL. If it is \
             lost, or was never used, start a new one with: ottla cluster config -c {STORE_ID}=new",
            self.key()
        )
    }

    fn corrupt(&self) -> String {
        format!(
            "{} in the object store is corrupt. Put the value of {STORE_ID} into it (ottla cluster \
             config), or delete it if that is `new`",
            self.key()
        )
    }
}

#[cfg(test)]
mod tests;
