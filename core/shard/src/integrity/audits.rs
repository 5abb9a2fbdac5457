//! Verifies a replica before a reassignment removes others without adding any, because those may
//! have the only intact copy of a record. The controller waits for the report of the partition's
//! auditor, which is a proposal of the unchanged ISR.
//!
//! | audit | event | next |
//! |---|---|---|
//! | (none) | this replica is the auditor, and in the ISR | verifying its first segment |
//! | verifying | the scrubber has read that segment from the disk | verifying the next, or verified |
//! | verified | it has no hole that another replica may fill, and all remaining ones are in sync | verified; it reports, repeatedly |
//! | any | it is no longer the auditor, or in the ISR | (none) |

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_machine::{Emit, Level, Now, Offset, Time, plant, sometimes};

use super::scrubber::ScrubberState;
use crate::partition::Partition;
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{ShardEffects, ShardReply, limits};

#[derive(Clone, Debug)]
struct Audit {
    /// The offsets that are not verified yet. Later ones were written after the audit's start.
    rest: Range<Offset>,
    /// The offsets of the segment that the scrubber was asked to verify.
    segment: Option<Range<Offset>>,
    /// The time at which that request, or the report, is repeated.
    retry_at: Time,
}

/// The audits in progress, by slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Audits(BTreeMap<u32, Audit>);

impl Audits {
    /// Starts, continues or ends a replica's audit.
    pub fn advance(
        &mut self,
        now: Now,
        (slot, partition): (u32, &mut Partition),
        scrubber: &mut ScrubberState,
        timers: &mut ShardTimers,
        fx: &mut ShardEffects,
    ) {
        let (metadata, node) = (&partition.metadata, partition.node);
        if metadata.auditor() != Some(node) || !metadata.isr.contains(&node) {
            return self.end(slot, timers);
        }
        let Some(log) = partition.open_log() else {
            return; // it settles again when it has opened
        };
        let audit = self.0.entry(slot).or_insert_with(|| {
            let name = &partition.dir_name;
            let text = format!("{name}: verifying the log before other replicas are removed");
            fx.note(Level::Info, text);
            Audit {
                rest: log.start_offset()..log.written(),
                segment: None,
                retry_at: now.mono,
            }
        });
        if now.mono < audit.retry_at {
            return;
        }
        let next = log.segment_from(audit.rest.start);
        plant!(fx, "audit-verifies-nothing" => let next = None);
        audit.segment = next.filter(|it| it.start.max(audit.rest.start) < audit.rest.end);
        if let Some(segment) = &audit.segment {
            scrubber.request(slot, partition.dir, segment.start, timers);
        } else if !report(partition, fx) {
            // A repair or a change of the ISR settles the partition, and ends the wait earlier.
            let at = now.mono.after_ms(limits::AUDIT_RETRY_MS);
            return timers.set(ShardTimer::Audit(slot), Some(at));
        }
        audit.retry_at = now.mono.after_ms(limits::AUDIT_RETRY_MS);
        timers.set(ShardTimer::Audit(slot), Some(audit.retry_at));
    }

    /// Handles a verified segment. Returns whether an audit can continue.
    pub fn on_verified(&mut self, slot: u32, base: Offset) -> bool {
        let Some(audit) = self.0.get_mut(&slot) else {
            return false;
        };
        let Some(segment) = audit.segment.take_if(|it| it.start == base) else {
            return false;
        };
        (audit.rest.start, audit.retry_at) = (segment.end, Time::ZERO);
        true
    }

    /// Ends a replica's audit, if it has one.
    pub fn end(&mut self, slot: u32, timers: &mut ShardTimers) {
        if self.0.remove(&slot).is_some() {
            timers.set(ShardTimer::Audit(slot), None);
        }
    }
}

/// Reports a verified log, unless the removed replicas may still be needed. Returns whether it did.
fn report(partition: &mut Partition, fx: &mut ShardEffects) -> bool {
    let log = partition.open_log().expect("an audited log is open");
    let is_unrepairable = partition.integrity.is_unrepairable();
    let is_intact = !log.has_suspects() && (log.holes().next().is_none() || is_unrepairable);
    let metadata = &partition.metadata;
    let is_ready = |it| metadata.isr.contains(it) || metadata.removing.contains(it);
    if !is_intact || !partition.integrity.may_lead() || !metadata.replicas.iter().all(is_ready) {
        return false;
    }
    let proposal = partition.proposal(metadata.isr.clone());
    // A leader must not take the response for that to another proposal.
    let is_elected = metadata.leader == partition.node;
    if is_elected && !(partition.leader_mut()).is_some_and(|it| it.propose_resignation()) {
        return false;
    }
    sometimes!(fx, "a replica was audited for a reassignment");
    fx.reply(ShardReply::Alter(proposal));
    true
}
