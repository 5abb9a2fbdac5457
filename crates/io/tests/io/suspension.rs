//! A process that was suspended reads the heartbeats in its socket buffers before its timers run.
//! The machine runs in a child process, which the test suspends.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_io::{Host, NoFiles, Offload, Setup, bind, threaded_tcp};
use ottla_machine::{Conn, Effects, Event, Inspect, Machine, NoJob, Now, Time, Want};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

use super::backends::always;
use super::machine::client;

const TEST: &str = "io::suspension::heartbeat_sent_during_a_suspension_keeps_its_session";

/// The child's number of network threads.
const THREADS: &str = "OTTLA_IO_THREADS";

const SESSION: Duration = Duration::from_millis(200);

/// Echoes heartbeats, and sends `E` when none has arrived for a session timeout.
#[derive(Default)]
struct Session(Option<(Conn, Time)>);

impl Machine for Session {
    type Command = ();
    type Reply = ();
    type Job = NoJob;

    fn step(&mut self, now: Now, event: Event<Session>, fx: &mut Effects<Session>) {
        let conn = match event {
            Event::Opened(conn, _) => conn,
            Event::Received(conn, heartbeat) => {
                self.0 = Some((conn, now.mono.after(SESSION)));
                fx.send(conn, heartbeat.into());
                conn
            }
            _ => return,
        };
        let (carry, least, most) = (Bytes::new(), 1, 1);
        fx.receive(conn, Want { carry, least, most });
    }

    fn settle(&mut self, now: Now, fx: &mut Effects<Session>) {
        if let Some((conn, _)) = self.0.take_if(|(_, end)| *end <= now.mono) {
            fx.send(conn, Bytes::from_static(b"E").into());
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.0.map(|(_, end)| end)
    }

    fn inspect(&self, _: &mut dyn Inspect) {}
}

/// Prints the address, and serves until standard input ends.
fn serve(offload: Offload) {
    let listener = bind("127.0.0.1:0").expect("a port");
    eprintln!("{}", listener.address());
    let setup = Setup {
        sockets: threaded_tcp(vec![listener], "test", offload),
        files: Box::new(NoFiles),
        notes: Box::new(|_| {}),
    };
    let host = Host::start("test").expect("a host");
    let _handle = host.add(Session::default(), setup);
    std::io::stdin().read_to_end(&mut Vec::new()).expect("EOF");
}

/// Kills the child on drop, even while it is suspended.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().expect("the child is killed");
        self.0.wait().expect("the child exits");
    }
}

#[test]
fn heartbeat_sent_during_a_suspension_keeps_its_session() {
    if let Ok(threads) = std::env::var(THREADS) {
        return serve(always(threads.parse().expect("a number")));
    }
    for threads in ["0", "1"] {
        let child = Command::new(std::env::current_exe().expect("this program"))
            .args([TEST, "--exact", "--nocapture"])
            .env(THREADS, threads)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn();
        let mut server = Server(child.expect("a process"));
        let output = server.0.stderr.as_mut().expect("a pipe");
        let address = BufReader::new(output).lines().next().expect("a line");
        let address = address.expect("text").parse().expect("an address");
        let pid = Pid::from_child(&server.0);
        let mut rounds = 0;
        while rounds < 3 {
            let (mut stream, mut response) = (client(address), [0]);
            let start = Instant::now();
            stream.write_all(b"1").expect("sent");
            stream.read_exact(&mut response).expect("a response");
            kill_process(pid, Signal::STOP).expect("suspended");
            waitpid(Some(pid), WaitOptions::UNTRACED).expect("the child stops");
            // Otherwise the session may have expired before the suspension.
            let was_in_time = start.elapsed() < SESSION / 2;
            stream.write_all(b"2").expect("sent");
            std::thread::sleep(SESSION);
            kill_process(pid, Signal::CONT).expect("resumed");
            stream.read_exact(&mut response).expect("a response");
            if was_in_time {
                assert_eq!(&response, b"2", "with {threads} network threads");
                rounds += 1;
            }
        }
    }
}
