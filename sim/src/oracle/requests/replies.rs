//! Every request gets at most one response, in the order of its connection, and with exactly the
//! requested partitions. A single node never returns REQUEST_TIMED_OUT for a write: it completes
//! the write anyway, and the client would retry it.

use ottla_protocol::ErrorCode;

use crate::history::ledger::same;
use crate::history::{Named, Reply, Request, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired, require};

#[derive(Clone, Debug, Default)]
pub struct Replies;

const NAME: &str = "replies";

impl Oracle for Replies {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::Garbled { client, what } => fired!("client {client}: {what}"),
            Seen::Responded(sent, reply) => match (&sent.body, reply) {
                (Request::Produce { acks: 0, .. }, _) => {
                    fired!("request #{} with acks=0 got a response", sent.number)
                }
                (_, reply) if times_out(reply) && !scene.script.is_cluster() => {
                    let number = sent.number;
                    fired!("request #{number} timed out on a single node")
                }
                (Request::Produce { parts, .. }, Reply::Produce { parts: responses }) => {
                    all(parts, responses)
                }
                (Request::ListOffsets { parts, .. }, Reply::ListOffsets { parts: responses }) => {
                    all(parts, responses)
                }
                (Request::EpochEnd { parts, .. }, Reply::EpochEnd { parts: responses }) => {
                    all(parts, responses)
                }
                (Request::Fetch { wanted, .. }, Reply::Fetch { parts, .. }) => {
                    parts.iter().try_for_each(|(named, _)| {
                        let is_wanted = wanted.iter().any(|(it, ..)| same(it, named));
                        require!(is_wanted, "{named} was not requested")
                    })
                }
                _ => Ok(()),
            },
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

/// Checks that the response has each requested partition once, and no others.
fn all<A, B>(sent: &[(Named, A)], responded: &[(Named, B)]) -> Verdict {
    for (named, _) in sent {
        let times = responded.iter().filter(|(it, _)| same(named, it)).count();
        require!(times == 1, "{named} is in the response {times} times")?;
    }
    let (count, more) = (sent.len(), responded.len());
    require!(
        more == count,
        "the request has {count} partitions, the response {more}"
    )
}

#[cfg(test)]
mod tests {
    use super::{ErrorCode, Named, Replies, Reply, Seen};
    use crate::history::Produced;
    use crate::oracle::rig::{self, Rig, batch, fetched, fires, passes, produce, taken, topic};

    fn produced(acks: i16, parts: Vec<(Named, Produced)>) -> super::Verdict {
        let body = produce(&topic("t", 1), &batch(1, 2), acks);
        Rig::<Replies>::new().exchange(body, &Reply::Produce { parts })
    }

    #[test]
    fn produce_response_has_exactly_the_requested_partitions() {
        let part = |id| (topic("t", id), taken(0));
        passes(produced(-1, vec![part(1)]));
        fires(produced(-1, vec![]), "is in the response 0 times");
        fires(produced(-1, vec![part(2)]), "is in the response 0 times");
        fires(
            produced(-1, vec![part(1), part(1)]),
            "is in the response 2 times",
        );
        let more = produced(-1, vec![part(1), part(2)]);
        fires(more, "has 1 partitions, the response 2");
    }

    #[test]
    fn single_node_does_not_time_out() {
        let late = Produced {
            error: ErrorCode::RequestTimedOut.code(),
            ..taken(0)
        };
        fires(produced(-1, vec![(topic("t", 1), late)]), "timed out");
    }

    #[test]
    fn acks_zero_gets_no_response() {
        let part = || vec![(topic("t", 1), taken(0))];
        passes(produced(1, part()));
        fires(produced(0, part()), "acks=0 got a response");
    }

    #[test]
    fn fetch_response_has_only_requested_partitions() {
        let reading = |of| {
            let body = rig::fetch(&topic("t", 1), 0);
            let reply = rig::fetch_reply(&of, fetched(0, Vec::new()));
            Rig::<Replies>::new().exchange(body, &reply)
        };
        passes(reading(topic("t", 1)));
        fires(reading(topic("u", 2)), "u-0 was not requested");
    }

    #[test]
    fn offset_responses_have_the_requested_partitions() {
        let (t, u) = (topic("t", 1), topic("u", 2));
        let epoch = |of: &Named| {
            let body = rig::epoch_end(&t, 0, -1);
            Rig::<Replies>::new().exchange(body, &rig::epoch_reply(of, 0, 0, 0))
        };
        passes(epoch(&t));
        fires(epoch(&u), "t-0 is in the response 0 times");
        let offset = |of: &Named| {
            let body = rig::list_offsets(&t, -1, false);
            let parts = vec![(of.clone(), rig::offset(0, -1))];
            Rig::<Replies>::new().exchange(body, &Reply::ListOffsets { parts })
        };
        passes(offset(&t));
        fires(offset(&u), "t-0 is in the response 0 times");
    }

    #[test]
    fn out_of_order_response_is_a_violation() {
        let what = "correlation 3 after 1";
        let garbled = Rig::<Replies>::new().see(&Seen::Garbled { client: 1, what });
        fires(garbled, what);
    }
}
