//! Broker and controller registrations.

use ottla_machine::NodeId;
use ottla_protocol::Uuid;
use ottla_protocol::messages::register_broker_record::{BrokerEndpoint, BrokerFeature};
use ottla_protocol::messages::register_controller_record::{ControllerEndpoint, ControllerFeature};
use ottla_protocol::messages::{
    BrokerRegistrationChangeRecord, RegisterBrokerRecord, RegisterControllerRecord,
};

/// A listener of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name.
    pub name: String,
    /// The host to connect to.
    pub host: String,
    /// The port to connect to.
    pub port: u16,
    /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The levels of a feature that a node supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureRange {
    /// The feature.
    pub name: String,
    /// The lowest level.
    pub min: i16,
    /// The highest level.
    pub max: i16,
}

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// The node.
    pub id: NodeId,
    /// The broker epoch: the offset of the registration.
    pub epoch: i64,
    /// The last broker epoch in which the broker was unfenced. It has acknowledged nothing since.
    pub served_epoch: i64,
    /// The incarnation id of the process.
    pub incarnation: Uuid,
    /// The advertised listeners.
    pub endpoints: Vec<Endpoint>,
    /// The supported features.
    pub features: Vec<FeatureRange>,
    /// The broker's rack.
    pub rack: Option<String>,
    /// Whether the broker is fenced, which excludes it from leadership and from every ISR.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown.
    pub in_controlled_shutdown: bool,
    /// The ids of the online log directories.
    pub dirs: Vec<Uuid>,
    /// The directories that get no new partitions.
    pub cordoned_dirs: Vec<Uuid>,
}

impl Broker {
    /// Whether the broker may lead partitions and join an ISR.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// `before` is the previous registration with the same broker id.
    pub(crate) fn new(record: &RegisterBrokerRecord<'_>, before: Option<&Broker>) -> Broker {
        let endpoint = |endpoint: &BrokerEndpoint<'_>| Endpoint {
            name: endpoint.name.clone().into_owned(),
            host: endpoint.host.clone().into_owned(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        };
        let feature = |feature: &BrokerFeature<'_>| FeatureRange {
            name: feature.name.clone().into_owned(),
            min: feature.min_supported_version,
            max: feature.max_supported_version,
        };
        let served = before.filter(|_| record.fenced);
        Broker {
            id: NodeId(record.broker_id),
            epoch: record.broker_epoch,
            served_epoch: served.map_or(record.broker_epoch, |before| before.served_epoch),
            incarnation: record.incarnation_id,
            endpoints: record.end_points.iter().map(endpoint).collect(),
            features: record.features.iter().map(feature).collect(),
            rack: record.rack.clone().map(|rack| rack.into_owned()),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            dirs: record.log_dirs.clone(),
            cordoned_dirs: record.cordoned_log_dirs.clone().unwrap_or_default(),
        }
    }

    pub(crate) fn change(&mut self, record: &BrokerRegistrationChangeRecord) -> Result<(), String> {
        let fenced = match record.fenced {
            0 => self.fenced,
            1 => true,
            -1 => false,
            other => return Err(format!("invalid value {other} for Fenced")),
        };
        let leaving = match record.in_controlled_shutdown {
            0 => self.in_controlled_shutdown,
            1 => true,
            other => {
                return Err(format!("invalid value {other} for InControlledShutdown"));
            }
        };
        self.fenced = fenced;
        if !fenced {
            self.served_epoch = self.epoch;
        }
        self.in_controlled_shutdown = leaving;
        if !record.log_dirs.is_empty() {
            self.dirs.clone_from(&record.log_dirs);
        }
        if let Some(cordoned) = &record.cordoned_log_dirs {
            self.cordoned_dirs.clone_from(cordoned);
        }
        Ok(())
    }

    /// The registration as a record.
    pub fn record(&self) -> RegisterBrokerRecord<'_> {
        let endpoint = |endpoint: &'_ Endpoint| BrokerEndpoint {
            name: endpoint.name.clone().into(),
            host: endpoint.host.clone().into(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        };
        let feature = |feature: &'_ FeatureRange| BrokerFeature {
            name: feature.name.clone().into(),
            min_supported_version: feature.min,
            max_supported_version: feature.max,
        };
        RegisterBrokerRecord {
            broker_id: self.id.0,
            is_migrating_zk_broker: false,
            incarnation_id: self.incarnation,
            broker_epoch: self.epoch,
            end_points: self.endpoints.iter().map(endpoint).collect(),
            features: self.features.iter().map(feature).collect(),
            rack: self.rack.as_deref().map(Into::into),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: self.dirs.clone(),
            cordoned_log_dirs: (!self.cordoned_dirs.is_empty()).then(|| self.cordoned_dirs.clone()),
        }
    }
}

/// A registered controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerNode {
    /// The node.
    pub id: NodeId,
    /// The incarnation id of the process.
    pub incarnation: Uuid,
    /// The controller's listeners.
    pub endpoints: Vec<Endpoint>,
    /// The supported features.
    pub features: Vec<FeatureRange>,
}

impl ControllerNode {
    pub(crate) fn new(record: &RegisterControllerRecord<'_>) -> ControllerNode {
        let endpoint = |endpoint: &ControllerEndpoint<'_>| Endpoint {
            name: endpoint.name.clone().into_owned(),
            host: endpoint.host.clone().into_owned(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        };
        let feature = |feature: &ControllerFeature<'_>| FeatureRange {
            name: feature.name.clone().into_owned(),
            min: feature.min_supported_version,
            max: feature.max_supported_version,
        };
        ControllerNode {
            id: NodeId(record.controller_id),
            incarnation: record.incarnation_id,
            endpoints: record.end_points.iter().map(endpoint).collect(),
            features: record.features.iter().map(feature).collect(),
        }
    }

    /// The registration as a record.
    pub fn record(&self) -> RegisterControllerRecord<'_> {
        let endpoint = |endpoint: &'_ Endpoint| ControllerEndpoint {
            name: endpoint.name.clone().into(),
            host: endpoint.host.clone().into(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        };
        let feature = |feature: &'_ FeatureRange| ControllerFeature {
            name: feature.name.clone().into(),
            min_supported_version: feature.min,
            max_supported_version: feature.max,
        };
        RegisterControllerRecord {
            controller_id: self.id.0,
            incarnation_id: self.incarnation,
            zk_migration_ready: false,
            end_points: self.endpoints.iter().map(endpoint).collect(),
            features: self.features.iter().map(feature).collect(),
        }
    }
}
