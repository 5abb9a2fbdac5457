//! Generates the steps of an application. It may take every kind of step that its clients' APIs
//! allow, and each optional kind is off in half of the applications.

use ottla_protocol::ApiKey;

use crate::draw::Stream;
use crate::script::applications::{Action, Application, Naming, Program, SeekTarget, Step, Topic};
use crate::script::{MS, SECOND, Script, US};

/// Generates an action, given the topics that it may concern.
type Kind = fn(&mut Stream, &[Topic]) -> Action;

const CRASH: Kind = |stream, _| Action::Crash(stream.size(MS, 3 * SECOND));
const FREEZE: Kind = |stream, _| Action::Freeze(stream.size(200 * MS, 8 * SECOND));
const STALL: Kind = |stream, _| Action::Stall(stream.size(100 * MS, 6 * SECOND));
const CLOSE: Kind = |stream, _| Action::Close(stream.size(MS, 10 * SECOND));
const FLUSH: Kind = |_, _| Action::Flush;
const COMMIT: Kind = |_, _| Action::Commit;
const CANCEL: Kind = |stream, _| Action::CancelCommit(stream.size(100 * US, 100 * MS));
const ABORT: Kind = |_, _| Action::Abort;
const PUT_BACK: Kind = |stream, _| Action::PutBack(stream.below(20) as u32);
const RECREATE: Kind = |_, _| Action::Recreate;
const ADD_PARTITION: Kind = |stream, topics| Action::AddPartition(*stream.pick(topics));
const COMMIT_NOWAIT: Kind = |_, _| Action::CommitNowait;
const FAIL_REBALANCE: Kind = |_, _| Action::FailRebalance;
const UNSUBSCRIBE: Kind = |stream, _| Action::Unsubscribe(stream.size(100 * US, 2 * SECOND));
const AWAIT_READY: Kind = |stream, _| Action::AwaitReady(stream.size(50 * MS, 2 * SECOND));
const SEND_BEYOND: Kind = |stream, topics| Action::SendBeyond(*stream.pick(topics));

const SUBSCRIBE: Kind = |stream, _| Action::Subscribe {
    mask: stream.bits() as u8,
    naming: *stream.pick(&[Naming::Topics, Naming::Pattern, Naming::Partitions]),
    lasts: stream.size(MS, 3 * SECOND),
};

const COMMIT_OFFSET: Kind = |stream, _| Action::CommitOffset {
    nth: stream.below(100) as u32,
    back: stream.size(1, 16) as u32 - 1,
};

const DELETE_RECORDS: Kind = |stream, topics| Action::DeleteRecords {
    topic: *stream.pick(topics),
    keeps: stream.size(1, 32) as u32 - 1,
};

/// The records fit into the smallest `buffer.memory`.
const SEND_TOGETHER: Kind = |stream, topics| Action::SendTogether {
    topic: *stream.pick(topics),
    count: stream.within(2, 4) as u32,
    bytes: stream.size(8, 180) as u32,
};

const MOVE_LEADER: Kind = |stream, _| Action::MoveLeader {
    nth: stream.below(100) as u32,
    first: stream.below(5) as u32,
};

const PAUSE: Kind = |stream, _| Action::Pause {
    nth: stream.below(100) as u32,
    lasts: stream.size(US, 2 * SECOND),
};

const SEEK: Kind = |stream, _| Action::Seek {
    nth: stream.below(100) as u32,
    to: match stream.below(10) {
        0 => SeekTarget::Latest,
        1 => SeekTarget::Committed,
        2 => SeekTarget::Earliest,
        3 => SeekTarget::Ago(stream.size(1, 4_000) as u32),
        4 | 5 => SeekTarget::Forward(stream.size(1, 32) as u32),
        _ => SeekTarget::Back(stream.size(1, 32) as u32 - 1),
    },
};

const SEND: Kind = |stream, topics| Action::Send {
    topic: *stream.pick(topics),
    nth: stream.coin().then(|| stream.below(100) as u32),
    count: stream.size(1, 16) as u32,
    bytes: stream.size(8, 600) as u32,
};

const PRODUCER_KEYS: [ApiKey; 3] = [ApiKey::Produce; 3];
const TRANSACTION_KEYS: [ApiKey; 7] = [
    ApiKey::Produce,
    ApiKey::EndTxn,
    ApiKey::EndTxn,
    ApiKey::EndTxn,
    ApiKey::AddPartitionsToTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::InitProducerId,
];
const GROUP_KEYS: [ApiKey; 5] = [
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::Heartbeat,
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
];

const SHARE_KEYS: [ApiKey; 3] = [
    ApiKey::ShareGroupHeartbeat,
    ApiKey::ShareFetch,
    ApiKey::ShareAcknowledge,
];

/// The steps of an application, in time order.
pub(super) fn steps(
    stream: &mut Stream,
    script: &Script,
    application: &Application,
    topics: &[Topic],
) -> Vec<Step> {
    let is_transactional = application.setting("transactional.id").is_some();
    let has_group = application.setting("group.id").is_some();
    let mut topics = topics.to_vec();
    // The broker does not end a transaction in a topic that was deleted.
    topics.retain(|it| *it != Topic::Output && !(is_transactional && *it == Topic::Recreated));
    let mut actions = Vec::new();
    for (kind, least, most, api) in KINDS {
        let Some(topics) = api.topics(script, application, &topics) else {
            continue;
        };
        if 0 < least || stream.coin() {
            let count = stream.within(least.max(1), most);
            actions.extend((0..count).map(|_| kind(stream, &topics)));
        }
    }
    let mut keys = vec![ApiKey::Metadata];
    if application.program == Program::Producer {
        keys.extend(PRODUCER_KEYS);
    }
    keys.extend(TRANSACTION_KEYS.iter().filter(|_| is_transactional));
    match application.program {
        Program::Worker { .. } => keys.extend(SHARE_KEYS),
        _ => keys.extend(GROUP_KEYS.iter().filter(|_| has_group)),
    }
    for _ in 0..stream.size(1, 12) - 1 {
        actions.push(Action::Delay {
            key: stream.pick(&keys).code(),
            delay: stream.size(4 * MS, 4 * SECOND),
            resets: !stream.one_in(4),
        });
    }
    let step = |what| Step {
        at: stream.within(application.start, script.horizon),
        what,
    };
    let mut steps: Vec<Step> = actions.into_iter().map(step).collect();
    steps.sort_by_key(|step| step.at);
    steps
}

/// What an application needs for a kind of step.
#[derive(Clone, Copy)]
enum Api {
    /// Any program but the operator, which has to keep the topics in existence.
    Process,
    /// A producer that makes up its records.
    Records,
    Producer,
    Transactions,
    /// A consumer of either kind.
    Subscription,
    /// A consumer that is not in a share group.
    Positions,
    /// A consumer of either kind whose records no transaction consumes.
    Polls,
    /// A consumer of either kind that commits outside transactions.
    Commits,
    /// The same, but not in a share group.
    Offsets,
    /// An admin client, and a topic that is never recreated.
    Topics,
    /// The same, with a `cleanup.policy` that allows deletions.
    Deletions,
    /// An admin client of several brokers.
    Replicas,
    /// An admin client, and [`Topic::Recreated`].
    Recreation,
}

/// Each kind of step, with its least and greatest count.
const KINDS: [(Kind, u64, u64, Api); 26] = [
    (CRASH, 0, 2, Api::Process),
    (FREEZE, 0, 1, Api::Process),
    (STALL, 0, 2, Api::Process),
    (CLOSE, 0, 3, Api::Process),
    (SEND, 10, 50, Api::Records),
    (SEND_TOGETHER, 0, 20, Api::Records),
    (SEND_BEYOND, 0, 2, Api::Records),
    (FLUSH, 0, 6, Api::Producer),
    (COMMIT, 5, 25, Api::Transactions),
    (ABORT, 0, 10, Api::Transactions),
    (CANCEL, 0, 8, Api::Transactions),
    (SUBSCRIBE, 0, 4, Api::Subscription),
    (AWAIT_READY, 0, 3, Api::Subscription),
    (UNSUBSCRIBE, 0, 2, Api::Positions),
    (SEEK, 0, 12, Api::Positions),
    (PAUSE, 0, 10, Api::Positions),
    (PUT_BACK, 0, 10, Api::Polls),
    (COMMIT, 0, 16, Api::Commits),
    (CANCEL, 0, 8, Api::Commits),
    (COMMIT_NOWAIT, 0, 12, Api::Offsets),
    (COMMIT_OFFSET, 0, 8, Api::Offsets),
    (FAIL_REBALANCE, 0, 4, Api::Offsets),
    (ADD_PARTITION, 0, 3, Api::Topics),
    (DELETE_RECORDS, 0, 6, Api::Deletions),
    (MOVE_LEADER, 0, 10, Api::Replicas),
    (RECREATE, 1, 2, Api::Recreation),
];

impl Api {
    /// The topics for the steps of this kind, or `None` if the application cannot take them. It may
    /// send to the topics in `writable`.
    fn topics(self, script: &Script, it: &Application, writable: &[Topic]) -> Option<Vec<Topic>> {
        let program = &it.program;
        let created = it.created_topics();
        let is_processor = matches!(program, Program::Processor { .. });
        let is_worker = matches!(program, Program::Worker { .. });
        let consumes = created.is_empty() && *program != Program::Producer;
        let commits = it.setting("group.id").is_some() && !is_processor;
        let is_allowed = match self {
            Api::Process => created.is_empty(),
            Api::Records => *program == Program::Producer,
            Api::Producer => *program == Program::Producer || is_processor,
            Api::Transactions => it.setting("transactional.id").is_some(),
            Api::Subscription => consumes,
            Api::Positions => consumes && !is_worker,
            Api::Polls => consumes && !is_processor,
            Api::Commits => commits,
            Api::Offsets => commits && !is_worker,
            Api::Replicas => !created.is_empty() && script.is_cluster(),
            Api::Recreation => created.iter().any(|it| it.topic == Topic::Recreated),
            Api::Topics | Api::Deletions => {
                let stable = created.iter().filter(|it| it.topic != Topic::Recreated);
                let fit =
                    stable.filter(|it| matches!(self, Api::Topics) || it.has_policy("delete"));
                let topics: Vec<Topic> = fit.map(|it| it.topic).collect();
                return (!topics.is_empty()).then_some(topics);
            }
        };
        is_allowed.then(|| writable.to_vec())
    }
}
