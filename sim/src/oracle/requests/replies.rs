//! Every request gets at most one response, in the order of its connection, and with exactly the
//! requested partitions. The client's decoder checks that, and reports any other as garbled.
//!
//! An acknowledged batch has an offset. A single node never returns REQUEST_TIMED_OUT for a write:
//! it completes the write anyway, and the client would retry it.

use ottla_protocol::ErrorCode;

use crate::history::{Reply, Request, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired, require};

#[derive(Clone, Debug, Default)]
pub struct Replies;

const NAME: &str = "replies";

impl Oracle for Replies {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::Garbled { client, what } => fired!("client {client}: {what}"),
            Seen::Responded(sent, _) if matches!(sent.body, Request::Produce { acks: 0, .. }) => {
                fired!("request #{} with acks=0 got a response", sent.number)
            }
            Seen::Responded(sent, reply) if times_out(reply) && !scene.script.is_cluster() => {
                fired!("request #{} timed out on a single node", sent.number)
            }
            Seen::Responded(_, Reply::Produce { parts }) => {
                parts.iter().try_for_each(|(named, produced)| {
                    let offset = produced.base_offset;
                    require!(
                        produced.error != 0 || offset >= 0,
                        "{named} acknowledged a batch at offset {offset}"
                    )
                })
            }
            _ => Ok(()),
        }
    }
}

fn times_out(reply: &Reply) -> bool {
    let late = |error: i16| error == ErrorCode::RequestTimedOut.code();
    match reply {
        Reply::Produce { parts } => parts.iter().any(|(_, part)| late(part.error)),
        Reply::DeleteRecords { parts } => parts.iter().any(|(.., error)| late(*error)),
        Reply::CreateTopic { error, .. } | Reply::DeleteTopic { error } => late(*error),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::{ErrorCode, Replies, Seen, Verdict};
    use crate::oracle::rig::{Rig, batch, fires, passes, produce, produce_reply, topic};

    fn produced(acks: i16, offset: i64, error: ErrorCode) -> Verdict {
        let t = topic("t", 1);
        let body = produce(&t, &batch(1, 2), acks);
        let reply = produce_reply(&t, offset, error.code());
        Rig::<Replies>::new().exchange(body, &reply)
    }

    #[test]
    fn acknowledged_batch_has_an_offset() {
        passes(produced(-1, 0, ErrorCode::None));
        passes(produced(-1, -1, ErrorCode::NotLeaderOrFollower));
        fires(produced(-1, -1, ErrorCode::None), "at offset -1");
    }

    #[test]
    fn single_node_does_not_time_out() {
        fires(produced(-1, 0, ErrorCode::RequestTimedOut), "timed out");
    }

    #[test]
    fn acks_zero_gets_no_response() {
        passes(produced(1, 0, ErrorCode::None));
        fires(produced(0, 0, ErrorCode::None), "acks=0 got a response");
    }

    #[test]
    fn out_of_order_response_is_a_violation() {
        let what = "correlation 3 after 1";
        let garbled = Rig::<Replies>::new().see(&Seen::Garbled { client: 1, what });
        fires(garbled, what);
    }
}
