//! Cluster discovery: a node with an empty directory finds its cluster before it serves requests.
//! `boot::cluster_discovery` makes the decision.

use ottla_machine::{Effects, Emit, Endpoint, Level, Now, Rng};

use crate::Broker;
use crate::front::messages::StopReason;
use crate::log_dirs::boot::cluster_discovery::{
    ClusterDiscovery, ClusterReport, DiscoveryOutcome, Founder,
};
use crate::peers::{PeerCall, Peers};

use super::{NodeState, fetch_settings};

impl Broker {
    /// Creates the outgoing connections, unless they exist.
    pub(super) fn connect(&mut self) {
        if let (None, Some(start)) = (&self.peers, &self.start) {
            let (seed, settings) = (start.seed, fetch_settings(&start.settings));
            let context = &self.front_mut().context;
            let client_id = format!("broker-{}", context.config.node_id).into();
            let cluster_id = context.cluster_id.clone();
            let switch = context.switch;
            let rng = Rng::new(seed).child(5);
            let mut peers = Peers::new(cluster_id, client_id, settings, rng, switch);
            peers.secure(&context.config.security);
            self.peers = Some(peers);
        }
    }

    /// Starts querying the controllers for the cluster id. They may query this node too.
    pub(super) fn start_discovery(&mut self, now: Now, fx: &mut Effects<Broker>) {
        self.connect();
        let node = self.front_mut().context.config.node_id;
        let quorum = &self.start.as_ref().expect("a boot follows a start").quorum;
        let servers = quorum.discovery_endpoints(node);
        let founder = match (quorum.controller, quorum.voters.is_empty()) {
            (false, _) => Founder::Never,
            (true, true) => Founder::IfListed,
            (true, false) => Founder::Voter,
        };
        let named: Vec<String> = servers
            .iter()
            .map(|at| format!("{}:{}", at.host, at.port))
            .collect();
        let text = format!(
            "the data directory is new: requesting the cluster id from {}",
            named.join(", ")
        );
        fx.note(Level::Info, text);
        self.discovery = Some(ClusterDiscovery::new(node, founder, &servers));
        if founder != Founder::Never {
            self.front_mut().serve_nodes(now, fx);
        }
        self.poll_discovery(now);
    }

    /// The only voter of a cluster never contacts its bootstrap servers, so it would not notice
    /// that they form another cluster. This queries them once it leads.
    pub(super) fn check_bootstrap_servers(&mut self, now: Now) {
        let node = self.front_mut().context.config.node_id;
        let own = self.front_mut().context.cluster_id.clone();
        let is_only_voter = self.metadata_node_mut().is_only_voter();
        let start = self.start.as_ref().expect("a leader was started");
        let servers = &start.quorum.bootstrap_servers;
        if is_only_voter && !servers.is_empty() {
            self.discovery = Some(ClusterDiscovery::checking(node, &own, servers));
            self.poll_discovery(now);
        }
    }

    fn on_bootstrap_servers_checked(&mut self, theirs: &str, fx: &mut Effects<Broker>) {
        self.discovery = None;
        let own = self.front_mut().context.cluster_id.clone();
        if *own != *theirs {
            let why = format!(
                "this node is the only voter of cluster {own}, but \
                 controller.quorum.bootstrap.servers lists controllers of cluster {theirs}: \
                 remove them from that setting to keep serving cluster {own}, or use another data \
                 directory to join cluster {theirs}"
            );
            self.end(StopReason::Refused(why), fx);
        }
    }

    /// Sends the queries that are due.
    pub(super) fn poll_discovery(&mut self, now: Now) {
        let due = self.discovery.as_mut().map(|discovery| discovery.due(now));
        for at in due.into_iter().flatten() {
            let call = PeerCall::Cluster(at.clone());
            self.peers_mut().send(now, &at, call);
        }
    }

    /// Handles a controller's response, or `None` if the query failed.
    pub(super) fn on_cluster(
        &mut self,
        now: Now,
        from: &Endpoint,
        response: Option<ClusterReport>,
        fx: &mut Effects<Broker>,
    ) {
        let node = self.metadata_node.as_ref();
        if node.is_some_and(|node| !node.is_only_voter()) {
            // With other voters, the quorum itself notices controllers of another cluster.
            self.discovery = None;
        }
        let Some(discovery) = &mut self.discovery else {
            return;
        };
        let joins = match discovery.on_response(now, from, response) {
            DiscoveryOutcome::Undecided => return,
            DiscoveryOutcome::Refused(why) => return self.end(StopReason::Refused(why), fx),
            DiscoveryOutcome::Join(cluster) if self.metadata_node.is_some() => {
                return self.on_bootstrap_servers_checked(&cluster, fx);
            }
            DiscoveryOutcome::Join(cluster) => {
                fx.note(Level::Info, format!("joining cluster {cluster}"));
                Some(cluster)
            }
            DiscoveryOutcome::Found => {
                fx.note(Level::Info, "creating a new cluster".to_owned());
                None
            }
        };
        self.discovery = None;
        if let NodeState::Booting(boot) = &mut self.state {
            let booting = boot.on_discovered(now, joins, fx);
            self.on_booting(now, booting, fx);
        }
    }
}
