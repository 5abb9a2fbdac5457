//! An echo client that resends unacknowledged requests on a new connection after a timeout, and an
//! echo server whose disk survives a crash.

use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use bytes::Bytes;
use ottla_machine::Dir;
use ottla_media::Opening;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::clock::Clock;
use crate::driver::{Driver, Resources};
use crate::echo::{Ask, Echo, frame};
use crate::files::Files;
use crate::handle::{Handle, Shared};
use crate::listen::Listener;
use crate::load::Offload;
use crate::memory::{Memory, MemoryFiles};
use crate::network::{Stream, half_close};
use crate::pool::Pool;
use crate::tcp::threaded_tcp;

/// How long a client waits for a connection or a response.
const TIMEOUT: Duration = Duration::from_millis(300);

/// The request with this `number` of client `who`. Requests are unique and vary in length.
pub(crate) fn request(who: u64, number: u64) -> Bytes {
    let text = format!("W{who}.{number};");
    let length = text.len() + (number * 577 % 5000) as usize;
    frame(&text.bytes().cycle().take(length).collect::<Vec<u8>>())
}

/// Sends `count` pipelined requests until each has been echoed in order. Then half-closes the
/// connection and waits for the server to close its end.
pub(crate) async fn call(who: u64, count: u64, server: &str) {
    let mut acked = 0;
    // A connection may fail at any time; `talk` has checked every response that arrived.
    while talk(who, count, server, &mut acked).await.is_err() {
        sleep(Duration::from_millis(20)).await;
    }
}

async fn talk(who: u64, count: u64, server: &str, acked: &mut u64) -> io::Result<()> {
    let mut stream = timeout(TIMEOUT, Stream::connect((server, 9))).await??;
    while *acked < count {
        let numbers = *acked..count.min(*acked + 1 + *acked % 4);
        let requests: Vec<Bytes> = numbers.map(|number| request(who, number)).collect();
        for request in &requests {
            timeout(TIMEOUT, stream.write_all(request)).await??;
        }
        stream.flush().await?;
        for request in requests {
            let mut response = vec![0; request.len()];
            timeout(TIMEOUT, stream.read_exact(&mut response)).await??;
            assert!(
                response == request,
                "client {who}: response {acked} does not match its request"
            );
            *acked += 1;
        }
    }
    half_close(stream, TIMEOUT).await
}

/// The network threads of a seed: none, or some that take connections at once or under load.
fn offload(seed: u64) -> Offload {
    Offload {
        threads: (seed % 4) as usize,
        busy_bytes: [0, 0, 600][(seed % 3) as usize],
    }
}

/// Starts the echo machine and its driver.
pub(crate) fn serve(
    memory: &Memory,
    listener: Listener,
    seed: u64,
) -> (Driver<Echo>, Handle<Echo>) {
    let shared = Arc::new(Shared::new());
    let (replies, receiver) = channel();
    let (remains, remaining) = channel();
    let files = MemoryFiles::open(memory, vec![(Dir(0), String::new())]);
    let mut files = Box::new(files.expect("a directory"));
    files.wake_by(shared.notifier.clone());
    let sockets = threaded_tcp(vec![listener], "server", offload(seed))(shared.notifier.clone());
    let resources = Resources {
        files,
        sockets: sockets.expect("a listener"),
        notes: Box::new(|_| {}),
        job_threads: Rc::new(Pool::new("work".into(), 1)),
        clock: Clock::start(),
        shared: shared.clone(),
        replies,
        remains,
    };
    let handle = Handle::new(shared, receiver, remaining);
    assert!(handle.send(Ask::Start));
    (Driver::new(Echo::default(), resources), handle)
}

/// The frames that the machine has stored.
pub(crate) fn stored(memory: &Memory) -> BTreeSet<Bytes> {
    let mut media = memory.media();
    let file = media
        .open("echo", Opening::default())
        .expect("the machine made it");
    let mut bytes = media
        .read(file.node, 0, file.len as usize)
        .expect("its bytes");
    media.close(file.node);
    let mut frames = BTreeSet::new();
    while bytes.len() >= 4 {
        let length = u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize;
        frames.insert(bytes.split_to(4 + length));
    }
    frames
}
