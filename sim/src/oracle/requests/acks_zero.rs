//! With acks=0, the broker reports an error by closing the connection. No request that follows a
//! corrupt batch with acks=0 on the same connection gets a response.

use std::collections::BTreeMap;

use crate::history::{Request, Seen, Wrong};
use crate::oracle::{Oracle, Scene, Verdict, fired};

#[derive(Clone, Debug, Default)]
pub struct AcksZero {
    /// The number of the first such request on each connection.
    ended: BTreeMap<u64, u64>,
}

const NAME: &str = "acks-zero";

impl Oracle for AcksZero {
    fn see(&mut self, _scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::SentRequest(sent) => {
                if let Request::Produce { acks: 0, parts, .. } = &sent.body
                    && parts
                        .iter()
                        .any(|(_, batch)| batch.wrong == Some(Wrong::Corrupt))
                {
                    self.ended.entry(sent.link).or_insert(sent.number);
                }
                Ok(())
            }
            Seen::Responded(sent, _) => match self.ended.get(&sent.link) {
                Some(last) if *last < sent.number => fired!(
                    "request #{last} had a corrupt batch with acks=0, but the later request #{} on its connection got a response",
                    sent.number
                ),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::history::{Batch, SentRequest};
    use crate::oracle::rig::{self, Rig, fires, passes};

    /// Sends a corrupt batch between two requests, and returns the verdicts on their responses.
    fn history(acks: i16) -> [Verdict; 2] {
        let topic = rig::topic("t0", 1);
        let batch = Arc::new(Batch {
            wrong: Some(Wrong::Corrupt),
            ..(*rig::batch(1, 3)).clone()
        });
        let mut rig = Rig::<AcksZero>::new();
        let versions = rig::VERSIONS;
        let before = rig.send(Request::ApiVersions);
        rig.send(rig::produce(&topic, &batch, acks));
        let after = rig.send(Request::ApiVersions);
        let verdicts = [
            rig.respond(&before, &versions),
            rig.respond(&after, &versions),
        ];
        // Other connections are not affected.
        let elsewhere = SentRequest { link: 2, ..after };
        passes(rig.respond(&elsewhere, &versions));
        verdicts
    }

    #[test]
    fn no_response_follows_a_rejected_acks_zero_batch() {
        let [before, after] = history(0);
        passes(before);
        fires(after, "got a response");
    }

    #[test]
    fn connection_continues_after_an_error_response() {
        let [before, after] = history(-1);
        passes(before);
        passes(after);
    }
}
