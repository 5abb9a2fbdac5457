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
            let open: Vec<String> = open
                .iter()
                .map(|open| format!("#{}", open.number))
                .collect();
            format!("broker closed connection {link}: {}", open.join(" "))
        }
        Seen::Garbled { client, what } => format!("client {client} got a bad response: {what}"),
        Seen::Started { life } => format!("process {life} starts"),
        Seen::Ready { life } => format!("process {life} is ready"),
        Seen::Died { life, how } => format!("process {life} ended: {how:?}"),
        Seen::KafkaWrote { left } => {
            let left = left.iter().map(|left| {
                let Appended {
                    topic,
                    base,
                    producer,
                    ..
                } = left;
                let what = match &left.what {
                    What::Batch(batch) => format!("{} records", batch.records.len()),
                    What::End { committed: true } => "COMMIT".to_owned(),
                    What::End { committed: false } => "ABORT".to_owned(),
                };
                format!(
                    "{topic}-{} at {base}: {what} of {producer}",
                    left.partition.index
                )
            });
            let left: Vec<String> = left.collect();
            format!("Apache Kafka appended: {}", left.join(", "))
        }
        Seen::Over => "everything was read".to_owned(),
    }
}

fn request(body: &Request) -> String {
    match body {
        Request::Produce { acks, parts, again } => {
            let parts = parts.iter().map(|(named, batch)| {
                let producer = batch.producer.map_or(String::new(), |producer| {
                    format!(
                        " of {}/{}@{}",
                        producer.id, producer.epoch, producer.sequence
                    )
                });
                format!("{named} {} records{producer}", batch.records.len())
            });
            let again = again.map_or(String::new(), |number| format!(" (retry of #{number})"));
            format!(
                "Produce acks={acks}{again}: {}",
                parts.collect::<Vec<_>>().join(", ")
            )
        }
        Request::Fetch {
            max_wait_ms,
            session,
            wanted,
            ..
        } => {
            let wanted = wanted
                .iter()
                .map(|(named, from, _)| format!("{named} from {from}"));
            let wanted = wanted.collect::<Vec<_>>().join(", ");
            format!("Fetch session {session:?} wait {max_wait_ms} ms: {wanted}")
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
                let batches: Vec<String> = fetched
                    .batches
                    .iter()
                    .map(|batch| format!("{}..={}", batch.base_offset, batch.last_offset))
                    .collect();
                format!(
                    "{named} error {} hw {} [{}]",
                    fetched.error,
                    fetched.high_watermark,
                    batches.join(" ")
                )
            });
            let parts = parts.collect::<Vec<_>>().join(", ");
            format!("error {error} session {session}: {parts}")
        }
        Reply::Modern(response) => format!("{response:x?}"),
        other => format!("{other:?}"),
    }
}
