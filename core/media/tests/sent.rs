//! The disk detects bytes that change while a socket may reference them.

use ottla_media::{Fate, Media, Node, Opening};

/// A durable file of 20,000 bytes, of which a killed process has sent the second half.
fn sent_file() -> (Media, Node) {
    let mut media = Media::new(1 << 20);
    let how = Opening {
        create: true,
        truncate: false,
    };
    let node = media.open("a", how).unwrap().node;
    media.write(node, 0, &vec![1; 20_000]).unwrap();
    media.sync(node).unwrap();
    media.sync_dir("").unwrap();
    media.mark_sent(node, 10_000, 20_000).unwrap();
    media.kill();
    (media, node)
}

#[test]
fn truncation_at_a_page_boundary_changes_sent_bytes() {
    let (mut media, node) = sent_file();
    media.truncate(node, 4096).unwrap();
    assert_eq!(media.changed_sent_bytes(), Some((node, 10_000..20_000)));
}

#[test]
fn eviction_releases_only_the_truncated_bytes() {
    let (mut media, node) = sent_file();
    media.evict(node, 15_000).unwrap();
    media.truncate(node, 15_000).unwrap();
    media.write(node, 15_000, &[2; 100]).unwrap();
    media.write(node, 14_999, &[2; 100]).unwrap();
    assert_eq!(media.changed_sent_bytes(), Some((node, 14_999..15_000)));
}

#[test]
fn trimming_and_rewriting_the_same_bytes_are_allowed() {
    let (mut media, node) = sent_file();
    media.truncate(node, 20_000).unwrap();
    media.write(node, 19_950, &[1; 100]).unwrap();
    assert_eq!(media.changed_sent_bytes(), None);
}

#[test]
fn power_failure_releases_sent_bytes() {
    let (mut media, node) = sent_file();
    media.power_cut(|_| Fate::Old);
    media.truncate(node, 1).unwrap();
    assert_eq!(media.changed_sent_bytes(), None);
}
