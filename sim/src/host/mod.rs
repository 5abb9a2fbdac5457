//! What a process stands on: it performs the broker's effects on the network and the disk, and makes events of what comes back. There
//! are two: [`contract::Contract`] uses every freedom that CONTRACT.md leaves, [`driver::DriverHost`] performs the system calls of `ottla-driver`.

#[cfg(test)]
mod conformance;
pub mod contract;
pub mod driver;
mod place;
#[cfg(test)]
mod rig;

use ottla_broker::Broker;
use ottla_machine::{Effect, Endpoint, Event, NodeId};
use ottla_media::Media;

use crate::agenda::Agenda;
pub use crate::agenda::HostEvent;
use crate::chance::Dice;
use crate::draw::Draw;
use crate::net::{Air, Link, Net, NodeTell};
use crate::script::{Chances, Nanos, Topology, Weather};
use crate::topology::{index, node_of};

/// The world around a process while it does something.
pub struct Outside<'a> {
    /// Now.
    pub now: Nanos,
    /// Which life of the process this is: things put on the agenda carry it.
    pub life: u32,
    /// Draws by place.
    pub draw: Draw,
    /// How long things take.
    pub weather: &'a Weather,
    /// Until when no disk operation ends.
    pub stalled: Nanos,
    /// Whether the disk has no room at the moment.
    pub full: bool,
    /// What goes wrong.
    pub dice: &'a mut Dice,
    /// What will happen.
    pub agenda: &'a mut Agenda,
    /// The network.
    pub net: &'a mut Net,
    /// The disk.
    pub media: &'a mut Media,
    /// What was done to the disk on purpose: calls that were made to fail, for the atlas.
    pub failed: &'a mut Vec<String>,
}

impl Outside<'_> {
    /// Opens a connection to another node.
    pub fn dial(&mut self, to: &Endpoint) -> Link {
        let node = node_of(self.life);
        let (net, mut air) = self.air();
        net.dial(node, to, &mut air)
    }

    /// The network, and what every call to it needs.
    pub fn air(&mut self) -> (&mut Net, Air<'_>) {
        let air = Air {
            now: self.now,
            draw: self.draw,
            weather: self.weather,
            dice: self.dice,
            agenda: self.agenda,
        };
        (self.net, air)
    }
}

/// The parts of a node that outlive its processes.
#[derive(Clone)]
pub struct Hardware {
    /// The node's random choices.
    pub draw: Draw,
    /// Decides which of its calls fail.
    pub dice: Dice,
    /// The disk.
    pub media: Media,
    /// No disk operation ends until then.
    pub stalled: Nanos,
    /// Whether the disk is full.
    pub full: bool,
    /// Injected disk failures that are not in the atlas yet.
    pub failed: Vec<String>,
}

/// Everything around the processes. Its owner makes an [`Outside`] from it for each call to a host.
#[derive(Clone)]
pub struct Surroundings {
    /// The random choices that belong to no node.
    pub draw: Draw,
    /// How long things take.
    pub weather: Weather,
    /// The pending events.
    pub agenda: Agenda,
    /// The network.
    pub net: Net,
    /// The hardware of each node.
    pub nodes: Vec<Hardware>,
}

impl Surroundings {
    /// Empty disks, no connections and no pending events.
    pub fn new(
        draw: Draw,
        topology: &Topology,
        weather: Weather,
        chances: &Chances,
    ) -> Surroundings {
        let hardware = |index| Hardware {
            draw: draw.of_node(index),
            dice: Dice::new(draw.of_node(index), index, chances.clone()),
            media: Media::new(weather.capacity),
            stalled: 0,
            full: false,
            failed: Vec::new(),
        };
        Surroundings {
            draw,
            nodes: (0..topology.nodes.len()).map(hardware).collect(),
            weather,
            agenda: Agenda::new(draw),
            net: Net::new(topology),
        }
    }

    /// The hardware of one node.
    pub fn node(&mut self, id: NodeId) -> &mut Hardware {
        &mut self.nodes[index(id)]
    }

    /// The surroundings of the process `life`.
    pub fn outside(&mut self, now: Nanos, life: u32) -> Outside<'_> {
        let node = &mut self.nodes[index(node_of(life))];
        Outside {
            now,
            life,
            draw: node.draw,
            weather: &self.weather,
            stalled: node.stalled,
            full: node.full,
            dice: &mut node.dice,
            agenda: &mut self.agenda,
            net: &mut self.net,
            media: &mut node.media,
            failed: &mut node.failed,
        }
    }

    /// The network, and what every call to it needs.
    pub fn air(&mut self, now: Nanos) -> (&mut Net, Air<'_>) {
        let air = Air {
            now,
            draw: self.draw,
            weather: &self.weather,
            dice: &mut self.nodes[0].dice,
            agenda: &mut self.agenda,
        };
        (&mut self.net, air)
    }
}

/// What a process stands on.
pub trait Host {
    /// An effect other than `Tell`, `Work` and `Note`.
    fn take(&mut self, effect: Effect<Broker>, outside: &mut Outside<'_>);

    /// The network tells the node's kernel something.
    fn net(&mut self, tell: NodeTell, outside: &mut Outside<'_>);

    /// What it put on the agenda has come.
    fn happen(&mut self, event: HostEvent, outside: &mut Outside<'_>);

    /// A turn begins: `Sent` is told at most once per connection and turn.
    fn turn(&mut self, outside: &mut Outside<'_>);

    /// The next event for the broker. The order among independent events is the host's freedom.
    fn event(&mut self, outside: &mut Outside<'_>) -> Option<Event<Broker>>;

    /// Whether there is an event.
    fn is_ready(&self) -> bool;

    /// How many operations and connections are open: for the bounds.
    fn open(&self) -> (usize, usize);
}
