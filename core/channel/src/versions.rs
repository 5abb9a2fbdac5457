//! The API versions that a node supports.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use ottla_machine::CollectBTree;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::ApiVersionsResponse;

/// The version ranges that a node has advertised.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    ranges: BTreeMap<i16, (i16, i16)>,
    features: BTreeMap<String, i16>,
}

impl Versions {
    /// Reads an ApiVersions response.
    pub fn new(response: &ApiVersionsResponse<'_>) -> Versions {
        let keys = response.api_keys.iter();
        let features = response.finalized_features.iter();
        Versions {
            features: features
                .map(|it| (it.name.to_string(), it.max_version_level))
                .collect_btree(),
            ranges: keys
                .map(|it| (it.api_key, (it.min_version, it.max_version)))
                .collect_btree(),
        }
    }

    /// The node's lowest and highest version of an API, if it has the API.
    pub fn offered(&self, key: ApiKey) -> Option<(i16, i16)> {
        self.ranges.get(&key.code()).copied()
    }

    /// The finalized level of a feature when the connection was opened, or 0.
    pub fn feature(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// The highest version that the node has in common with `ours`.
    pub fn newest(&self, key: ApiKey, ours: &RangeInclusive<i16>) -> Option<i16> {
        let (first, last) = self.offered(key)?;
        let newest = last.min(*ours.end());
        (newest >= first && newest >= *ours.start()).then_some(newest)
    }
}
