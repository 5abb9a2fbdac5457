//! Admin calls for feature levels (KIP-584).

use std::collections::BTreeMap;

use ottla_machine::quoted;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::operation::{Operation, check, in_versions};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

/// A feature, such as `metadata.version`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct FeatureDescription {
    /// The feature's name.
    pub feature: String,
    /// The cluster's finalized level. 0 means that the feature is off.
    pub level: i16,
    /// The lowest level that the responding broker supports.
    pub min_supported: i16,
    /// The highest level that it supports.
    pub max_supported: i16,
}

/// Describes the features, sorted by name.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeFeatures {}

impl Operation for DescribeFeatures {
    type Output = Vec<FeatureDescription>;

    fn describe(&self) -> String {
        "describe the features".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(ApiVersionsRequest {
            client_software_name: "ottla".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..ApiVersionsRequest::default()
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(ApiVersionsResponse::decode)?;
        check(response.error_code, None)?;
        let mut features: BTreeMap<&str, FeatureDescription> = BTreeMap::new();
        for it in &response.supported_features {
            let feature = features.entry(&it.name).or_default();
            (feature.min_supported, feature.max_supported) = (it.min_version, it.max_version);
        }
        for it in &response.finalized_features {
            features.entry(&it.name).or_default().level = it.max_version_level;
        }
        output.extend(features.into_iter().map(|(name, it)| FeatureDescription {
            feature: name.into(),
            ..it
        }));
        Ok(())
    }
}

/// Changes the finalized levels of features. The brokers apply them shortly after the call returns.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UpdateFeatures {
    /// The new level of each feature.
    pub levels: BTreeMap<String, i16>,
    /// Whether a level may be lowered. The controller still rejects that if metadata would be lost.
    pub downgrade: bool,
    /// Whether to only check that the change is valid.
    pub validate_only: bool,
}

impl Operation for UpdateFeatures {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        "update the feature levels".into()
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let updates = self.levels.iter().map(|(name, level)| FeatureUpdateKey {
            feature: owned(name),
            max_version_level: *level,
            upgrade_type: if self.downgrade { 2 } else { 1 },
            allow_downgrade: false,
        });
        let request = UpdateFeaturesRequest {
            timeout_ms,
            feature_updates: updates.collect(),
            validate_only: self.validate_only,
        };
        in_versions(request, (self.downgrade || self.validate_only).into()..=2)
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(UpdateFeaturesResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        let mut results = response.results.iter();
        results.try_for_each(|it| check(it.error_code, it.error_message.as_deref()))
    }
}

/// Raises the finalized level of one feature, such as `share.version`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpgradeFeature {
    /// The feature's name.
    pub feature: String,
    /// The new level. A lower one than the current level is an error.
    pub level: i16,
}

impl UpgradeFeature {
    fn update(&self) -> UpdateFeatures {
        UpdateFeatures {
            levels: [(self.feature.clone(), self.level)].into(),
            ..UpdateFeatures::default()
        }
    }
}

impl Operation for UpgradeFeature {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        let feature = quoted(&self.feature);
        format!("upgrade feature {feature} to level {}", self.level)
    }

    fn request(&self, partitions: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        self.update().request(partitions, timeout_ms)
    }

    fn read(&self, body: &Body, output: &mut ()) -> Result<(), Error> {
        self.update().read(body, output)
    }
}
