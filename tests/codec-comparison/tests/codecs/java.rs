//! Compares with Apache Kafka's generated classes for requests, responses, headers and records.
//!
//! One JVM (`java/Codec.java`) receives every sample and returns what Kafka's class encoded.

use crate::{Comparison, RoundTrip};
use ottla_codec_comparison::{MessageVersion, Sample, samples, specs};
use ottla_generator::workspace;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::process::{ChildStdin, Command, Stdio};

/// Where `./test` puts Kafka's jars.
const JARS: &str = ".cache/kafka-4.4.0";
/// Only Ottla has the APIs from this key on.
const FIRST_OWN_KEY: i16 = 24000;

fn block(out: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    out.write_all(&(bytes.len() as u32).to_be_bytes())?;
    out.write_all(bytes)
}

/// Sends the name, version and bytes of each sample, without and then with unknown tags.
fn send_samples(samples: &[Sample], to: ChildStdin) -> io::Result<()> {
    let mut to = BufWriter::new(to);
    for sample in samples {
        for bytes in [&sample.plain, &sample.with_unknown_tags] {
            block(&mut to, sample.message_version.name.as_bytes())?;
            to.write_all(&sample.message_version.version.to_be_bytes())?;
            block(&mut to, bytes)?;
        }
    }
    to.flush()
}

/// Reads one result: a status byte and a length-prefixed block.
fn read_result(from: &mut impl Read) -> io::Result<RoundTrip> {
    let (mut head, mut bytes) = ([0; 5], Vec::new());
    from.read_exact(&mut head)?;
    let [what, length @ ..] = head;
    let length = u64::from(u32::from_be_bytes(length));
    from.by_ref().take(length).read_to_end(&mut bytes)?;
    Ok(match what {
        0 => RoundTrip::Encoded(bytes),
        1 => RoundTrip::Unknown,
        _ => RoundTrip::Failed(String::from_utf8_lossy(&bytes).into_owned()),
    })
}

#[test]
fn kafka_classes_write_the_same_bytes() {
    let jars = workspace().join(JARS);
    assert!(
        jars.is_dir(),
        "{JARS} is missing: run `./test codec`, which fetches Kafka's jars"
    );
    let specs = specs();
    let samples = samples(&specs);
    let mut child = Command::new("java")
        .args(["-XX:+UseSerialGC", "-cp"])
        .arg(jars.join("*"))
        .arg(workspace().join("tests/codec-comparison/java/Codec.java"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("java is installed");
    let (to, from) = (child.stdin.take(), child.stdout.take());
    let (to, mut from) = (
        to.expect("the stream is piped"),
        BufReader::new(from.expect("the stream is piped")),
    );
    let comparison = std::thread::scope(|scope| {
        let sender = scope.spawn(|| send_samples(&samples, to));
        let comparison = Comparison::all(&samples, |_, _| {
            read_result(&mut from).expect("the JVM responds")
        });
        sender
            .join()
            .expect("the sender does not panic")
            .expect("the JVM reads every sample");
        comparison
    });
    assert!(child.wait().expect("the JVM exits").success());
    let unknown = comparison.finish("Apache Kafka 4.4.0", &specs);
    let served = |message_version: &&MessageVersion| {
        let spec = specs.iter().find(|spec| spec.name == message_version.name);
        let spec = spec.filter(|spec| spec.key < Some(FIRST_OWN_KEY));
        spec.is_some_and(|spec| spec.versions.contains(message_version.version))
    };
    let lacking: Vec<&MessageVersion> = unknown.iter().filter(served).collect();
    assert!(lacking.is_empty(), "Kafka must know {lacking:?}");
}
