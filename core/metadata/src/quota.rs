//! Client quotas: the configured entities, and the lookup of the quota that applies to a client.
//!
//! - Lookups do not allocate.
//! - An entity, key or value that cannot be enforced is listed, but no lookup finds it.

use core::net::IpAddr;
use std::collections::BTreeMap;

use ottla_machine::CollectBTree;
use ottla_protocol::messages::ClientQuotaRecord;

use crate::acl::Host;
use crate::map::{Map, update};

/// The entity type of a user: the name of a principal, without its type.
pub const USER: &str = "user";
/// The entity type of a client id.
pub const CLIENT_ID: &str = "client-id";
/// The entity type of an IP address.
pub const IP: &str = "ip";
/// The only key of an [`IP`] entity: new connections per second.
pub const CONNECTION_CREATION_RATE: &str = "connection_creation_rate";

/// The subject of quotas: a name for each entity type, where `None` is that type's default.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// A quota of a user or a client id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKey {
    /// Produced bytes per second.
    ProducerByteRate,
    /// Fetched bytes per second.
    ConsumerByteRate,
    /// The percentage of one thread's time.
    RequestPercentage,
    /// Partitions created or deleted per second.
    ControllerMutationRate,
}

impl QuotaKey {
    /// The key with this name in the protocol.
    pub fn named(name: &str) -> Option<QuotaKey> {
        Some(match name {
            "producer_byte_rate" => QuotaKey::ProducerByteRate,
            "consumer_byte_rate" => QuotaKey::ConsumerByteRate,
            "request_percentage" => QuotaKey::RequestPercentage,
            "controller_mutation_rate" => QuotaKey::ControllerMutationRate,
            _ => return None,
        })
    }
}

/// How an entity matched the user, the client id or the address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaLevel {
    /// The entity has this name.
    Named,
    /// The entity is the default. Each name still has its own bucket.
    Default,
    /// The entity lacks this type, so all names share a bucket.
    Absent,
}

/// The quota that applies to a client.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quota {
    /// The limit, which is finite and positive.
    pub value: f64,
    /// How the user matched.
    pub user: QuotaLevel,
    /// How the client id matched.
    pub client_id: QuotaLevel,
}

/// A value for each level of one entity type.
#[derive(Clone, Default)]
struct Levels<V> {
    named: Map<String, V>,
    default: V,
    absent: V,
}

impl<V: Clone + Default> Levels<V> {
    /// The values that match `name`, in descending order of precedence.
    fn matching<'a>(&'a self, name: &str) -> impl Iterator<Item = (QuotaLevel, &'a V)> {
        let named = self.named.get(name).map(|it| (QuotaLevel::Named, it));
        named.into_iter().chain([
            (QuotaLevel::Default, &self.default),
            (QuotaLevel::Absent, &self.absent),
        ])
    }

    /// Changes the value for one part of an entity. `change` returns whether it is still in use.
    fn update(&mut self, part: Option<&Option<String>>, change: impl FnOnce(&mut V) -> bool) {
        match part {
            Some(Some(name)) => update(&mut self.named, name, change),
            Some(None) => _ = change(&mut self.default),
            None => _ = change(&mut self.absent),
        }
    }
}

/// The client quotas of a cluster. Clones share all data.
#[derive(Clone, Default)]
pub struct Quotas {
    entities: Map<QuotaEntity, BTreeMap<String, f64>>,
    /// By key, user and client id.
    clients: Map<QuotaKey, Levels<Levels<Option<f64>>>>,
    /// By address, where `None` is the default, and by the spelling of the address.
    addresses: Map<Option<IpAddr>, BTreeMap<Option<String>, f64>>,
}

impl Quotas {
    /// Whether no quota is configured.
    pub fn is_empty(&self) -> bool {
        self.entities.is_empty()
    }

    /// Whether the quotas may differ from `earlier`, in constant time. It never misses a change.
    pub fn changed_since(&self, earlier: &Quotas) -> bool {
        !self.entities.ptr_eq(&earlier.entities)
    }

    /// All entities, with their values by key.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<String, f64>)> {
        self.entities.iter()
    }

    /// The value that is set on exactly this entity.
    pub fn configured(&self, entity: &QuotaEntity, key: &str) -> Option<f64> {
        self.entities.get(entity)?.get(key).copied()
    }

    /// The quota of a client. The user's level takes precedence over the client id's, and for each
    /// a name comes before the default, which comes before an entity without that type.
    pub fn for_client(&self, user: &str, client_id: &str, key: QuotaKey) -> Option<Quota> {
        let mut users = self.clients.get(&key)?.matching(user);
        users.find_map(|(user, client_ids)| {
            client_ids
                .matching(client_id)
                .find_map(|(client_id, value)| {
                    value.map(|value| Quota {
                        value,
                        user,
                        client_id,
                    })
                })
        })
    }

    /// The connection creation rate of an address, or else the default for each address. If
    /// several entities spell the same address, the lowest rate applies.
    pub fn for_address(&self, address: IpAddr) -> Option<f64> {
        let own = self.addresses.get(&Some(address.to_canonical()));
        let rates = own.or_else(|| self.addresses.get(&None))?;
        rates.values().copied().reduce(f64::min)
    }

    pub(crate) fn apply(&mut self, record: &ClientQuotaRecord<'_>) {
        let entity: QuotaEntity = (record.entity.iter())
            .map(|part| {
                let name = part.entity_name.as_deref().map(str::to_owned);
                (part.entity_type.to_string(), name)
            })
            .collect_btree();
        let value = (!record.remove).then_some(record.value);
        update(&mut self.entities, &entity, |values| {
            set(values, record.key.to_string(), value)
        });
        let value = value.filter(|value| value.is_finite() && *value > 0.0);
        let (user, client_id) = (entity.get(USER), entity.get(CLIENT_ID));
        if let Some(name) = entity.get(IP) {
            let address = name.as_deref().map(Host::address);
            if entity.len() == 1 && record.key == CONNECTION_CREATION_RATE && address != Some(None)
            {
                update(&mut self.addresses, &address.flatten(), |rates| {
                    set(rates, name.clone(), value)
                });
            }
        } else if let Some(key) = QuotaKey::named(&record.key)
            && !entity.is_empty()
            && entity.keys().all(|kind| kind == USER || kind == CLIENT_ID)
        {
            update(&mut self.clients, &key, |users| {
                users.update(user, |ids| {
                    ids.update(client_id, |slot| {
                        *slot = value;
                        value.is_some()
                    });
                    !ids.named.is_empty() || ids.default.or(ids.absent).is_some()
                });
                true
            });
        }
    }
}

/// Sets or removes a value, and returns whether any value remains.
fn set<K: Ord>(values: &mut BTreeMap<K, f64>, key: K, value: Option<f64>) -> bool {
    match value {
        Some(value) => values.insert(key, value),
        None => values.remove(&key),
    };
    !values.is_empty()
}
