//! A successful Produce response has the batch's base offset.

use crate::history::{Reply, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired};

#[derive(Clone, Debug, Default)]
pub struct Receipts;

const NAME: &str = "receipts";

impl Oracle for Receipts {
    fn see(&mut self, _scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        let Seen::Responded(sent, Reply::Produce { parts }) = seen else {
            return Ok(());
        };
        let lacks_offset = |error, offset| error == 0 && offset < 0;
        let odd = parts
            .iter()
            .find(|(_, produced)| lacks_offset(produced.error, produced.base_offset));
        match odd {
            Some((named, produced)) => fired!(
                "request #{}: {named} acknowledged a batch at offset {}",
                sent.number,
                produced.base_offset
            ),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::rig::{self, Rig, fires, passes};

    #[test]
    fn acknowledged_batch_has_an_offset() {
        let topic = rig::topic("t0", 1);
        let batch = rig::batch(1, 3);
        let mut rig = Rig::<Receipts>::new();

        passes(rig.produce_with(&topic, &batch, 0, 0));
        passes(rig.produce_with(&topic, &batch, -1, 7));
        fires(rig.produce_with(&topic, &batch, -1, 0), "at offset -1");
    }
}
