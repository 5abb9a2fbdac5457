//! A fake socket backend with one connection, whose input is preloaded and whose output goes to a
//! channel. It shows that the driver works with any backend.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use bytes::{Buf, Bytes};
use ottla_conformance::echo::{Ask, Echo, Tell, frame};
use ottla_driver::{CallDone, CallId, NetCall, SendPart};
use ottla_io::{
    Accepted, Files, Finished, FromMachine, Host, Memory, MemoryFiles, OpenSockets, Range, Setup,
    Sockets,
};
use ottla_machine::{Conn, Dir};
use ottla_media::Media;

use super::machine::{range, told};

struct Pipe {
    /// The peer, until the machine has accepted it.
    caller: Option<Accepted>,
    /// No connection is accepted before this is set.
    is_open: Arc<AtomicBool>,
    said: Bytes,
    heard: Sender<Bytes>,
}

/// Creates a peer with this input, and the channel for its output.
fn pipe(said: Bytes, is_open: Arc<AtomicBool>) -> (OpenSockets, Receiver<Bytes>) {
    let (heard, hears) = channel();
    let caller = Some(Accepted {
        listener: 0,
        address: "a test".into(),
        token: 1,
    });
    let sockets = Pipe {
        caller,
        is_open,
        said,
        heard,
    };
    (Box::new(|_| Ok(Box::new(sockets))), hears)
}

impl Pipe {
    fn hear(&mut self, bytes: Bytes) -> usize {
        let len = bytes.len();
        self.heard.send(bytes).expect("the listener accepts");
        len
    }
}

impl Sockets for Pipe {
    fn submit(&mut self, _: CallId, call: NetCall, files: &mut dyn Files) -> Option<CallDone> {
        match call {
            // Once its input is exhausted, the peer stays connected.
            NetCall::Recv { .. } if self.said.is_empty() => None,
            NetCall::Recv { mut buf, room, .. } => {
                let len = room.min(self.said.len());
                buf.extend_from_slice(&self.said[..len]);
                self.said.advance(len);
                Some(CallDone::Received {
                    buf,
                    result: Ok(len),
                })
            }
            NetCall::Send { parts, .. } => {
                let bytes = match parts[0] {
                    SendPart::Bytes(ref bytes) => bytes.clone(),
                    SendPart::Range { file, at, len, .. } => match files.range(file, at, len) {
                        Ok(Range::Bytes(bytes)) => bytes,
                        other => panic!("the files are in memory: {other:?}"),
                    },
                };
                let result = Ok(self.hear(bytes));
                Some(CallDone::Sent { parts, result })
            }
            NetCall::Connect { .. } => panic!("no outbound connection is expected"),
            NetCall::CloseConn { .. } => Some(CallDone::Plain(Ok(()))),
        }
    }

    fn reap(&mut self, _: &mut dyn Files, _: usize, _: &mut Vec<Finished>) {}

    fn accepted(&mut self) -> Option<Accepted> {
        let is_open = self.is_open.load(Ordering::Acquire);
        is_open.then(|| self.caller.take()).flatten()
    }

    fn adopt(&mut self, _: u64, _: Conn) {}

    fn is_ready(&self) -> bool {
        false
    }
}

#[test]
fn machine_runs_on_a_custom_socket_backend() {
    let memory = Memory::new(Media::volatile(1 << 20));
    let files = MemoryFiles::open(&memory, vec![(Dir(0), String::new())]).expect("a directory");
    let (wrote, read) = (frame(b"Wover no network"), range(4, 16));
    let is_open = Arc::new(AtomicBool::new(false));
    let (sockets, hears) = pipe([wrote.clone(), read].concat().into(), is_open.clone());
    let host = Host::start("pipe").expect("a host");
    let setup = Setup {
        sockets,
        files: Box::new(files),
        notes: Box::new(|_| {}),
    };
    let handle = host.add(Echo::default(), setup);
    assert!(handle.send(Ask::Start));
    assert_eq!(told(&handle), FromMachine::Reply(Tell::Ready));
    is_open.store(true, Ordering::Release);
    assert!(handle.send(Ask::Wake(Duration::ZERO)));
    let expected = [&wrote[..], &frame(b"Wover no network")].concat();
    let mut heard = Vec::new();
    while heard.len() < expected.len() {
        heard.extend_from_slice(&hears.recv().expect("the machine responds"));
    }
    assert_eq!(heard, expected);
}
