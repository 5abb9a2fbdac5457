//! The table of API keys against the specs.

use crate::specs;
use ottla_generator::Kind;
use ottla_protocol::ApiKey;

#[test]
fn every_api_key_has_a_spec() {
    let specs = specs();
    for kind in [Kind::Request, Kind::Response] {
        let mut said: Vec<(i16, &str, i16)> = specs
            .iter()
            .filter(|message| message.kind == kind)
            .map(|message| {
                let flexible = message.flexible;
                let first = if flexible.is_empty() {
                    i16::MAX
                } else {
                    flexible.first
                };
                (message.key.expect("a key"), message.file(), first)
            })
            .collect();
        said.sort_unstable();
        let known: Vec<(i16, &str, i16)> = ApiKey::ALL
            .iter()
            .map(|key| (key.code(), key.name(), key.first_flexible()))
            .collect();
        assert_eq!(known, said, "{kind:?}");
    }
}
