//! Checks fetch session epochs (KIP-227). An incremental fetch is served only if its session exists
//! and its epoch is the next one. That epoch never gets INVALID_FETCH_SESSION_EPOCH.
//!
//! | Next epoch | Event | New next epoch |
//! |---|---|---|
//! | none | a full fetch creates the session | 1 |
//! | n | fetch n succeeds | n+1, or none if the response has no session |
//! | n | fetch n is lost | n or n+1 |
//! | any | a full fetch that names the session succeeds | none |

use std::collections::BTreeMap;

use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::{Oracle, Scene, Verdict, fired};
use ottla_machine::NodeId;

#[derive(Clone, Debug, Default)]
pub struct FetchSessions {
    /// The possible next epochs of each session. A lost fetch adds one.
    next: BTreeMap<(NodeId, i32), Vec<i32>>,
}

const NAME: &str = "fetch-sessions";

const INVALID_FETCH_SESSION_EPOCH: i16 = 71;

impl Oracle for FetchSessions {
    fn see(&mut self, _scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::Lost(sent) if let Request::Fetch { session, .. } = sent.body => {
                self.lost(sent.node, session);
                Ok(())
            }
            Seen::Responded(sent, Reply::Fetch { error, session, .. })
                if let Request::Fetch {
                    session: requested, ..
                } = sent.body =>
            {
                self.on_response(sent, requested, *error, *session)
            }
            _ => Ok(()),
        }
    }
}

impl FetchSessions {
    fn lost(&mut self, node: NodeId, (id, epoch): (i32, i32)) {
        // A full fetch, whose epoch is never the next, may or may not have closed the session.
        if let Some(next) = self.next.get_mut(&(node, id))
            && next.contains(&epoch)
            && !next.contains(&after(epoch))
        {
            next.push(after(epoch));
        }
    }

    fn on_response(
        &mut self,
        sent: &SentRequest,
        (id, epoch): (i32, i32),
        error: i16,
        returned_id: i32,
    ) -> Verdict {
        let (number, node) = (sent.number, sent.node);
        let violation =
            |what: &str| fired!("fetch #{number} with epoch {epoch} of session {id} was {what}");
        let next = self.next.get(&(node, id)).map_or(&[][..], Vec::as_slice);
        match error {
            0 if epoch <= 0 => {
                self.next.remove(&(node, id));
                if epoch == 0 && returned_id != 0 {
                    self.next.insert((node, returned_id), vec![1]);
                }
                Ok(())
            }
            0 if next.is_empty() => violation("served, but there is no such session"),
            0 if !next.contains(&epoch) => violation(&format!("served, but {next:?} is next")),
            0 => {
                self.next.remove(&(node, id));
                if returned_id == id {
                    self.next.insert((node, id), vec![after(epoch)]);
                }
                Ok(())
            }
            INVALID_FETCH_SESSION_EPOCH if next == [epoch] => violation("rejected, but it is next"),
            _ => Ok(()),
        }
    }
}

/// The next epoch, which wraps to 1.
fn after(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::rig::{self, Rig, fires, passes};

    fn fetch(requested: (i32, i32)) -> Request {
        let mut body = rig::fetch(&rig::topic("t0", 1), 0);
        if let Request::Fetch { session, .. } = &mut body {
            *session = requested;
        }
        body
    }

    impl Rig<FetchSessions> {
        /// Fetches with this session id and epoch, and receives this error and session id.
        fn session_fetch(&mut self, requested: (i32, i32), error: i16, session: i32) -> Verdict {
            let reply = Reply::Fetch {
                error,
                session,
                parts: Vec::new(),
            };
            self.exchange(fetch(requested), &reply)
        }
    }

    /// A session that was created and used once.
    fn used() -> Rig<FetchSessions> {
        let mut rig = Rig::new();
        passes(rig.session_fetch((0, 0), 0, 7));
        passes(rig.session_fetch((7, 1), 0, 7));
        rig
    }

    #[test]
    fn next_epoch_is_served() {
        passes(used().session_fetch((7, 2), 0, 7));
        fires(used().session_fetch((7, 2), 71, 0), "it is next");
    }

    #[test]
    fn other_epochs_are_rejected() {
        for epoch in [1, 3] {
            passes(used().session_fetch((7, epoch), 71, 0));
            fires(used().session_fetch((7, epoch), 0, 7), "[2] is next");
        }
        passes(used().session_fetch((8, 2), 70, 0));
        fires(used().session_fetch((8, 2), 0, 8), "no such session");
    }

    #[test]
    fn lost_fetch_may_have_advanced_the_epoch() {
        for next in [2, 3] {
            let mut rig = used();
            passes(rig.lose(fetch((7, 2))));
            passes(rig.session_fetch((7, next), 0, 7));
        }
        let mut rig = used();
        passes(rig.lose(fetch((7, 2))));
        fires(rig.session_fetch((7, 4), 0, 7), "is next");
    }

    #[test]
    fn closed_session_is_not_served() {
        let mut rig = used();
        passes(rig.session_fetch((7, -1), 0, 0));
        fires(rig.session_fetch((7, 2), 0, 7), "no such session");
    }
}
