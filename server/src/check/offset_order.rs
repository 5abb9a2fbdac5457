//! Finds corrupt base offsets. The CRC does not cover a batch's base offset, so it is validated
//! against the neighboring batches. Of two batches that conflict, only the wrong one is reported.

use ottla_record::Header;

/// The offsets of the batches read so far.
#[derive(Debug)]
pub struct OffsetOrder {
    /// The offset after the last batch. A batch with a wrong offset counts at its correct offset.
    pub end: i64,
    /// Whether gaps are impossible, because the log is never compacted.
    dense: bool,
    /// The last batch, if there is a gap before it.
    jump: Option<Jump>,
}

#[derive(Debug)]
struct Jump {
    position: u64,
    from: i64,
    header: Header,
}

/// A batch with a valid CRC and a wrong base offset.
#[derive(Debug, PartialEq, Eq)]
pub struct WrongOffset {
    /// Its byte position in the file.
    pub position: u64,
    /// The error message.
    pub text: String,
}

impl OffsetOrder {
    /// Starts at offset `end`.
    pub fn new(end: i64, dense: bool) -> OffsetOrder {
        OffsetOrder {
            end,
            dense,
            jump: None,
        }
    }

    /// Adds the next batch. The result may concern this batch or the previous one.
    pub fn add_batch(&mut self, position: u64, header: &Header) -> Option<WrongOffset> {
        let claimed = header.base_offset;
        let wrong_offset = self.reach(claimed);
        let from = self.end;
        if claimed < from || self.dense && claimed > from {
            self.end = from + len(header);
            return Some(misplaced(position, claimed, from, from));
        }
        self.end = header.next_offset();
        self.jump = (claimed > from).then_some(Jump {
            position,
            from,
            header: *header,
        });
        wrong_offset
    }

    /// The lowest possible end of the last batch, if its offset is too far from the segment's
    /// `base` for an index to represent.
    pub fn beyond(&self, base: i64) -> Option<i64> {
        let jump = self.jump.as_ref()?;
        let far = self.end - base > i64::from(i32::MAX);
        far.then(|| jump.from + len(&jump.header))
    }

    /// Notes that the next batch starts at `next`. The last batch has a wrong offset if it overlaps
    /// `next` and would fit into the gap before it.
    pub fn reach(&mut self, next: i64) -> Option<WrongOffset> {
        let jump = self.jump.take()?;
        let last = next - len(&jump.header);
        if next >= self.end || last < jump.from {
            return None;
        }
        self.end = next;
        let claimed = jump.header.base_offset;
        Some(misplaced(jump.position, claimed, jump.from, last))
    }
}

fn len(header: &Header) -> i64 {
    i64::from(header.last_offset_delta) + 1
}

/// A batch whose base offset must be between `first` and `last`.
fn misplaced(position: u64, claimed: i64, first: i64, last: i64) -> WrongOffset {
    let right = match first == last {
        true => first.to_string(),
        false => format!("{first} to {last}"),
    };
    let text = format!(
        "the batch has base offset {claimed}, expected {right}; restore the file from a backup, or write the correct offset into the first 8 bytes of the batch"
    );
    WrongOffset { position, text }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_record::{Builder, BuilderSettings};

    /// Checks batches of three records at these offsets. Returns each wrong batch with its expected
    /// offset, and the end offset.
    fn check(offsets: &[i64], dense: bool) -> (Vec<(u64, String)>, i64) {
        let mut order = OffsetOrder::new(0, dense);
        let mut found = Vec::new();
        for (position, base_offset) in offsets.iter().enumerate() {
            let mut builder = Builder::new(BuilderSettings {
                base_offset: *base_offset,
                ..BuilderSettings::default()
            });
            for _ in 0..3 {
                builder.append(5, None, Some(b"value"), &[]);
            }
            let header = Header::parse(&builder.finish()).expect("a batch");
            found.extend(order.add_batch(position as u64, &header));
        }
        let right = |wrong_offset: WrongOffset| {
            let (_, rest) = wrong_offset
                .text
                .split_once(" expected ")
                .expect("the expected offset");
            let (right, _) = rest.split_once(';').expect("the remedy");
            (wrong_offset.position, right.to_owned())
        };
        (found.into_iter().map(right).collect(), order.end)
    }

    #[test]
    fn only_the_wrong_batch_is_reported() {
        let one = |at, right: &str| vec![(at, right.to_owned())];
        assert_eq!(check(&[0, 3, 6], true), (vec![], 9));
        assert_eq!(check(&[0, 1 << 60, 6, 9], false), (one(1, "3"), 12));
        assert_eq!(check(&[0, 4, 6, 9], false), (one(1, "3"), 12));
        assert_eq!(check(&[0, 3, 2, 9], false), (one(2, "6"), 12));
        assert_eq!(check(&[0, 1 << 60, 10], false), (one(1, "3 to 7"), 13));
        // Gaps are valid in a compacted log, but the metadata log is never compacted.
        assert_eq!(check(&[0, 30, 33], false), (vec![], 36));
        assert_eq!(check(&[0, 3, 7], true), (one(2, "6"), 9));
    }
}
