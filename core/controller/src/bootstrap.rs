//! The first request of every leader term. It aborts a transaction that an earlier term left open,
//! and writes the bootstrap records of a new cluster.
//!
//! As in Kafka, those records form one transaction if the metadata version supports it. They are
//! the records of `bootstrap.checkpoint` and the default `min.insync.replicas`, which must be the
//! same on all brokers once ELR is enabled.

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_metadata::levels::{self, METADATA_VERSION};
use ottla_metadata::resource_type;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    AbortTransactionRecord, BeginTransactionRecord, ConfigRecord, EndTransactionRecord,
    FeatureLevelRecord, MetadataRecord,
};

use crate::ApiError;
use crate::draft::Draft;
use crate::features::{ELR_VERSION, unreadable};
use crate::replication_defaults::initial_min_isr;
use crate::view::DecisionContext;

/// Returns whether the cluster is new.
pub(crate) fn decide(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    in_transaction: bool,
    records: Result<Vec<Bytes>, String>,
) -> Result<bool, ApiError> {
    let error = |why: String| (ErrorCode::UnsupportedVersion, why);
    if let Some(why) = unreadable(draft.image().features()) {
        return Err(error(why));
    }
    let image = draft.image();
    let is_fresh = image.feature(METADATA_VERSION) == 0;
    if is_fresh && (image.brokers().next().is_some() || image.topic_count() > 0) {
        let why = "the metadata log has brokers or topics but no metadata.version record; restore the metadata directory from a backup";
        return Err(error(why.to_owned()));
    }
    let values = match records {
        Err(why) if is_fresh => {
            let why = format!(
                "cannot bootstrap the cluster: {why}; to start without that file's SCRAM credentials, run `ottla log repair` on the data directory"
            );
            return Err(error(why));
        }
        records => records.unwrap_or_default(),
    };
    let first = is_fresh.then(|| first_records(&values)).transpose();
    let first = first.map_err(error)?;
    if in_transaction {
        let reason = Some("the active controller changed".into());
        let abort = AbortTransactionRecord { reason };
        draft.push(MetadataRecord::AbortTransaction(abort));
    }
    if let Some(first) = first {
        begin(draft, ctx, first);
    }
    Ok(is_fresh)
}

fn begin(draft: &mut Draft, ctx: &DecisionContext<'_>, first: Vec<MetadataRecord<'_>>) {
    let level = |name: &str| {
        let mut levels = first.iter().filter_map(|record| match record {
            MetadataRecord::FeatureLevel(it) if it.name == name => Some(it.feature_level),
            _ => None,
        });
        levels.next_back().unwrap_or(0)
    };
    let has_elr = level(ELR_VERSION) > 0;
    let atomic = level(METADATA_VERSION) >= levels::TRANSACTIONS;
    if atomic {
        let name = Some("Bootstrap records".into());
        let begin = BeginTransactionRecord { name };
        draft.push(MetadataRecord::BeginTransaction(begin));
    }
    for record in first {
        draft.push(record);
    }
    if has_elr {
        draft.push(MetadataRecord::Config(ConfigRecord {
            resource_type: resource_type::BROKER,
            resource_name: "".into(),
            name: "min.insync.replicas".into(),
            value: Some(initial_min_isr(&ctx.view.statics).into()),
        }));
    }
    if atomic {
        draft.push(MetadataRecord::EndTransaction(EndTransactionRecord {}));
    }
}

/// Decodes and validates the bootstrap records: only feature levels and SCRAM credentials.
fn first_records(values: &[Bytes]) -> Result<Vec<MetadataRecord<'_>>, String> {
    let records = values.iter().map(|value| MetadataRecord::decode(value));
    let records: Result<Vec<MetadataRecord<'_>>, _> = records.collect();
    let records = records.map_err(|why| format!("the bootstrap records are corrupt: {why}"))?;
    let mut levels = Vec::new();
    for record in &records {
        match record {
            MetadataRecord::FeatureLevel(it) => levels.push((&*it.name, it.feature_level)),
            MetadataRecord::UserScramCredential(_) => {}
            other => {
                return Err(format!(
                    "the bootstrap records may contain only feature levels and SCRAM credentials, not {other:?}"
                ));
            }
        }
    }
    if !levels
        .iter()
        .any(|(name, level)| *name == METADATA_VERSION && *level > 0)
    {
        return Err("the bootstrap records do not set metadata.version".to_owned());
    }
    match unreadable(levels.into_iter()) {
        Some(why) => Err(why),
        None => Ok(records),
    }
}

fn feature(name: &str, feature_level: i16) -> MetadataRecord<'_> {
    let name = name.into();
    MetadataRecord::FeatureLevel(FeatureLevelRecord {
        name,
        feature_level,
    })
}

/// Encodes the initial feature levels as the record values of `bootstrap.checkpoint`.
pub fn feature_values(features: &[(&str, i16)]) -> Vec<Bytes> {
    let builder = ottla_metadata::ImageBuilder::new();
    let mut draft = Draft::new(&builder, Offset(0));
    for (name, level) in features.iter().filter(|(_, level)| *level > 0) {
        draft.push(feature(name, *level));
    }
    draft.into_records()
}
