//! Ends locks: by acknowledgement, when a member leaves, by recall and by expiry.

use ottla_machine::{Offset, Time, plant};

use super::SharePartition;
use crate::ranges::{Delivery, State};
use crate::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, Cause, Lock, Settings, WriteNumber,
};

impl SharePartition {
    /// Applies all of a member's acknowledgements, or none. They must be in offset order. Offsets
    /// below the start offset are ignored, as in Kafka.
    ///
    /// Returns the write that must commit before the member gets its response.
    pub fn acknowledge(
        &mut self,
        now: Time,
        member: &str,
        acknowledgements: &[Acknowledgement],
        settings: &Settings,
    ) -> Result<WriteNumber, AcknowledgeError> {
        self.validate(member, acknowledgements, settings)?;
        let start = self.ranges.start();
        let renewed_until = now.after_ms(settings.lock_duration_ms.into());
        let (mut has_changed, mut must_wait) = (false, false);
        for Acknowledgement { offsets, kind } in acknowledgements {
            self.ranges.update(offsets.clone(), |it| match kind {
                AcknowledgeType::Gap => it.change(State::Archived),
                AcknowledgeType::Accept => it.change(State::Acknowledged),
                AcknowledgeType::Release => {
                    release(it, settings);
                    it.is_released = it.state == State::Available;
                }
                AcknowledgeType::Reject => it.change(failed(Cause::Rejected, settings)),
                AcknowledgeType::Renew => {
                    if let State::Acquired(Lock { until, .. }) = &mut it.state {
                        *until = renewed_until;
                    }
                }
            });
            if *kind == AcknowledgeType::Renew {
                self.on_locked(renewed_until);
            } else {
                has_changed |= start < offsets.end;
                // The start offset that has passed these records may not have committed yet.
                must_wait = true;
            }
        }
        if has_changed {
            self.on_changed();
        }
        plant!(self.switch, "share-acknowledged-before-commit" => let must_wait = false);
        if !must_wait {
            return Ok(self.committed);
        }
        self.needs_write |= self.has_unwritten;
        Ok(self.last_change())
    }

    fn validate(
        &self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        settings: &Settings,
    ) -> Result<(), AcknowledgeError> {
        let (start, end) = (self.ranges.start(), self.ranges.end());
        let mut next = Offset(i64::MIN);
        for Acknowledgement { offsets, kind } in acknowledgements {
            let (first, previous) = (offsets.start.max(start), next);
            if offsets.end <= first {
                continue;
            }
            next = offsets.end;
            if first < previous || start == end {
                return Err(AcknowledgeError::NotAcquired(first));
            }
            if end < offsets.end {
                return Err(AcknowledgeError::NeverDelivered(first.max(end)));
            }
            for (part, delivery) in self.ranges.within(first..offsets.end) {
                let State::Acquired(Lock { owner, .. }) = &delivery.state else {
                    return Err(AcknowledgeError::NotAcquired(part.start));
                };
                if **owner != *member {
                    return Err(AcknowledgeError::OtherOwner(part.start));
                }
            }
            if *kind == AcknowledgeType::Renew && !settings.allows_renewal {
                return Err(AcknowledgeError::RenewalDisabled);
            }
        }
        Ok(())
    }

    /// Releases all records of a member whose share session has ended.
    pub fn release_member(&mut self, member: &str, settings: &Settings) {
        self.release(settings, |owner, _| owner == member);
    }

    /// Takes back all records of a member that the broker has disconnected. Their deliveries do
    /// not count.
    pub fn recall(&mut self, member: &str) {
        self.ranges.update_all(|it| {
            if matches!(&it.state, State::Acquired(lock) if *lock.owner == *member) {
                it.recall();
            }
        });
    }

    /// Makes sure that a member's last attempt is repeated if it fails. The member keeps its lock.
    pub fn excuse(&mut self, member: &str) {
        self.ranges.update_all(|it| {
            if let State::Acquired(lock) = &mut it.state {
                lock.is_last_attempt &= *lock.owner != *member;
            }
        });
    }

    /// The same, but once per record, for a cause that the record itself may bring about.
    pub fn excuse_once(&mut self, member: &str) {
        self.ranges.update_all(|it| {
            if let State::Acquired(lock) = &mut it.state
                && lock.is_last_attempt
                && *lock.owner == *member
            {
                lock.is_last_attempt = std::mem::replace(&mut it.was_excused, true);
            }
        });
    }

    /// Releases the records whose locks have expired, and offers those whose backoff is over.
    pub fn on_time(&mut self, now: Time, settings: &Settings) {
        if self.next_expiry.is_some_and(|next| next <= now) {
            self.release(settings, |_, until| until <= now);
        }
        if self.next_retry.is_some_and(|next| next <= now) {
            self.end_backoffs(now, settings);
        }
    }

    fn release(&mut self, settings: &Settings, mut ends: impl FnMut(&str, Time) -> bool) {
        let (mut has_changed, mut next_expiry) = (false, None::<Time>);
        self.ranges.update_all(|it| {
            let State::Acquired(Lock { owner, until, .. }) = &it.state else {
                return;
            };
            if ends(owner, *until) {
                release(it, settings);
                has_changed |= !it.is_acquirable();
            } else {
                next_expiry = Some(next_expiry.map_or(*until, |next| next.min(*until)));
            }
        });
        self.next_expiry = next_expiry;
        if has_changed {
            self.on_changed();
        }
    }
}

/// Ends a delivery that has failed.
fn release(delivery: &mut Delivery, settings: &Settings) {
    if delivery.count < settings.delivery_limit {
        delivery.change(State::Available);
    } else if matches!(&delivery.state, State::Acquired(lock) if lock.is_last_attempt) {
        delivery.change(failed(Cause::DeliveryLimit, settings));
    } else {
        // The attempt is excused, or the limit was lowered during the delivery.
        delivery.recall();
    }
}

/// The state of a record that will not be delivered again.
fn failed(cause: Cause, settings: &Settings) -> State {
    match settings.has_dead_letters {
        true => State::Archiving(cause),
        false => State::Archived,
    }
}
