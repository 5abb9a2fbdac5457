//! Generates the steps of an application. Each kind is off in half of the applications.

use ottla_protocol::ApiKey;

use crate::draw::Stream;
use crate::script::applications::{Action, Application, Program, SeekTarget, Step, Topic};
use crate::script::{MS, SECOND, Script, US};

/// Generates an action, given the topics of the run.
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
const ADD_PARTITION: Kind = |_, _| Action::AddPartition(Topic::Input);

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
    to: match stream.below(8) {
        0 => SeekTarget::Latest,
        1 => SeekTarget::Committed,
        2 => SeekTarget::Earliest,
        3 => SeekTarget::Ago(stream.size(1, 4_000) as u32),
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
    let is_member = application.setting("group.id").is_some();
    let mut topics = topics.to_vec();
    // The broker does not end a transaction in a topic that was deleted.
    topics.retain(|it| *it != Topic::Output && !(is_transactional && *it == Topic::Recreated));
    let mut actions = Vec::new();
    for (kind, least, most) in kinds(script, application, &topics) {
        if 0 < least || stream.coin() {
            let count = stream.within(least.max(1), most);
            actions.extend((0..count).map(|_| kind(stream, &topics)));
        }
    }
    let mut keys = vec![ApiKey::Metadata];
    keys.extend(
        PRODUCER_KEYS
            .iter()
            .filter(|_| application.program == Program::Producer),
    );
    keys.extend(TRANSACTION_KEYS.iter().filter(|_| is_transactional));
    match application.program {
        Program::Worker { .. } => keys.extend(SHARE_KEYS),
        _ => keys.extend(GROUP_KEYS.iter().filter(|_| is_member)),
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

/// The kinds of action of an application, with their least and greatest counts.
fn kinds(script: &Script, application: &Application, topics: &[Topic]) -> Vec<(Kind, u64, u64)> {
    let mut kinds = vec![(CRASH, 0, 2), (FREEZE, 0, 1), (STALL, 0, 2), (CLOSE, 0, 2)];
    match application.program {
        Program::Operator(_) => {
            kinds = vec![(ADD_PARTITION, 0, 2)];
            kinds.extend(script.is_cluster().then_some((MOVE_LEADER, 0, 10)));
            kinds.extend(
                topics
                    .contains(&Topic::Recreated)
                    .then_some((RECREATE, 1, 2)),
            );
        }
        Program::Producer => {
            kinds.extend([(SEND, 10, 50), (FLUSH, 0, 6)]);
            if application.setting("transactional.id").is_some() {
                kinds.extend([(COMMIT, 5, 25), (ABORT, 0, 10), (CANCEL, 0, 6)]);
            }
        }
        Program::Consumer { .. } => {
            kinds.extend([(SEEK, 0, 10), (PAUSE, 0, 10), (PUT_BACK, 0, 10)]);
            if application.setting("group.id").is_some() {
                kinds.extend([(COMMIT, 0, 8), (CANCEL, 0, 8)]);
            }
        }
        Program::Pool(_) => kinds.extend([(COMMIT, 0, 12), (CLOSE, 0, 3)]),
        Program::Worker { .. } => kinds.extend([(COMMIT, 2, 20), (CANCEL, 0, 4), (CLOSE, 0, 4)]),
        Program::Processor { .. } => kinds.extend([(ABORT, 0, 6), (CANCEL, 0, 10), (STALL, 0, 2)]),
    }
    kinds
}
