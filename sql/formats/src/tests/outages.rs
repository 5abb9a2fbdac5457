//! The responses of a registry, or of a proxy in front of it, that are worth another attempt.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use ottla_schema_client::{Registry, Settings};

use super::fixtures::*;
use crate::{Decoder, Encoder, Schemas};

/// A status and a body. The status 0 closes the connection within the body.
type Response = (u16, &'static str);

const TEMPORARY: [Response; 14] = [
    (0, "{"),
    (200, "<html>Please sign in</html>"),
    (200, "{}"),
    (302, ""),
    (400, "Bad Request"),
    (401, r#"{"error_code":40101,"message":"no"}"#),
    (403, r#"{"error_code":40301,"message":"no"}"#),
    (404, "no backend"),
    (404, r#"{"error_code":404,"message":"no"}"#),
    (408, ""),
    (409, "Conflict"),
    (422, r#"{"error_code":42205,"message":"read-only"}"#),
    (429, ""),
    (503, r#"{"error_code":50003,"message":"no"}"#),
];
const NO_SUBJECT: Response = (404, r#"{"error_code":40401,"message":"no"}"#);
const NO_SCHEMA: Response = (404, r#"{"error_code":40403,"message":"no"}"#);
const SCHEMA: Response = (
    200,
    r#"{"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[{\"name\":\"a\",\"type\":\"int\"}]}"}"#,
);
const VALUE: &[u8] = &[0, 0, 0, 0, 1, 2];

/// Runs a test with a registry that sends exactly these responses.
fn with_responses(responses: &[Response], test: impl FnOnce(&Schemas)) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let responses = responses.to_vec();
    let server = std::thread::spawn(move || {
        for (status, body) in responses {
            let mut socket = listener.accept().unwrap().0;
            let mut reader = BufReader::new(&socket);
            let lines = reader.by_ref().lines().map(|it| it.unwrap().to_lowercase());
            let mut length = 0;
            for line in lines.take_while(|it| !it.is_empty()) {
                if let Some(value) = line.strip_prefix("content-length: ") {
                    length = value.parse().unwrap();
                }
            }
            reader.read_exact(&mut vec![0; length]).unwrap();
            let (status, length) = match status {
                0 => (200, body.len() + 1),
                _ => (status, body.len()),
            };
            let headers = format!("Connection: close\r\nContent-Length: {length}");
            let response = format!("HTTP/1.1 {status} No\r\n{headers}\r\n\r\n{body}");
            socket.write_all(response.as_bytes()).unwrap();
        }
    });
    let registry = Registry::new(Settings {
        retries: 0,
        ..Settings::new(&url)
    });
    test(&Schemas::new(Some(registry.unwrap())));
    server.join().unwrap();
}

#[test]
fn reading_retries_the_schema_and_the_subjects_versions() {
    for response in TEMPORARY {
        with_responses(&[response, SCHEMA, response, NO_SUBJECT], |schemas| {
            let relation = stream("a INT, b INT", "AVRO");
            let mut decoder = Decoder::new(&relation, None, schemas).unwrap();
            let records = [record(None, None), record(None, Some(VALUE))];
            for _ in 0..2 {
                let error = decoder.decode(records).unwrap_err();
                assert!(error.is_retriable(), "{response:?}: {error}");
            }
            let rows = decoder.decode(records).unwrap().rows;
            assert_eq!(shown(&rows), ["[null,null]", "[1,null]"]);
        });
    }
}

#[test]
fn writing_retries_the_lookup_and_the_registration() {
    let incompatible = (409, r#"{"error_code":409,"message":"incompatible"}"#);
    for response in TEMPORARY {
        let responses = [response, NO_SUBJECT, response, NO_SUBJECT, incompatible];
        with_responses(&responses, |schemas| {
            let mut encoder = Encoder::new(&stream("a INT", "AVRO"), schemas).unwrap();
            let retriable = [(); 3].map(|()| encoder.register().unwrap_err().is_retriable());
            assert_eq!(retriable, [true, true, false], "{response:?}");
        });
    }
}

#[test]
fn only_a_working_registry_makes_a_record_bad() {
    let is_bad = |value: &[u8], responses: &[Response]| {
        let mut outcome = false;
        with_responses(responses, |schemas| {
            let mut decoder = Decoder::new(&stream("a INT", "AVRO"), None, schemas).unwrap();
            let decoded = decoder.decode([record(None, Some(value))]);
            outcome = decoded.is_ok_and(|it| it.undecodable.len() == 1);
        });
        outcome
    };
    assert!(is_bad(VALUE, &[NO_SCHEMA]));
    let no_route = (404, r#"{"error_code":404,"message":"no"}"#);
    let with_guid = [1; 18];
    assert!(is_bad(
        &with_guid,
        &[no_route, NO_SCHEMA, no_route, NO_SCHEMA]
    ));
    assert!(!is_bad(&with_guid, &[no_route, no_route]));
    assert!(!is_bad(&with_guid, &[no_route, NO_SCHEMA, SCHEMA]));
}
