//! The causes of outputs that should not exist.

use super::story::{Cause, Story};
use crate::history::{Event, Reply, What, Write};

pub const SEND_OFFSETS: &str = "commit the offsets in the transaction, with \
    sendOffsetsToTransaction and the consumer's group metadata, and disable auto-commit.";

pub fn cause(story: &Story<'_>) -> Option<Cause> {
    let mut writes = story.writes.clone();
    writes.retain(|(event, _)| story.history.took_effect(event));
    repeated(story)
        .or_else(|| resent(story, &writes))
        .or_else(|| story.stops().iter().find_map(|it| read_again(it, &writes)))
}

fn repeated(story: &Story<'_>) -> Option<Cause> {
    let position = story.position;
    let copy = story
        .fed
        .copies
        .iter()
        .find(|it| it.topic() == position.topic())?;
    Cause::new(
        format!("{position} arrived again as {copy}, and the service processed both."),
        "store each id in the same transaction as its output, and skip the ids that are stored. \
         Kafka's transactions do not remove the duplicates of a producer upstream.",
    )
}

pub fn aborted_input(story: &Story<'_>) -> Option<Cause> {
    if !story.history.reads_uncommitted {
        return None;
    }
    Cause::new(
        "the service reads with isolation.level=read_uncommitted.".into(),
        "set isolation.level=read_committed.",
    )
}

/// One process sent the output again, without reading the record again.
fn resent(story: &Story<'_>, writes: &[(&Event, &Write)]) -> Option<Cause> {
    let (first, write) = writes.iter().find(|(it, _)| it.reply != Reply::Success)?;
    let (second, _) = writes.iter().find(|(it, _)| first.at < it.at)?;
    let is_read_again = story
        .fetches
        .iter()
        .any(|it| first.at < it.at && it.at < second.at);
    let is_read_twice = 1 < story.fetches.len();
    if first.process != second.process || is_read_again || is_read_twice && write.is_idempotent {
        return None;
    }
    let start = format!(
        "the broker stored the output of {}, but {} got no acknowledgement",
        story.position,
        story.actor(first)
    );
    match write.is_idempotent {
        false => Cause::new(
            format!("{start}, and sent it again without idempotence."),
            "set enable.idempotence=true. Exactly-once also needs transactions.",
        ),
        true => Cause::new(
            format!("{start}, and sent it again as a new record."),
            "leave retries to the producer. After a failed send, abort the transaction.",
        ),
    }
}

fn read_again(story: &Story<'_>, writes: &[(&Event, &Write)]) -> Option<Cause> {
    let [first, .., again] = story.fetches[..] else {
        return None;
    };
    let position = &story.position;
    let reread = format!("{} read it again", story.actor(again));
    if story
        .history
        .events
        .iter()
        .any(|it| matches!(it.what, What::Accept { .. }))
    {
        return Cause::new(
            format!("the first delivery of {position} was not acknowledged, so {reread}."),
            "make the output idempotent. A share group delivers at least once.",
        );
    }
    if let Some(cause) = off_by_one(story, first, again) {
        return Some(cause);
    }
    let Some((event, write)) = writes.first() else {
        return Cause::new(
            format!(
                "{} stored {position}, but its offset was not committed, so {reread}.",
                story.actor(first)
            ),
            "make the write idempotent, with a unique key on the record's id, or store the offsets \
             in the same database transaction.",
        );
    };
    let actor = story.actor(event);
    if write.transaction.is_none() {
        return Cause::new(
            format!(
                "{actor} wrote the output of {position}, but its offset was not committed, so {reread}."
            ),
            "write the outputs and the offsets in one transaction. Without one, commit first for \
             at-most-once, or expect at-least-once.",
        );
    }
    if story.history.commits().next().is_none() {
        let text = format!("no transaction had an offset for {position}, so {reread}.");
        return Cause::new(text, SEND_OFFSETS);
    }
    if story
        .history
        .commits()
        .all(|(_, it)| it.transaction.is_none())
    {
        return Cause::new(
            format!(
                "the service commits its offsets outside its transactions: {actor} committed the \
                 output of {position} but not its offset, so {reread}."
            ),
            SEND_OFFSETS,
        );
    }
    unfenced(story)
}

/// The first reader committed the record's own offset, and nothing beyond it.
fn off_by_one(story: &Story<'_>, first: &Event, again: &Event) -> Option<Cause> {
    let history = story.history;
    let mut commits = history
        .commits()
        .filter(|(it, _)| it.at < again.at && history.took_effect(it));
    let (event, commit) =
        commits.rfind(|(_, it)| it.offsets.contains_key(&story.position.partition))?;
    let is_own_offset = commit.offsets[&story.position.partition] == story.position.offset;
    let is_done = story
        .writes
        .iter()
        .any(|(it, _)| it.reply == Reply::Success && it.ended < event.at);
    // A service that works ahead commits such offsets too, but reaches the end when it is idle.
    let reaches_end = history.commits().any(|(it, commit)| {
        commit
            .offsets
            .iter()
            .any(|(partition, offset)| history.last_fetched(partition, it.at) < Some(*offset))
    });
    if !is_own_offset || !is_done || reaches_end || event.process != first.process {
        return None;
    }
    Cause::new(
        format!(
            "{} committed the offset of {} itself, which means that the record is still to be read.",
            story.actor(event),
            story.position
        ),
        "commit the offset of the last processed record plus one.",
    )
}

/// Two processes committed the record, each in a transaction.
fn unfenced(story: &Story<'_>) -> Option<Cause> {
    let mut commits = story
        .commits
        .iter()
        .filter(|(it, _)| story.history.took_effect(it));
    let (first, _) = commits.next()?;
    let (second, commit) = commits.find(|(it, _)| it.process != first.process)?;
    if commit.transaction.is_none() || commit.has_generation {
        return None;
    }
    Cause::new(
        format!(
            "{} and {} both committed {}. Their offsets name no generation of the group, so the \
             coordinator could not reject the former owner.",
            story.actor(first),
            story.actor(second),
            story.position
        ),
        "pass the consumer's group metadata with the offsets. If the client cannot, use one \
         transactional.id for each input partition.",
    )
}
