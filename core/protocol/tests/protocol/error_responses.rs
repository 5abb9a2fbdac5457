//! Every request, in every version, has an error response that can be decoded.

use ottla_protocol::messages::{refusal, versions, *};
use ottla_protocol::{ApiKey, Reader, Records, Writer};

use crate::recode::{Recoded, recode};

macro_rules! blank {
    ($name:expr, $version:expr; $($message:ident)*) => {{
        let mut w = Writer::new();
        match $name {
            $(stringify!($message) => $message::default().encode(&mut w, $version),)*
            name => panic!("no message is called {name}"),
        }
        .expect("omitted fields have their defaults");
        w.finish().0
    }};
}

fn blank(name: &str, version: i16) -> bytes::Bytes {
    crate::messages!(blank!(name, version))
}

#[test]
fn every_request_has_an_error_response() {
    for key in ApiKey::ALL {
        for version in versions(*key) {
            let body = blank(&format!("{key}Request"), version);
            let mut w = Writer::new();
            let written = refusal::refuse(*key, version, &body, 15, &mut w);
            assert_eq!(written, Ok(Ok(())), "{key} {version}");
            let bytes = w.finish().0;
            let read = recode(&format!("{key}Response"), version, &bytes);
            assert!(
                matches!(read, Recoded::Written(read, _) if read == bytes.len()),
                "{key} {version}: {read:?}"
            );
        }
    }
}

#[test]
fn error_response_lists_each_requested_item() {
    let topic = |name: &'static str| produce_request::TopicProduceData {
        name: name.into(),
        partition_data: [3, 4]
            .map(|index| produce_request::PartitionProduceData {
                index,
                records: None,
            })
            .into(),
        ..Default::default()
    };
    let request = ProduceRequest {
        topic_data: vec![topic("a"), topic("b")],
        ..Default::default()
    };
    let mut w = Writer::new();
    request.encode(&mut w, 9).expect("a request");
    let body = w.finish().0;
    let mut w = Writer::new();
    refusal::refuse(ApiKey::Produce, 9, &body, 6, &mut w)
        .expect("it is read")
        .expect("the operation completes");
    let answer = w.finish().0;
    let answer = ProduceResponse::decode(&mut Reader::new(&answer), 9).expect("an answer");
    let told = answer.responses.iter().flat_map(|topic| {
        let partitions = topic.partition_responses.iter();
        partitions.map(|it| (&*topic.name, it.index, it.error_code))
    });
    let expected = [("a", 3, 6), ("a", 4, 6), ("b", 3, 6), ("b", 4, 6)];
    assert!(told.eq(expected));
    let about =
        |wanted: &str| refusal::is_about(ApiKey::Produce, 9, &body, &|name, _| name == wanted);
    assert_eq!([about("b"), about("c")], [Ok(true), Ok(false)]);
}

/// Some clients ignore the error if the high watermark is 0 or the records are null.
#[test]
fn fetch_error_response_has_unknown_offsets_and_empty_records() {
    let topic = fetch_request::FetchTopic {
        topic: "a".into(),
        partitions: [fetch_request::FetchPartition::default()].into(),
        ..Default::default()
    };
    let request = FetchRequest {
        topics: vec![topic],
        ..Default::default()
    };
    let answer = request.refused(11, 29);
    let partition = &answer.responses[0].partitions[0];
    assert_eq!((partition.error_code, partition.high_watermark), (29, -1));
    assert_eq!(partition.records, Some(Records::Bytes(&[])));
}
