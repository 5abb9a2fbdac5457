//! Bad bytes that only the node sees. The oracles read the media below them, so they need no
//! exception for a corrupt segment, and they notice a node that copies the corruption elsewhere.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use ottla_media::Node;

const PAGE: u64 = 4096;

/// The bad bytes of a disk, by file and position. `None` fails each read that includes the byte.
#[derive(Clone, Debug, Default)]
pub struct Flaws(BTreeMap<(Node, u64), Option<u8>>);

impl Flaws {
    pub(crate) fn add(&mut self, file: Node, at: u64, byte: Option<u8>) {
        self.0.insert((file, at), byte);
    }

    pub(crate) fn affects(&self, file: Node) -> bool {
        self.0.range((file, 0)..(file, u64::MAX)).next().is_some()
    }

    /// Whether any of these bytes is wrong, or shares a page with one that cannot be read.
    pub(crate) fn spoils(&self, file: Node, bytes: Range<u64>) -> bool {
        let pages = bytes.start / PAGE * PAGE..bytes.end.next_multiple_of(PAGE);
        let mut near = self.0.range((file, pages.start)..(file, pages.end));
        near.any(|((_, at), byte)| byte.is_none() || bytes.contains(at))
    }

    /// The result of a read that has found these intact bytes at `at`, or `None` if it fails.
    pub fn distort(&self, file: Node, at: u64, intact: Bytes) -> Option<Bytes> {
        let end = at + intact.len() as u64;
        let mut flaws = self.0.range((file, at)..(file, end)).peekable();
        if flaws.peek().is_none() {
            return Some(intact);
        }
        let mut bytes = intact.to_vec();
        for ((_, position), byte) in flaws {
            bytes[(position - at) as usize] = (*byte)?;
        }
        Some(bytes.into())
    }

    /// Forgets the flaws in a range that is overwritten or truncated.
    pub fn clear(&mut self, file: Node, range: Range<u64>) {
        self.0
            .retain(|(of, at), _| *of != file || !range.contains(at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_see_flaws_until_they_are_overwritten() {
        let mut flaws = Flaws::default();
        let read = |flaws: &Flaws, at| flaws.distort(Node(1), at, Bytes::from("abcd"));
        flaws.add(Node(1), 11, Some(b'X'));
        flaws.add(Node(1), 20, None);
        flaws.add(Node(2), 0, None);
        assert_eq!(read(&flaws, 0), Some("abcd".into()));
        assert_eq!(read(&flaws, 10), Some("aXcd".into()));
        assert_eq!(read(&flaws, 17), None);
        flaws.clear(Node(1), 12..u64::MAX);
        assert_eq!(read(&flaws, 17), Some("abcd".into()));
        assert!(flaws.affects(Node(1)));
        flaws.clear(Node(1), 11..12);
        assert!(!flaws.affects(Node(1)) && flaws.affects(Node(2)));
    }
}
