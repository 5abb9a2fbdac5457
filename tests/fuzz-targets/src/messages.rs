//! Fuzz targets for request frames, for any message in any version, and for metadata records.

use std::sync::LazyLock;

use ottla_generator::{read_specs, workspace};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::ImageBuilder;
use ottla_protocol::messages::MetadataRecord;
use ottla_protocol::{ApiKey, Reader, RequestHeader, versions};

use crate::Chooser;
use crate::recode::{Recoded, recode};

/// Every version of every message that the codec supports.
static MESSAGES: LazyLock<Vec<(String, i16)>> = LazyLock::new(|| {
    let specs = read_specs(&workspace()).expect("the specs are in the repository");
    let each = specs.iter().flat_map(|message| {
        let coded = message.coded();
        (coded.first..=coded.last).map(|version| (message.name.clone(), version))
    });
    each.collect()
});

/// Checks that a message that decodes and encodes survives the round trip.
fn check_round_trip(name: &str, version: i16, bytes: &[u8]) {
    let (read, written) = match recode(name, version, bytes) {
        Recoded::Written(read, Ok(written)) => (read, written),
        Recoded::Written(_, Err(_)) => return,
        Recoded::Refused(why) => return assert_ne!(why.to_string(), ""),
    };
    assert!(read <= bytes.len());
    match recode(name, version, &written) {
        Recoded::Written(all, Ok(again)) => {
            assert_eq!(all, written.len(), "{name} {version}: bytes left over");
            assert_eq!(again, written, "{name} {version}");
        }
        other => panic!("{name} {version}: {other:?} when decoding {written:02x?} again"),
    }
}

/// Two bytes choose a message and a version, and the rest is the message.
pub fn message(bytes: &[u8]) {
    let mut chooser = Chooser(bytes);
    let (name, version) = &MESSAGES[chooser.below(MESSAGES.len())];
    check_round_trip(name, *version, chooser.rest());
}

/// The input is a request frame without its length prefix.
pub fn request(bytes: &[u8]) {
    let mut reader = Reader::new(bytes);
    let Ok(header) = RequestHeader::read(&mut reader) else {
        return;
    };
    let version = header.request_api_version;
    let Some(key) = ApiKey::from_i16(header.request_api_key) else {
        return;
    };
    if versions(key).contains(&version) {
        let name = format!("{}Request", key.name());
        check_round_trip(&name, version, &bytes[reader.position()..]);
    }
}

/// The input is a sequence of metadata records with one-byte length prefixes, applied in order.
pub fn metadata(bytes: &[u8]) {
    let mut fold = ImageBuilder::new();
    let (mut rest, mut offset) = (bytes, 0);
    while let Some((len, behind)) = rest.split_first() {
        let (value, behind) = behind.split_at(behind.len().min((*len).into()));
        rest = behind;
        if let Ok(record) = MetadataRecord::decode(value) {
            let version = record.write_version();
            if let Ok(written) = record.encode(version) {
                let again = MetadataRecord::decode(&written).expect("the encoded record decodes");
                assert_eq!(again.encode(version).as_ref(), Ok(&written), "round trip");
            }
        }
        if fold.apply(Offset(offset), LeaderEpoch(1), value).is_err() {
            return;
        }
        fold.advance_to(Offset(offset), LeaderEpoch(1));
        offset += 1;
    }
}
