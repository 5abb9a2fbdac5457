//! Runs transcripts. The input lines are `> effect`, `= number result`, `accept` and `turn`. Each
//! is followed by its expected output: `< number call` and `! event`. Calls are numbered in order,
//! and `#n` names an operation.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use ottla_driver::{
    CallDone, CallId, DriverCore, Errno, FileCall, Lane, NetCall, Opened, Outcome, Path, SendError,
    SendPart, Syscall,
};
use ottla_machine::{
    CloseMode, Conn, Dir, DirEntry, DiskOp, DiskOutput, Effect, Endpoint, File, Kind, Machine,
    Mode, Name, NoJob, Op, Owner, Part, Parts, Switch, Want,
};

/// A machine that exists only to give the effects a type.
struct Nobody;

impl Machine for Nobody {
    type Command = ();
    type Reply = ();
    type Job = NoJob;

    fn step(
        &mut self,
        _: ottla_machine::Now,
        _: ottla_machine::Event<Nobody>,
        _: &mut ottla_machine::Effects<Nobody>,
    ) {
    }

    fn settle(&mut self, _: ottla_machine::Now, _: &mut ottla_machine::Effects<Nobody>) {}

    fn deadline(&self) -> Option<ottla_machine::Time> {
        None
    }

    fn inspect(&self, _: &mut dyn ottla_machine::Inspect) {}

    /// Operations from #90 on are express.
    fn express_lane(op: ottla_machine::Op) -> Option<u8> {
        (90 <= op.seq).then_some(0)
    }
}

/// Plays a transcript and checks its output.
pub fn play(script: &str) {
    play_with(DriverCore::new([Dir(0)], Switch::default()), script);
}

/// Like `play`, with the given driver core.
pub fn play_with(core: DriverCore, script: &str) {
    let mut player = Player {
        core,
        calls: BTreeMap::new(),
        next: 1,
        out: Vec::new(),
    };
    let mut wanted: Vec<String> = Vec::new();
    for line in script.lines().map(str::trim) {
        if line.is_empty() || line.starts_with("--") {
            continue;
        }
        wanted.push(line.into());
        if !line.starts_with(['<', '!']) {
            player.out.push(line.into());
            player.act(line);
        }
    }
    let (played, wanted) = (player.out.join("\n"), wanted.join("\n"));
    assert!(played == wanted, "played:\n{played}\n\nwanted:\n{wanted}\n");
}

struct Player {
    core: DriverCore,
    calls: BTreeMap<u64, (CallId, Syscall)>,
    next: u64,
    out: Vec<String>,
}

impl Player {
    fn act(&mut self, line: &str) {
        match line.split_once(' ') {
            Some((">", effect)) => {
                let effect: Effect<Nobody> = effect_of(effect);
                assert!(self.core.take(effect).is_none());
                // Effects joined by a plus are all accepted before any call is made.
                if line.ends_with(" +") {
                    return;
                }
            }
            Some(("=", answer)) => self.answer(answer),
            None if line == "accept" => {
                self.core.accepted(3, "peer".into());
            }
            None if line == "turn" => self.core.turn(),
            _ => panic!("unrecognized line {line:?}"),
        }
        while let Some((id, call)) = self.core.next_call() {
            self.out
                .push(format!("< {} {}", self.next, call_text(&call)));
            self.calls.insert(self.next, (id, call));
            self.next += 1;
        }
        while let Some((_, file)) = self.core.next_promotion() {
            self.out.push(format!("< promote p{}", file.0));
        }
        while let Some(event) = self.core.event() {
            self.out.push(format!("! {}", event_text(&event)));
        }
    }

    fn answer(&mut self, answer: &str) {
        let (number, what) = answer.split_once(' ').expect("a call number and a result");
        let (id, call) = self
            .calls
            .remove(&number.parse().expect("a number"))
            .expect("an outstanding call");
        self.core.back(id, done_of(call, what));
    }
}

fn effect_of(text: &str) -> Effect<Nobody> {
    let words: Vec<&str> = text.trim_end_matches(" +").split(' ').collect();
    let conn = |word: &str| Conn(word[1..].parse().expect("a connection"));
    match words[..] {
        ["receive", to, least, most, ref carry @ ..] => Effect::Receive(
            conn(to),
            Want {
                carry: Bytes::from(carry.concat()),
                least: least.parse().expect("bytes"),
                most: most.parse().expect("bytes"),
            },
        ),
        ["send", to, ref parts @ ..] => Effect::Send(conn(to), parts_of(parts)),
        ["end", of, "drained"] => Effect::Close(conn(of), CloseMode::Drained),
        ["end", of, "now"] => Effect::Close(conn(of), CloseMode::Now),
        ["connect", name, host] => {
            let (host, port) = (host.into(), 9);
            Effect::Connect(
                conn(name),
                Endpoint { host, port },
                ottla_machine::Transport::Plaintext,
            )
        }
        [ref words @ .., op] => {
            let owner = Owner {
                part: 1,
                slot: 2,
                generation: 3,
            };
            let op = owner.op(op[1..].parse().expect("an operation"));
            Effect::Disk(op, disk_of(words))
        }
        [] => panic!("no effect"),
    }
}

fn parts_of(words: &[&str]) -> Parts {
    let mut parts = Parts::default();
    for word in words {
        parts.push(match word.split_once('@') {
            None => Part::Bytes(Bytes::from((*word).to_owned())),
            Some((file, range)) => {
                let (at, len) = range.split_once('+').expect("a range");
                Part::File {
                    file: file_of(file),
                    position: at.parse().expect("a position"),
                    length: len.parse().expect("a length"),
                }
            }
        });
    }
    parts
}

fn file_of(word: &str) -> File {
    File(word[1..].parse().expect("a file"))
}

fn dir_of(word: &str) -> Dir {
    Dir(word[1..].parse().expect("a directory"))
}

fn place_of(word: &str) -> (Dir, Name) {
    let (dir, name) = word.split_once('/').expect("a place");
    (dir_of(dir), Name::new(name).expect("a name"))
}

fn disk_of(words: &[&str]) -> DiskOp {
    let at = |word: &str| word.trim_start_matches('@').parse().expect("a number");
    match *words {
        ["open", file, place, mode] => {
            let (dir, name) = place_of(place);
            let mode = match mode {
                "read" => Mode::Read,
                "write" => Mode::Write,
                "create" => Mode::Create,
                _ => Mode::Fresh,
            };
            let file = file_of(file);
            DiskOp::Open {
                dir,
                name,
                file,
                mode,
            }
        }
        ["write", file, from, ref bytes @ ..] => DiskOp::Write {
            file: file_of(file),
            at: at(from),
            bytes: bytes
                .iter()
                .map(|bytes| Bytes::from((*bytes).to_owned()))
                .collect(),
        },
        ["read", file, from, len] => DiskOp::Read {
            file: file_of(file),
            at: at(from),
            len: at(len) as u32,
        },
        ["sync", file] => DiskOp::Sync(file_of(file)),
        ["sync-aside", file] => DiskOp::SyncAside(file_of(file)),
        ["truncate", file, len] => DiskOp::Truncate {
            file: file_of(file),
            len: at(len),
        },
        ["allocate", file, to] => DiskOp::Allocate {
            file: file_of(file),
            to: at(to),
        },
        ["close", file] => DiskOp::Close(file_of(file)),
        ["rename", from, to] => DiskOp::Rename {
            from: place_of(from),
            to: place_of(to),
        },
        ["remove", place] => {
            let (dir, name) = place_of(place);
            DiskOp::Remove { dir, name }
        }
        ["mkdir", place, made] => {
            let (dir, name) = place_of(place);
            let made = dir_of(made);
            DiskOp::MakeDir { dir, name, made }
        }
        ["syncdir", dir] => DiskOp::SyncDir(dir_of(dir)),
        ["space", dir] => DiskOp::Space(dir_of(dir)),
        ["list", dir] => DiskOp::List {
            dir: dir_of(dir),
            after: None,
            most: 9,
        },
        _ => panic!("unrecognized command {words:?}"),
    }
}

fn errno_of(word: &str) -> Option<Errno> {
    Some(match word {
        "eintr" => Errno::Interrupted,
        "enospc" => Errno::NoSpace,
        "emfile" => Errno::NoDescriptors,
        "enoent" => Errno::NotFound,
        "eexist" => Errno::Exists,
        "enotempty" => Errno::NotEmpty,
        "eopnotsupp" => Errno::Unsupported,
        "econnrefused" => Errno::Refused,
        "econnreset" => Errno::Reset,
        "etimedout" => Errno::TimedOut,
        "eio" => Errno::Other(5),
        _ => return None,
    })
}

fn done_of(call: Syscall, what: &str) -> CallDone {
    let words: Vec<&str> = what.split(' ').collect();
    let number = |word: &str| word.parse::<usize>().expect("a number");
    let failed = errno_of(words[0]);
    let count = |word: &str| failed.map_or_else(|| Ok(number(word)), Err);
    match call {
        Syscall::File(_, _, FileCall::Openat { .. }) => CallDone::Opened(match failed {
            Some(errno) => Err(errno),
            None => Ok(Opened {
                len: number(words[1]) as u64,
                node: number(words[2]) as u64,
            }),
        }),
        Syscall::File(_, _, FileCall::Pwritev { bufs, .. }) => CallDone::Written {
            bufs,
            result: count(words.last().expect("a count")),
        },
        Syscall::File(_, _, FileCall::Pread { mut buf, .. }) => {
            let bytes = words.get(1).copied().unwrap_or_default();
            buf.extend_from_slice(bytes.as_bytes());
            let result = failed.map_or(Ok(bytes.len()), Err);
            CallDone::Read { buf, result }
        }
        Syscall::File(_, _, FileCall::ListDir { .. }) => CallDone::Listed(match failed {
            Some(errno) => Err(errno),
            None => Ok(words[1..].iter().map(|word| entry_of(word)).collect()),
        }),
        Syscall::File(_, _, FileCall::Lookup { .. }) => CallDone::Stat(match failed {
            Some(errno) => Err(errno),
            None => Ok(kind_of(words[0])),
        }),
        Syscall::File(_, _, FileCall::StatFs { .. }) => CallDone::Space(Ok((10, 20))),
        Syscall::Net(NetCall::Recv { mut buf, .. }) => {
            let bytes = words.get(1).copied().unwrap_or_default();
            // Imitate a driver that substitutes its own chunk.
            let mut chunk = BytesMut::with_capacity(64);
            chunk.extend_from_slice(&buf);
            chunk.extend_from_slice(bytes.as_bytes());
            buf = chunk;
            let result = failed.map_or(Ok(bytes.len()), Err);
            CallDone::Received { buf, result }
        }
        Syscall::Net(NetCall::Send { parts, .. }) => CallDone::Sent {
            parts,
            result: match words[..] {
                ["cold"] => Err(SendError::Cold),
                ["file", errno] => Err(SendError::File(errno_of(errno).expect("an errno"))),
                _ => count(words.last().expect("a count")).map_err(SendError::Conn),
            },
        },
        Syscall::Net(NetCall::Connect { .. }) => {
            CallDone::Connected(failed.map_or_else(|| Ok("there".into()), Err))
        }
        _ => CallDone::Plain(failed.map_or(Ok(()), Err)),
    }
}

fn kind_of(word: &str) -> Kind {
    match word {
        "dir" => Kind::Dir,
        _ => Kind::File,
    }
}

fn entry_of(word: &str) -> DirEntry {
    let (name, rest) = word.split_once(':').expect("a kind");
    DirEntry {
        modified: None,
        name: Name::new(name).expect("a name"),
        kind: kind_of(rest),
        len: rest.parse().unwrap_or(0),
    }
}

fn text(bytes: &Bytes) -> &str {
    std::str::from_utf8(bytes).expect("text")
}

fn texts(bufs: &[Bytes]) -> String {
    bufs.iter().map(text).collect::<Vec<_>>().join(" ")
}

fn path_text(path: &Path) -> String {
    format!("/{}", path.rest)
}

fn call_text(call: &Syscall) -> String {
    match call {
        Syscall::File(lane, _, call) => {
            let lane = match lane {
                Lane::Inline | Lane::Write => "",
                Lane::Flush => "flush ",
                Lane::Express(_) => "express ",
                Lane::Bulk => "bulk ",
            };
            format!("{lane}{}", file_call_text(call))
        }
        Syscall::Net(NetCall::Recv {
            conn, buf, room, ..
        }) => {
            let have = text(&Bytes::copy_from_slice(buf)).to_owned();
            let own = if buf.capacity() > buf.len() {
                "own "
            } else {
                ""
            };
            format!("recv c{} {own}[{have}] room {room}", conn.0)
        }
        Syscall::Net(NetCall::Send { conn, parts, more }) => {
            let parts: Vec<String> = parts.iter().map(part_text).collect();
            let more = if *more { " more" } else { "" };
            format!("send c{} {}{more}", conn.0, parts.join(" "))
        }
        Syscall::Net(NetCall::Connect { conn, to, .. }) => {
            format!("connect c{} {}", conn.0, to.host)
        }
        Syscall::Net(NetCall::CloseConn { conn }) => format!("closeconn c{}", conn.0),
    }
}

fn part_text(part: &SendPart) -> String {
    match part {
        SendPart::Bytes(bytes) => text(bytes).to_owned(),
        SendPart::Range {
            file,
            at,
            len,
            warm,
        } => {
            let warm = if *warm { " warm" } else { "" };
            format!("p{}@{at}+{len}{warm}", file.0)
        }
    }
}

fn file_call_text(call: &FileCall) -> String {
    match call {
        FileCall::Openat {
            file,
            path,
            mode,
            again,
        } => {
            let again = if *again { " again" } else { "" };
            format!("openat p{} {} {mode:?}{again}", file.0, path_text(path))
        }
        FileCall::Pwritev { file, at, bufs } => {
            format!("pwritev p{} @{at} {}", file.0, texts(bufs))
        }
        FileCall::Pread {
            file, at, len, buf, ..
        } => {
            format!("pread p{} @{at} {len} after {}", file.0, buf.len())
        }
        FileCall::Fdatasync { file } => format!("fdatasync p{}", file.0),
        FileCall::Fallocate { file, at, len } => format!("fallocate p{} @{at} {len}", file.0),
        FileCall::Ftruncate { file, len, evict } => {
            let evict = if *evict { " evict" } else { "" };
            format!("ftruncate p{} {len}{evict}", file.0)
        }
        FileCall::Futimens { file, modified } => format!("futimens p{} {}", file.0, modified.0),
        FileCall::Warm { file, at, len } => format!("warm p{} @{at} {len}", file.0),
        FileCall::CloseFile { file } => format!("close p{}", file.0),
        FileCall::Renameat { from, to } => {
            format!("renameat {} {}", path_text(from), path_text(to))
        }
        FileCall::Unlinkat { path } => format!("unlinkat {}", path_text(path)),
        FileCall::Rmdir { path } => format!("rmdir {}", path_text(path)),
        FileCall::Mkdirat { path } => format!("mkdirat {}", path_text(path)),
        FileCall::FsyncDir { path } => format!("fsyncdir {}", path_text(path)),
        FileCall::ListDir { path, .. } => format!("listdir {}", path_text(path)),
        FileCall::Lookup { path } => format!("lookup {}", path_text(path)),
        FileCall::StatFs { path } => format!("statfs {}", path_text(path)),
    }
}

fn event_text(event: &Outcome) -> String {
    match event {
        Outcome::Opened(conn, peer) => format!("opened c{} by {}", conn.0, peer.address),
        Outcome::Received(conn, bytes) => format!("received c{} {}", conn.0, text(bytes)),
        Outcome::Secured(conn, user) => format!("secured c{} {user:?}", conn.0),
        Outcome::Sent(conn, count) => format!("sent c{} {count}", conn.0),
        Outcome::Closed(conn, why) => format!("closed c{} {why:?}", conn.0),
        Outcome::Done(Op { seq, .. }, Ok(output)) => match output {
            DiskOutput::Done => format!("#{seq} done"),
            DiskOutput::Opened { len } => format!("#{seq} opened {len}"),
            DiskOutput::Read(bytes) => format!("#{seq} read {}", text(bytes)),
            DiskOutput::Listed(entries) => {
                let names = entries.iter().map(|entry| entry.name.as_str());
                format!("#{seq} listed {}", names.collect::<Vec<_>>().join(" "))
            }
            DiskOutput::Space { free, total } => format!("#{seq} space {free} {total}"),
        },
        Outcome::Done(Op { seq, .. }, Err(fault)) => format!("#{seq} {fault:?}"),
    }
}
