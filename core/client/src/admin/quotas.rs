//! Admin calls for client quotas (KIP-546).

use std::collections::BTreeMap;

use ottla_machine::CollectBTree;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::operation::{Operation, check, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

/// The clients to which a quota applies. The keys are `user`, `client-id` or both, or else `ip`.
/// A name of `None` stands for the default of that type.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// The quotas of an entity.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct QuotaDescription {
    /// The entity.
    pub entity: QuotaEntity,
    /// The limits, such as `producer_byte_rate`.
    pub quotas: BTreeMap<String, f64>,
}

/// Lists all quotas, sorted by entity.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListQuotas {}

impl Operation for ListQuotas {
    type Output = Vec<QuotaDescription>;

    fn describe(&self) -> String {
        "list the quotas".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(DescribeClientQuotasRequest::default())
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(DescribeClientQuotasResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        for entry in response.entries.iter().flatten() {
            let entity = entry.entity.iter().map(|it| {
                let name = it.entity_name.as_deref().map(String::from);
                (it.entity_type.to_string(), name)
            });
            let quotas = (entry.values.iter()).map(|it| (it.key.to_string(), it.value));
            output.push(QuotaDescription {
                entity: entity.collect_btree(),
                quotas: quotas.collect_btree(),
            });
        }
        output.sort_by(|a, b| a.entity.cmp(&b.entity));
        Ok(())
    }
}

/// Changes some quotas of an entity, and leaves the others as they are.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AlterQuotas {
    /// The entity.
    pub entity: QuotaEntity,
    /// The new limits. `None` removes one.
    pub quotas: BTreeMap<String, Option<f64>>,
    /// Whether to only check that the change is valid.
    #[serde(default)]
    pub validate_only: bool,
}

impl Operation for AlterQuotas {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        "alter the quotas".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let entity = self.entity.iter().map(|(kind, name)| EntityData {
            entity_type: owned(kind),
            entity_name: name.as_deref().map(owned),
        });
        let ops = self.quotas.iter().map(|(key, value)| OpData {
            key: owned(key),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        });
        Box::new(AlterClientQuotasRequest {
            entries: vec![EntryData {
                entity: entity.collect(),
                ops: ops.collect(),
            }],
            validate_only: self.validate_only,
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(AlterClientQuotasResponse::decode)?;
        let entry = only(body, &response.entries)?;
        check(entry.error_code, entry.error_message.as_deref())
    }
}
