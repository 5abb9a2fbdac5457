//! With acks=0, the broker reports an error by closing the connection. No request that follows a
//! corrupt batch with acks=0 on the same connection gets a response.

use std::collections::BTreeMap;

use super::{Oracle, Scene, Verdict, fired};
use crate::history::{Ask, Seen, Wrong};

#[derive(Clone, Debug, Default)]
pub struct AcksZero {
    /// The number of the first such request on each connection.
    ended: BTreeMap<u64, u64>,
}

const NAME: &str = "acks-zero";

impl Oracle for AcksZero {
    fn see(&mut self, _scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::SentRequest(asked) => {
                if let Ask::Produce { acks: 0, parts, .. } = &asked.ask
                    && parts
                        .iter()
                        .any(|(_, batch)| batch.wrong == Some(Wrong::Corrupt))
                {
                    self.ended.entry(asked.link).or_insert(asked.number);
                }
                Ok(())
            }
            Seen::Answered(asked, _) => match self.ended.get(&asked.link) {
                Some(last) if *last < asked.number => fired!(
                    "request #{last} had a corrupt batch with acks=0, but the later request #{} on its connection got a response",
                    asked.number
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

    use super::super::rig::{self, Rig, fires, passes};
    use super::*;
    use crate::history::{Batch, SentRequest};

    /// Sends a corrupt batch between two requests, and returns the verdicts on their responses.
    fn history(acks: i16) -> [Verdict; 2] {
        let topic = rig::topic("t0", 1);
        let batch = Arc::new(Batch {
            wrong: Some(Wrong::Corrupt),
            ..(*rig::batch(1, 3)).clone()
        });
        let mut rig = Rig::<AcksZero>::new();
        let versions = rig::VERSIONS;
        let before = rig.ask(Ask::ApiVersions);
        rig.ask(rig::produce(&topic, &batch, acks));
        let after = rig.ask(Ask::ApiVersions);
        let verdicts = [
            rig.answer(&before, &versions),
            rig.answer(&after, &versions),
        ];
        // Other connections are not affected.
        let elsewhere = SentRequest { link: 2, ..after };
        passes(rig.answer(&elsewhere, &versions));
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
