//! Clients that hold a broker's memory and never cooperate. They do not recover with the other
//! faults, so the broker must serve everybody else and shut down despite them.

use bytes::Bytes;
use ottla_machine::NodeId;
use ottla_metadata::resource_type::BROKER;
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};

use super::World;
use super::inquiries::frame;
use crate::environment::net::ClientSocketEvent;
use crate::script::Hog;

/// Their id on the network.
pub(super) const HOG: u32 = (1 << 22) + 1;

impl World {
    pub(super) fn start_hog(&mut self, id: NodeId, hog: Hog) {
        if !self.script.topology.node(id).role.is_broker() {
            return;
        }
        let bytes = match hog {
            Hog::Stalls { key, bytes } => half_a_request(key, bytes),
            Hog::NeverReads(count) => describe_broker(id).repeat(count as usize).into(),
        };
        let (net, mut ctx) = self.network();
        let link = net.connect(HOG, id, 0, &mut ctx);
        self.hogs.insert(link, bytes);
        self.keep_hogs_from_reading();
    }

    pub(super) fn keep_hogs_from_reading(&mut self) {
        let (net, mut ctx) = self.network();
        net.reading(HOG, false, &mut ctx);
    }

    pub(super) fn on_hog_net(&mut self, event: &ClientSocketEvent) {
        if let ClientSocketEvent::Connected(link) = event
            && let Some(bytes) = self.hogs.remove(link)
        {
            let (net, mut ctx) = self.network();
            net.client_send(*link, bytes, &mut ctx);
        }
    }
}

fn half_a_request(key: i16, bytes: u32) -> Bytes {
    const VERSION: i16 = 4;
    let mut frame = [
        &bytes.to_be_bytes()[..],
        &key.to_be_bytes(),
        &VERSION.to_be_bytes(),
    ]
    .concat();
    frame.resize(bytes as usize / 2, 0);
    frame.into()
}

/// A small request with a large response.
fn describe_broker(id: NodeId) -> Bytes {
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: id.0.to_string().into(),
        configuration_keys: None,
    };
    let body = DescribeConfigsRequest {
        resources: vec![resource],
        include_synonyms: true,
        include_documentation: true,
    };
    frame!(DescribeConfigs, 3, body)
}
