//! The planted bugs that need several brokers: `tests/brokers.rs` finds them in a world of three to five, where each run takes a fraction of a second.

use crate::planted::Planted;

/// All of them.
pub const PLANTED_IN_CLUSTERS: &[Planted] = &[
    Planted {
        id: "parted-log-not-cut",
        mechanism: "a follower keeps what its leader does not have",
        source: "KIP-101",
        seen: "copies of one partition differ, or one is never in sync again",
        needs: "a leader that was away with records that nobody else had",
    },
    Planted {
        id: "followers-know-no-producers",
        mechanism: "a follower does not remember whose batches it copies",
        source: "ours, KAFKA-9892 class",
        seen: "what an idempotent producer sends again is there twice; transactions that never end",
        needs: "a new leader",
    },
    Planted {
        id: "promise-of-a-parted-log",
        mechanism: "a follower whose log has to be cut first is taken to have what it is about to cut off",
        source: "ours, found in this world",
        seen: "records that were acknowledged to acks=all are gone",
        needs: "a leader that was away with records that nobody else had",
    },
    Planted {
        id: "any-replica-elected",
        mechanism: "a partition whose in-sync replicas are gone is led by whoever is there",
        source: "unclean.leader.election.enable, where nobody has asked for it",
        seen: "records that were acknowledged to acks=all are gone",
        needs: "a replica that was not in sync, alone",
    },
    Planted {
        id: "deletion-answered-before-copies",
        mechanism: "DeleteRecords is answered before the copies in sync have heard of it",
        source: "ours",
        seen: "records that were deleted are there again under another leader",
        needs: "a leader that dies right after an answer",
    },
    Planted {
        id: "members-behind-not-waited-for",
        mechanism: "the high watermark passes members of the ISR that are behind it",
        source: "ours, R2 of the leader",
        seen: "records that were acknowledged to acks=all are gone",
        needs: "a leader that dies before the others have its last records",
    },
    Planted {
        id: "committed-by-too-few",
        mechanism: "the high watermark moves while fewer than min.insync.replicas are in sync, and who has left the ISR may still lead",
        source: "KAFKA-15583, KIP-966",
        seen: "records that were acknowledged to acks=all are gone",
        needs: "a leader that is left alone, and then dies",
    },
    Planted {
        id: "fetched-on-before-it-is-durable",
        mechanism: "a follower fetches on before what it has is synced, and the leader takes that for a promise",
        source: "KAFKA-10533, of partitions",
        seen: "records that were acknowledged to acks=all are gone",
        needs: "a power cut of several nodes",
    },
    Planted {
        id: "new-controller-expects-nobody",
        mechanism: "a new controller gives no session to the brokers that it finds",
        source: "KAFKA-18138",
        seen: "partitions are led by a broker that is gone",
        needs: "a controller and a broker that die one after the other",
    },
    Planted {
        id: "leaderless-although-a-replica-is-back",
        mechanism: "a replica that may lead comes back, and nobody is elected",
        source: "ours, KAFKA-19522 class",
        seen: "a partition without a leader while all its copies are there",
        needs: "all in-sync replicas gone for a while",
    },
    Planted {
        id: "undone-epoch-kept",
        mechanism: "a follower keeps the leader epoch of batches that found no room, and refuses the older ones before them",
        source: "ours, found in this world; KAFKA-10706 class",
        seen: "a copy is never in sync again although its disk has room",
        needs: "a follower's disk that is full while another leader is elected",
    },
    Planted {
        id: "producers-kept-over-a-gap",
        mechanism: "a follower that begins anew at its leader's log start remembers the producers of what it had before",
        source: "ours, KAFKA-12153 class",
        seen: "a transaction that ended long ago holds up readers of committed records when that copy leads",
        needs: "a follower that is away while records are deleted beyond its end",
    },
];
