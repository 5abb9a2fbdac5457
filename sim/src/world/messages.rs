//! Formats observations for the trace.

use crate::history::{Appended, Reply, Request, Seen, What};

/// Formats one observation as a line.
pub fn trace(seen: &Seen<'_>) -> String {
    match seen {
        Seen::SentRequest(sent) => format!(
            "#{} to {} v{} {}",
            sent.number,
            sent.node.0,
            sent.version,
            request(&sent.body)
        ),
        Seen::Rpc(rpc) => format!("to node {}: {:?}", rpc.to.0, rpc.event),
        Seen::User(it, None) => format!("#{} to {} {:?}", it.id, it.node.0, it.body),
        Seen::User(it, Some(outcome)) => format!("#{} -> {outcome:?}", it.id),
        Seen::LossAccepted(partition) => format!("an operator gives up the holes of {partition:?}"),
        Seen::MetadataCorrupted => "has corrupt metadata".to_owned(),
        Seen::CaughtUp => "has caught up".to_owned(),
        Seen::DiskLost => "has lost data".to_owned(),
        Seen::Cluster(_) | Seen::Tick | Seen::Warned(_) => String::new(),
        Seen::Responded(sent, reply) => format!("#{} -> {}", sent.number, response(reply)),
        Seen::Lost(sent) => format!("#{} -> no response: connection lost", sent.number),
        Seen::HungUp { link, open } => {
            let open = open.iter().map(|open| format!("#{}", open.number));
            format!("broker closed connection {link}: {}", join(open, " "))
        }
        Seen::Garbled { client, what } => format!("client {client} got a bad response: {what}"),
        Seen::Started { life } => format!("process {life} starts"),
        Seen::Ready { life } => format!("process {life} is ready"),
        Seen::Died { life, how } => format!("process {life} ended: {how:?}"),
        Seen::KafkaWrote { left } => {
            let left = left.iter().map(appended);
            format!("Apache Kafka appended: {}", join(left, ", "))
        }
        Seen::Over => "everything was read".to_owned(),
    }
}

fn join(items: impl Iterator<Item = String>, separator: &str) -> String {
    Vec::from_iter(items).join(separator)
}

fn appended(it: &Appended) -> String {
    let what = match &it.what {
        What::Batch(batch) => format!("{} records", batch.records.len()),
        What::End { committed: true } => "COMMIT".to_owned(),
        What::End { committed: false } => "ABORT".to_owned(),
    };
    let name = format!("{}-{}", it.topic, it.partition.index);
    format!("{name} at {}: {what} of {}", it.base, it.producer)
}

fn request(body: &Request) -> String {
    match body {
        Request::Produce { acks, parts, again } => {
            let parts = parts.iter().map(|(named, batch)| {
                let producer = batch.producer.map_or(String::new(), |it| {
                    format!(" of {}/{}@{}", it.id, it.epoch, it.sequence)
                });
                format!("{named} {} records{producer}", batch.records.len())
            });
            let again = again.map_or(String::new(), |number| format!(" (retry of #{number})"));
            format!("Produce acks={acks}{again}: {}", join(parts, ", "))
        }
        Request::Fetch {
            max_wait_ms,
            session,
            requested,
            ..
        } => {
            let parts = requested.iter();
            let parts = parts.map(|(named, from, _)| format!("{named} from {from}"));
            let parts = join(parts, ", ");
            format!("Fetch session {session:?} wait {max_wait_ms} ms: {parts}")
        }
        Request::Modern(request) => format!("{request:x?}"),
        other => format!("{other:?}"),
    }
}

fn response(reply: &Reply) -> String {
    match reply {
        Reply::Fetch {
            error,
            session,
            parts,
        } => {
            let parts = parts.iter().map(|(named, fetched)| {
                let batches = fetched.batches.iter();
                let batches = batches.map(|it| format!("{}..={}", it.base_offset, it.last_offset));
                let (error, high) = (fetched.error, fetched.high_watermark);
                format!("{named} error {error} hw {high} [{}]", join(batches, " "))
            });
            format!("error {error} session {session}: {}", join(parts, ", "))
        }
        Reply::Modern(response) => format!("{response:x?}"),
        other => format!("{other:?}"),
    }
}
