//! Cluster features: the initial levels of a new cluster, and the supported levels of an existing
//! one.

use ottla_metadata::FeatureRange;
use ottla_metadata::levels::{
    GROUP_VERSION, METADATA_VERSION, READABLE, SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION,
};

/// The feature that enables eligible leader replicas (KIP-966).
pub(crate) const ELR_VERSION: &str = "eligible.leader.replicas.version";

/// The initial features of a new cluster. They are those of Kafka 4.3, so that it can open the
/// data directory.
pub const FRESH_FEATURES: &[(&str, i16)] = &[
    (METADATA_VERSION, 30),
    (ELR_VERSION, 1),
    (GROUP_VERSION, 1),
    (SHARE_VERSION, 1),
    (STREAMS_VERSION, 1),
    (TRANSACTION_VERSION, 2),
];

/// The supported features with their lowest and highest levels.
pub const READABLE_FEATURES: &[(&str, i16, i16)] = &[
    (ELR_VERSION, 0, 1),
    (GROUP_VERSION, 0, 1),
    ("kraft.version", 0, 1),
    (METADATA_VERSION, *READABLE.start(), *READABLE.end()),
    (SHARE_VERSION, 0, 2),
    (STREAMS_VERSION, 0, 1),
    (TRANSACTION_VERSION, 0, 2),
];

/// The end of an error message if `ranges` exclude the level. Early releases registered no ranges,
/// and pass the check.
pub(crate) fn unsupported(ranges: &[FeatureRange], name: &str, level: i16) -> Option<String> {
    let range = ranges.iter().find(|range| range.name == name);
    let (low, high) = range.map_or((0, 0), |range| (range.min, range.max));
    if ranges.is_empty() || (low..=high).contains(&level) {
        return None;
    }
    Some(match range {
        Some(_) => format!("only supports versions {low}-{high}"),
        None => "does not support this feature.".to_owned(),
    })
}

/// An error message for the first finalized level that this release cannot read.
pub(crate) fn unreadable<'a>(mut features: impl Iterator<Item = (&'a str, i16)>) -> Option<String> {
    features.find_map(|(name, level)| {
        let range = READABLE_FEATURES.iter().find(|range| range.0 == name);
        match range {
            None => Some(format!(
                "the cluster has finalized {name} at level {level}, but this release does not support that feature; upgrade Ottla"
            )),
            Some((_, low, high)) if level < *low || level > *high => Some(format!(
                "the cluster has finalized {name} at level {level}, but this release supports levels {low} to {high}; upgrade Ottla, or change the level with `ottla cluster feature` on the release that last ran the cluster"
            )),
            Some(_) => None,
        }
    })
}
