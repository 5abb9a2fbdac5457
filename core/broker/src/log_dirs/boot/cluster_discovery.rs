//! Decides which cluster an empty directory belongs to. In: the DescribeCluster responses of the
//! configured controllers. Out: the controllers to query next, and a [`DiscoveryOutcome`].
//!
//! | the controllers report | this node |
//! |---|---|
//! | a majority has the same cluster id | joins that cluster |
//! | each was tried, and the ids that were reported agree | joins that cluster |
//! | all are up, none has an id, and this node has the lowest `node.id` | founds a cluster |
//! | anything else | queries them again |
//!
//! A cluster is founded only when every configured controller has reported an empty directory.
//! So a node that has lost its disk rejoins its cluster, or waits for it.

use ottla_machine::{Endpoint, NodeId, Now, Time};

/// The pause between two queries of a controller doubles from the first value to the second, in
/// milliseconds. Nodes that start together should not wait long for each other.
const PAUSE_MS: (i64, i64) = (10, 200);

/// A node's report of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClusterReport {
    /// It belongs to this cluster.
    Member(String),
    /// It is unformatted, and has this node id.
    Unformatted(NodeId),
}

/// The decision that the responses so far allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DiscoveryOutcome {
    /// More responses are needed.
    Undecided,
    /// The node joins this cluster.
    Join(String),
    /// The node founds a new cluster.
    Found,
    /// The configuration is contradictory, with an error message.
    Refused(String),
}

/// This node's part in founding a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Founder {
    /// It only joins.
    Never,
    /// It may found one if it turns out to be among the bootstrap servers.
    IfListed,
    /// It is a static voter, and the servers are the other ones.
    Voter,
}

#[derive(Clone, Debug)]
struct Server {
    at: Endpoint,
    /// Whether a query has ended, with or without a response.
    tried: bool,
    /// Its latest response.
    report: Option<ClusterReport>,
    /// When it is queried next; `None` while a query is in flight.
    query_at: Option<Time>,
    pause_ms: i64,
}

/// The queries of one node.
#[derive(Clone, Debug)]
pub(crate) struct ClusterDiscovery {
    node: NodeId,
    founder: Founder,
    /// The cluster that this node already belongs to, if it only checks the servers.
    own_cluster: Option<String>,
    servers: Vec<Server>,
}

impl ClusterDiscovery {
    /// Starts with a query to every server due.
    pub fn new(node: NodeId, founder: Founder, servers: &[Endpoint]) -> ClusterDiscovery {
        let server = |at: &Endpoint| Server {
            at: at.clone(),
            tried: false,
            report: None,
            query_at: Some(Time::ZERO),
            pause_ms: PAUSE_MS.0,
        };
        ClusterDiscovery {
            node,
            founder,
            own_cluster: None,
            servers: servers.iter().map(server).collect(),
        }
    }

    /// The queries of a node in `cluster` that checks whether the servers form another one. It may
    /// be one of the servers, so only a majority confirms its own id.
    pub fn checking(node: NodeId, cluster: &str, servers: &[Endpoint]) -> ClusterDiscovery {
        ClusterDiscovery {
            own_cluster: Some(cluster.to_owned()),
            ..ClusterDiscovery::new(node, Founder::Never, servers)
        }
    }

    /// Takes the servers that are due to be queried.
    pub fn due(&mut self, now: Now) -> Vec<Endpoint> {
        let servers = self.servers.iter_mut();
        let due = servers.filter(|it| it.query_at.is_some_and(|at| at <= now.mono));
        let asked = due.map(|server| {
            server.query_at = None;
            server.at.clone()
        });
        asked.collect()
    }

    /// When the next query is due.
    pub fn deadline(&self) -> Option<Time> {
        self.servers
            .iter()
            .filter_map(|server| server.query_at)
            .min()
    }

    /// Handles a server's response, or `None` if the query failed.
    pub fn on_response(
        &mut self,
        now: Now,
        from: &Endpoint,
        response: Option<ClusterReport>,
    ) -> DiscoveryOutcome {
        for server in self.servers.iter_mut().filter(|server| server.at == *from) {
            (server.tried, server.report) = (true, response.clone());
            server.query_at = Some(now.mono.after_ms(server.pause_ms));
            server.pause_ms = PAUSE_MS.1.min(2 * server.pause_ms);
        }
        match self.existing_cluster() {
            Some(cluster) => DiscoveryOutcome::Join(cluster.to_owned()),
            None => self.decide(),
        }
    }

    /// The controllers that belong to a cluster, each with its id.
    pub fn members(&self) -> impl Iterator<Item = (&Endpoint, &str)> {
        self.servers
            .iter()
            .filter_map(|server| match &server.report {
                Some(ClusterReport::Member(cluster)) => Some((&server.at, cluster.as_str())),
                _ => None,
            })
    }

    /// The first response is not enough: it may come from a controller with the wrong directory.
    fn existing_cluster(&self) -> Option<&str> {
        let ids: Vec<&str> = self.members().map(|(_, id)| id).collect();
        let all_tried = self.servers.iter().all(|server| server.tried);
        ids.iter().copied().find(|id| {
            let count = ids.iter().filter(|other| *other == id).count();
            let is_own = self.own_cluster.as_deref() == Some(*id);
            2 * count > self.servers.len() || all_tried && count == ids.len() && !is_own
        })
    }

    /// Decides whether to found a cluster, which requires every controller to be unformatted.
    fn decide(&self) -> DiscoveryOutcome {
        let fresh = self.servers.iter().map(|server| match server.report {
            Some(ClusterReport::Unformatted(node)) => Some(node),
            _ => None,
        });
        let Some(mut fresh) = fresh.collect::<Option<Vec<NodeId>>>() else {
            return DiscoveryOutcome::Undecided;
        };
        fresh.extend((self.founder == Founder::Voter).then_some(self.node));
        fresh.sort_unstable();
        if let Some(twice) = fresh.windows(2).find(|two| two[0] == two[1]) {
            return DiscoveryOutcome::Refused(format!(
                "two of the configured controllers report node.id {}: give each node its own \
                 node.id, and list it once",
                twice[0]
            ));
        }
        match fresh.first() {
            Some(first) if *first == self.node && self.founder != Founder::Never => {
                DiscoveryOutcome::Found
            }
            _ => DiscoveryOutcome::Undecided,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_machine::WallMs;

    const NOW: Now = Now::new(Time(1_000_000_000), WallMs(0));

    fn at(port: u16) -> Endpoint {
        Endpoint {
            host: "localhost".into(),
            port,
        }
    }

    fn three(node: i32) -> ClusterDiscovery {
        let mut discovery =
            ClusterDiscovery::new(NodeId(node), Founder::IfListed, &[at(1), at(2), at(3)]);
        assert_eq!(discovery.due(NOW), [at(1), at(2), at(3)]);
        assert_eq!(discovery.deadline(), None);
        discovery
    }

    fn fresh(node: i32) -> Option<ClusterReport> {
        Some(ClusterReport::Unformatted(NodeId(node)))
    }

    #[test]
    fn lowest_node_id_founds_the_cluster_when_all_are_empty() {
        for (node, verdict) in [
            (4, DiscoveryOutcome::Found),
            (5, DiscoveryOutcome::Undecided),
        ] {
            let mut discovery = three(node);
            assert_eq!(
                discovery.on_response(NOW, &at(1), fresh(5)),
                DiscoveryOutcome::Undecided
            );
            assert_eq!(
                discovery.on_response(NOW, &at(2), fresh(4)),
                DiscoveryOutcome::Undecided
            );
            assert_eq!(discovery.on_response(NOW, &at(3), fresh(6)), verdict);
        }
    }

    #[test]
    fn wiped_node_waits_for_the_others_and_joins_their_cluster() {
        let mut discovery = three(1);
        discovery.on_response(NOW, &at(1), fresh(1));
        discovery.on_response(NOW, &at(2), fresh(2));
        assert_eq!(
            discovery.on_response(NOW, &at(3), None),
            DiscoveryOutcome::Undecided
        );
        assert_eq!(discovery.deadline(), Some(NOW.mono.after_ms(PAUSE_MS.0)));
        let there = Some(ClusterReport::Member("theirs".to_owned()));
        let joins = DiscoveryOutcome::Join("theirs".to_owned());
        assert_eq!(discovery.on_response(NOW, &at(3), there), joins);
    }

    #[test]
    fn controller_that_stops_responding_no_longer_counts_as_empty() {
        let mut discovery = three(1);
        discovery.on_response(NOW, &at(1), fresh(1));
        discovery.on_response(NOW, &at(2), fresh(2));
        discovery.on_response(NOW, &at(2), None);
        assert_eq!(
            discovery.on_response(NOW, &at(3), fresh(3)),
            DiscoveryOutcome::Undecided
        );
    }

    #[test]
    fn static_voter_founds_only_when_all_other_voters_are_empty() {
        let mut discovery = ClusterDiscovery::new(NodeId(1), Founder::Voter, &[at(2), at(3)]);
        assert_eq!(
            discovery.on_response(NOW, &at(2), fresh(2)),
            DiscoveryOutcome::Undecided
        );
        assert_eq!(
            discovery.on_response(NOW, &at(3), None),
            DiscoveryOutcome::Undecided
        );
        assert_eq!(
            discovery.on_response(NOW, &at(3), fresh(3)),
            DiscoveryOutcome::Found
        );
    }

    #[test]
    fn empty_node_joins_the_majority_when_controllers_disagree() {
        let of = |id: &str| Some(ClusterReport::Member(id.to_owned()));
        let mut discovery = three(4);
        assert_eq!(
            discovery.on_response(NOW, &at(1), of("other")),
            DiscoveryOutcome::Undecided
        );
        assert_eq!(
            discovery.on_response(NOW, &at(2), of("ours")),
            DiscoveryOutcome::Undecided
        );
        assert_eq!(
            discovery.on_response(NOW, &at(3), None),
            DiscoveryOutcome::Undecided
        );
        let joins = DiscoveryOutcome::Join("ours".to_owned());
        assert_eq!(discovery.on_response(NOW, &at(3), of("ours")), joins);
    }

    #[test]
    fn only_voter_keeps_checking_servers_that_are_down() {
        let of = |id: &str| Some(ClusterReport::Member(id.to_owned()));
        let mut check = ClusterDiscovery::checking(NodeId(1), "ours", &[at(1), at(2), at(3)]);
        check.on_response(NOW, &at(1), of("ours"));
        check.on_response(NOW, &at(2), None);
        assert_eq!(
            check.on_response(NOW, &at(3), None),
            DiscoveryOutcome::Undecided
        );
        check.on_response(NOW, &at(2), of("other"));
        let other = DiscoveryOutcome::Join("other".to_owned());
        assert_eq!(check.on_response(NOW, &at(3), of("other")), other);
    }

    #[test]
    fn duplicate_node_id_is_rejected() {
        let mut discovery = three(1);
        discovery.on_response(NOW, &at(1), fresh(1));
        discovery.on_response(NOW, &at(2), fresh(1));
        let verdict = discovery.on_response(NOW, &at(3), fresh(3));
        assert!(matches!(verdict, DiscoveryOutcome::Refused(why) if why.contains("node.id 1")));
    }
}
