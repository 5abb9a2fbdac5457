//! Tests of the handover to network threads, at moments that a machine cannot choose.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use ottla_driver::limits::SLICES;
use ottla_driver::{CallDone, SendPart};
use tokio::runtime::{Builder, Runtime};

use super::*;
use crate::files::NoFiles;
use crate::transfer::{Receiving, Sending};

const TIMEOUT: Duration = Duration::from_secs(60);
const CONN: Conn = Conn(2);

struct Fixture {
    local: Connections,
    threads: NetworkThreads,
    runtime: Runtime,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture {
            local: Connections::new(Arc::default()),
            threads: NetworkThreads::new("test".into(), 2, Arc::default()),
            runtime: Builder::new_current_thread().enable_io().build().unwrap(),
        }
    }

    /// Opens a connection on the machine's thread, and returns the peer's end.
    fn connect(&mut self, conn: Conn) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        peer.set_read_timeout(Some(TIMEOUT)).unwrap();
        let (stream, _) = listener.accept().unwrap();
        stream.set_nonblocking(true).unwrap();
        let _entered = self.runtime.enter();
        let stream = crate::stream::attach(stream).unwrap();
        let session = None;
        self.local.insert(conn, Link { stream, session }, None);
        peer
    }

    fn hand_over(&mut self, conn: Conn) {
        self.threads.take(conn, &mut self.local, || true);
    }

    /// Returns the results that the threads have once they have caught up.
    fn catch_up(&mut self) -> Vec<Finished> {
        let pending = Arc::new(CatchUp(Arc::default()));
        self.threads.catch_up(&pending);
        let start = Instant::now();
        while Arc::strong_count(&pending) > 1 {
            assert!(start.elapsed() < TIMEOUT, "the threads never caught up");
            std::thread::yield_now();
        }
        let mut finished = Vec::new();
        self.threads.reap(&mut finished);
        finished
    }
}

fn receive(least: usize) -> Transfer {
    Transfer::Receive(Receiving {
        buf: BytesMut::new(),
        least,
        room: 100,
        got: 0,
    })
}

fn send(parts: usize) -> Transfer {
    let parts = vec![SendPart::Bytes(Bytes::from_static(b"x")); parts];
    Transfer::Send(Sending::new(parts, false, &mut NoFiles).unwrap())
}

#[test]
fn send_that_a_thread_has_not_started_is_canceled_by_a_close() {
    let mut fixture = Fixture::new();
    let mut peer = fixture.connect(CONN);
    fixture.hand_over(CONN);
    fixture.catch_up();
    assert!(fixture.threads.submit(CONN, CallId(1), send(1)).is_none());
    fixture.threads.close(CONN);
    fixture.threads.dispatch();
    assert_eq!(peer.read_to_end(&mut Vec::new()).unwrap(), 0);
}

#[test]
fn pending_receive_moves_with_its_connection_and_completes_once_per_frame() {
    let mut fixture = Fixture::new();
    let mut peer = fixture.connect(CONN);
    assert_eq!(fixture.local.submit(CONN, CallId(1), receive(6)), None);
    fixture.hand_over(CONN);
    peer.write_all(b"abc").unwrap();
    assert_eq!(fixture.catch_up(), []);
    peer.write_all(b"def").unwrap();
    let (start, mut finished) = (Instant::now(), Vec::new());
    while finished.is_empty() && start.elapsed() < TIMEOUT {
        finished = fixture.catch_up();
    }
    let (buf, result) = (BytesMut::from("abcdef"), Ok(6));
    assert_eq!(finished, [(CallId(1), CallDone::Received { buf, result })]);
}

#[test]
fn connections_go_to_the_least_loaded_thread() {
    let mut fixture = Fixture::new();
    let loads = |fixture: &Fixture| -> Vec<usize> {
        let threads = fixture.threads.threads.iter();
        threads.map(|thread| thread.connections).collect()
    };
    let add = |fixture: &mut Fixture, conn| {
        fixture.connect(Conn(conn));
        fixture.hand_over(Conn(conn));
    };
    add(&mut fixture, 2);
    fixture.threads.close(Conn(2));
    add(&mut fixture, 4);
    assert_eq!(loads(&fixture), [1], "an unused thread is reused");
    for conn in [6, 8, 10] {
        add(&mut fixture, conn);
    }
    assert_eq!(loads(&fixture), [2, 2]);
}

#[test]
fn connection_stays_if_no_thread_may_start() {
    let mut fixture = Fixture::new();
    fixture.connect(CONN);
    fixture.threads.take(CONN, &mut fixture.local, || false);
    assert_eq!(
        (fixture.local.count(), fixture.threads.connections()),
        (1, 0)
    );
}

#[test]
#[should_panic(expected = "a network thread panicked")]
fn panic_on_a_thread_reaches_the_machine() {
    let mut fixture = Fixture::new();
    let _peer = fixture.connect(CONN);
    fixture.hand_over(CONN);
    let too_many_parts = send(SLICES.most() + 1);
    fixture.threads.submit(CONN, CallId(1), too_many_parts);
    fixture.threads.dispatch();
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        fixture.threads.reap(&mut Vec::new());
        std::thread::yield_now();
    }
}
