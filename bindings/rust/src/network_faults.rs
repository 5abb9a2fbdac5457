//! Network partitions in an embedded cluster.
//!
//! Neither side is notified: connections stay open, and data in flight arrives after the partition
//! heals.

use ottla_io::NetworkFaults;

use crate::broker::Broker;
use crate::error::Error;

impl Broker {
    /// Partitions the network between two nodes until [`Broker::heal`]. Clients still reach both. A
    /// leader that cannot reach the controller does not learn that it was replaced, so `acks=all`
    /// writes to it time out.
    ///
    /// ```
    /// let cluster = ottla::Broker::builder().nodes(3).topic("orders", 1).start()?;
    /// cluster.cut(1, 2)?;
    /// cluster.heal()?;
    /// cluster.produce("orders", "a letter")?;
    /// # Ok::<(), ottla::Error>(())
    /// ```
    pub fn cut(&self, one: i32, other: i32) -> Result<(), Error> {
        let network = self.network()?;
        for node in [one, other] {
            self.member(node)?;
        }
        if one == other {
            let why = format!("cannot cut node {one} from itself: pass two different nodes");
            return Err(Error::invalid(why));
        }
        network.set_cut(one, other, true);
        Ok(())
    }

    /// Partitions a node from all other nodes. Clients still reach it until it notices and closes
    /// their connections. Their `acks=1` writes until then are lost once a new leader is elected.
    pub fn isolate(&self, node: i32) -> Result<(), Error> {
        let network = self.network()?;
        self.member(node)?;
        let others = self.members.iter().map(|member| member.id());
        for other in others.filter(|other| *other != node) {
            network.set_cut(node, other, true);
        }
        Ok(())
    }

    /// Isolates a partition's leader and returns its node id. A new leader is elected after
    /// `broker.session.timeout.ms`, which defaults to 2 seconds here. [`Broker::leader`] waits for
    /// it.
    ///
    /// ```
    /// let cluster = ottla::Broker::builder().nodes(3).topic("orders", 1).start()?;
    /// let old = cluster.isolate_leader("orders", 0)?;
    /// assert_ne!(cluster.leader("orders", 0)?, old);
    /// # Ok::<(), ottla::Error>(())
    /// ```
    pub fn isolate_leader(&self, topic: &str, partition: i32) -> Result<i32, Error> {
        let leader = self.leader(topic, partition)?;
        self.isolate(leader)?;
        Ok(leader)
    }

    /// Partitions the network between a node and its clients. Other nodes still reach it.
    pub fn cut_clients(&self, node: i32) -> Result<(), Error> {
        self.member(node)?;
        self.network()?.set_cut_from_clients(node, true);
        Ok(())
    }

    /// Heals all network partitions.
    pub(crate) fn heal_network(&self) {
        let Some(network) = &self.network else {
            return;
        };
        let ids: Vec<i32> = self.members.iter().map(|member| member.id()).collect();
        for (at, one) in ids.iter().enumerate() {
            network.set_cut_from_clients(*one, false);
            for other in &ids[at + 1..] {
                network.set_cut(*one, *other, false);
            }
        }
    }

    fn network(&self) -> Result<&NetworkFaults, Error> {
        self.check_open()?;
        self.network
            .as_ref()
            .ok_or_else(|| Error::invalid("network faults need a cluster: set nodes to 2 or more"))
    }
}
