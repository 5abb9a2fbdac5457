//! A node in this process: a broker on a thread of its own, with its sockets and its files. In: a [`Configuration`] and a seed. Out: a
//! running [`Node`], and how it ended.
//!
//! | state | on | becomes |
//! |---|---|---|
//! | starting | the broker is ready | serving |
//! | starting | the broker refuses | ended: misuse |
//! | serving | the broker cannot go on | ended: broken |
//! | starting, serving | the broker was asked to stop and has | ended well |
//! | any | its machine is gone | ended: broken |

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use ottla_broker::config::ListenerAddress;
use ottla_broker::limits::END_OFFSETS_WAIT_MS;
use ottla_broker::{Broker, BrokerCommand, BrokerReply, Cause, StartBroker};
use ottla_io::{
    CommandSender, DiskFaults, Files, FromMachine, Gone, Handle, Host, Memory, MemoryFiles,
    NetworkFaults, RealFiles, Setup, tcp,
};
use ottla_machine::{Dir, Level, Note, Time};
use ottla_media::Media;

use crate::address::Address;
use crate::binding::{self, Told};
use crate::configuration::{Configuration, Data, directory_name};
use crate::directory::{Claim, Untaken};
use crate::settings::Misuse;

/// How a node ended that did not end well: a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// What was asked for cannot be done; asking again will not help.
    Misuse(String),
    /// Something broke.
    Broken(String),
}

impl From<Misuse> for Failure {
    fn from(misuse: Misuse) -> Failure {
        Failure::Misuse(misuse.0)
    }
}

/// How a node ended that was asked to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stopped {
    /// Everything is closed and marked: the next start need not look through the logs.
    Clean,
    /// Nothing acknowledged is lost, but the next start looks through the logs.
    Unclean,
}

/// How long a node that stops together with the others looks for another leader.
const HANDING_OVER: Duration = Duration::from_millis(100);

/// A log directory, as the driver calls it.
fn dir(at: usize) -> Dir {
    Dir(at as u64)
}

/// An in-memory disk has no size of its own: retention bounds it, and the machine's memory.
pub(crate) const MEMORY: u64 = 1 << 50;

/// Where a node keeps its data.
pub(crate) enum Place {
    /// The first has the metadata. Of those that cannot be used: what they are called, and why.
    Directories(Vec<Claim>, Vec<(String, String)>),
    Memory(Memory),
}

/// What is to go wrong with a node's machine.
pub(crate) struct Faults {
    pub disk: DiskFaults,
    /// Of one of several nodes in this process.
    pub network: Option<NetworkFaults>,
}

impl Place {
    /// What is asked for: a directory that is ours alone from now on, or a disk that dies with its node.
    pub(crate) fn of(configuration: &Configuration) -> Result<Place, Failure> {
        Ok(match &configuration.data {
            Data::Memory => Place::Memory(Memory::new(Media::volatile(MEMORY))),
            Data::Directories(dirs) => {
                let (mut claims, mut broken) = (Vec::new(), Vec::new());
                for dir in dirs {
                    match Claim::take(dir, configuration.asker) {
                        Ok(claim) => claims.push(claim),
                        // A disk that fails takes along what is on it, and nothing else.
                        Err(Untaken::Broken(why)) if !claims.is_empty() => {
                            broken.push((directory_name(dir), why));
                        }
                        Err(why) => return Err(Failure::Misuse(why.into_sentence())),
                    }
                }
                Place::Directories(claims, broken)
            }
        })
    }

    /// Says which directories cannot be used.
    fn note_broken(&self, notes: &mut Box<dyn FnMut(Note) + Send>) {
        let Place::Directories(_, broken) = self else {
            return;
        };
        for (_, why) in broken {
            let text =
                format!("{why}; the node goes on without it, and what lies in it is not served");
            notes(Note {
                level: Level::Error,
                text,
            });
        }
    }

    /// The log directories that can be used.
    fn dirs(&self) -> Vec<Dir> {
        match self {
            Place::Memory(_) => vec![dir(0)],
            Place::Directories(claims, _) => (0..claims.len()).map(dir).collect(),
        }
    }

    /// What clients are told that its log directories are called; those that can be used first.
    fn names(&self) -> Vec<String> {
        match self {
            Place::Memory(_) => vec!["in-memory".to_owned()],
            Place::Directories(claims, broken) => {
                let claims = claims.iter().map(|claim| claim.path.display().to_string());
                claims
                    .chain(broken.iter().map(|(name, _)| name.clone()))
                    .collect()
            }
        }
    }
}

/// A node that was begun. Dropping it ends it as a kill would.
pub struct Node {
    // Dropped in this order: the machine, its thread, its claims on the directories.
    handle: Handle<Broker>,
    _host: Host,
    /// Where its data is; nowhere: in memory.
    pub data: Vec<Claim>,
    running: NodeHandle,
    /// Where it listens, and what clients are told.
    pub told: Vec<Told>,
}

/// A running node, for other threads.
#[derive(Clone)]
pub struct NodeHandle {
    /// Its clock counts from then.
    begun: Instant,
    commands: CommandSender<Broker>,
    ready: Arc<AtomicBool>,
}

impl NodeHandle {
    /// Asks the node to stop cleanly.
    pub fn stop(&self) {
        self.ready.store(false, Ordering::Release);
        // As long as it takes: who has no patience asks twice, or kills.
        self.commands.send(BrokerCommand::Stop { by: Time::NEVER });
    }

    /// The same when the other nodes are stopping, too: it does not wait for long until somebody leads what it leads.
    pub(crate) fn stop_with_others(&self) {
        let by = self.begun.elapsed() + 2 * HANDING_OVER;
        let by = Time::ZERO.after(by);
        self.ready.store(false, Ordering::Release);
        // Half of that time is for handing over. For everything else there is as much as it takes.
        let both = [by, Time::NEVER].map(|by| BrokerCommand::Stop { by });
        self.commands.send_all(both);
    }

    /// Lets the node not wait for an election to begin.
    pub(crate) fn hurry(&self) {
        self.commands.hurry();
    }

    /// Tells the broker something.
    pub(crate) fn command(&self, command: BrokerCommand) {
        // One that is gone does not need to know.
        self.commands.send(command);
    }

    /// Lets the node believe that it is so much later, until this is called with 0; its clients wait meanwhile.
    pub(crate) fn set_ahead(&self, ms: i64) {
        self.commands.set_ahead(ms);
    }

    /// The same of one of several nodes, which are all told so; they go on hearing one another.
    pub(crate) fn set_ahead_with_others(&self, ms: i64) {
        self.commands.set_ahead_with_others(ms);
    }

    /// Looks at the broker once nothing is under way in it.
    pub(crate) fn inspect_quiet<R: Send + 'static>(
        &self,
        look: impl FnOnce(&Broker) -> R + Send + 'static,
    ) -> Option<R> {
        self.commands.inspect_quiet(look)
    }

    /// Lets the node stand still, or go on.
    pub(crate) fn pause(&self, paused: bool) {
        self.commands.pause(paused);
    }

    /// Updates the end offsets that consumer lag is computed from. Blocks until the other brokers
    /// have responded, but not much longer than [`END_OFFSETS_WAIT_MS`].
    pub fn refresh_end_offsets(&self) {
        let Some(before) = self.inspect(Broker::end_offset_refreshes) else {
            return;
        };
        self.command(BrokerCommand::RefreshEndOffsets);
        let deadline = Instant::now() + Duration::from_millis(END_OFFSETS_WAIT_MS.into());
        let mut pause = Duration::from_millis(1);
        let is_done = move |broker: &Broker| broker.has_refreshed_end_offsets(before);
        while self.inspect(is_done) == Some(false) && Instant::now() < deadline {
            std::thread::sleep(pause);
            pause = (2 * pause).min(Duration::from_millis(50));
        }
    }

    /// Whether clients are served.
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    /// Looks at the broker between two turns; waits for that. `None` when it is gone.
    pub fn inspect<R: Send + 'static>(
        &self,
        look: impl FnOnce(&Broker) -> R + Send + 'static,
    ) -> Option<R> {
        self.commands.inspect(look)
    }
}

impl Node {
    /// Takes the directory and the ports, and starts the broker. What it notes for the operator goes to `notes`.
    pub fn begin(
        configuration: Configuration,
        seed: [u8; 32],
        notes: Box<dyn FnMut(Note) + Send>,
    ) -> Result<Node, Failure> {
        let place = Place::of(&configuration)?;
        Node::begin_on(place, None, configuration, seed, notes)
    }

    /// The same, with its data here.
    pub(crate) fn begin_on(
        place: Place,
        faults: Option<Faults>,
        mut configuration: Configuration,
        seed: [u8; 32],
        mut notes: Box<dyn FnMut(Note) + Send>,
    ) -> Result<Node, Failure> {
        let (mut listeners, mut told) =
            binding::bind(&configuration.listeners).map_err(Failure::Misuse)?;
        let controller = bind_controller(&mut configuration, &mut notes)?;
        let start = start_of(&mut configuration, &place, &told, seed);
        if let Some((socket, at)) = controller {
            // Behind those for clients: by that the broker knows it.
            listeners.push(socket);
            if configuration.quorum.without_clients {
                told.push(at);
            }
        }
        place.note_broken(&mut notes);
        let broken = |what: &str, error: &dyn std::fmt::Display| {
            Failure::Broken(format!("{what} cannot be had: {error}"))
        };
        let files = files(&place).map_err(|error| broken("the data directory", &error))?;
        let (sockets, files) = match faults {
            None => (tcp(listeners), files),
            Some(faults) => {
                let (node, clients) = (configuration.node, 1..told.len() as u16);
                let sockets = tcp(listeners);
                let sockets = match faults.network {
                    Some(network) => network.on(node, clients, sockets),
                    None => sockets,
                };
                (sockets, faults.disk.on(files))
            }
        };
        let begun = Instant::now();
        let host = Host::start("ottla").map_err(|error| broken("a thread", &error))?;
        let handle = host.add(
            Broker::new(),
            Setup {
                sockets,
                files,
                notes,
            },
        );
        handle.send(BrokerCommand::Start(Box::new(start)));
        let running = NodeHandle {
            begun,
            commands: handle.commands(),
            ready: Arc::new(AtomicBool::new(false)),
        };
        Ok(Node {
            handle,
            _host: host,
            data: match place {
                Place::Directories(claims, _) => claims,
                Place::Memory(_) => Vec::new(),
            },
            running,
            told,
        })
    }

    /// What other threads may ask it.
    pub fn handle(&self) -> NodeHandle {
        self.running.clone()
    }

    /// Waits until it has ended; calls `ready` once when clients are served.
    pub fn wait(&self, ready: impl FnOnce(&Node)) -> Result<Stopped, Failure> {
        if let Some(ended) = self.wait_ready()? {
            return Ok(ended);
        }
        ready(self);
        self.wait_end(Duration::MAX)
    }

    /// Waits until clients are served; how it has ended, when it was stopped before.
    fn wait_ready(&self) -> Result<Option<Stopped>, Failure> {
        match self.reply(Duration::MAX)? {
            Some(BrokerReply::Stopped(cause)) => self.ended(cause, false).map(Some),
            _ => {
                self.begin_serving();
                Ok(None)
            }
        }
    }

    /// Waits so long for clients to be served; whether they are. Nobody stops it meanwhile.
    pub(crate) fn is_ready(&self, patience: Duration) -> Result<bool, Failure> {
        if self.running.is_ready() {
            return Ok(true);
        }
        match self.reply(patience)? {
            None => Ok(false),
            Some(BrokerReply::Ready) => {
                self.begin_serving();
                Ok(true)
            }
            Some(BrokerReply::Stopped(cause)) => match self.ended(cause, false) {
                Err(failure) => Err(failure),
                Ok(_) => unreachable!("nobody has asked it to stop"),
            },
        }
    }

    fn begin_serving(&self) {
        self.running.ready.store(true, Ordering::Release);
        self.data.iter().for_each(Claim::keep);
    }

    /// Waits until a node that was asked to stop has ended.
    pub(crate) fn wait_end(&self, patience: Duration) -> Result<Stopped, Failure> {
        match self.reply(patience)? {
            Some(BrokerReply::Stopped(cause)) => self.ended(cause, true),
            // It began to serve just then.
            Some(BrokerReply::Ready) => self.wait_end(patience),
            None => Err(Failure::Broken(
                "the node has not stopped in time".to_owned(),
            )),
        }
    }

    /// What it says next; `None`: nothing in that time.
    fn reply(&self, patience: Duration) -> Result<Option<BrokerReply>, Failure> {
        let replies = self.handle.replies();
        let reply = match patience {
            Duration::MAX => replies.recv().map_err(|_| RecvTimeoutError::Disconnected),
            patience => replies.recv_timeout(patience),
        };
        Err(Failure::Broken(match reply {
            Ok(FromMachine::Reply(reply)) => return Ok(Some(reply)),
            Err(RecvTimeoutError::Timeout) => return Ok(None),
            Ok(FromMachine::Gone(Gone::Panicked(words))) => {
                format!("the node ended by a defect of ottla's: {words}; please report it")
            }
            Ok(FromMachine::Gone(Gone::Stopped)) | Err(RecvTimeoutError::Disconnected) => {
                "the node's thread ended before the node".to_owned()
            }
        }))
    }

    fn ended(&self, cause: Cause, served: bool) -> Result<Stopped, Failure> {
        match cause {
            Cause::Asked { clean: true } => Ok(Stopped::Clean),
            Cause::Asked { clean: false } => Ok(Stopped::Unclean),
            Cause::Offline(sentence) => Err(Failure::Broken(sentence)),
            Cause::Refused(sentence) if served => Err(Failure::Broken(sentence)),
            // What is refused before anybody was served is what was found on the disk.
            Cause::Refused(sentence) => Err(Failure::Misuse(match self.data.first() {
                Some(claim) => format!("data directory {}: {sentence}", claim.path.display()),
                None => sentence,
            })),
        }
    }
}

/// Where the other nodes connect to, if they may. A node that is alone goes on without: nobody needs it yet.
fn bind_controller(
    configuration: &mut Configuration,
    notes: &mut Box<dyn FnMut(Note) + Send>,
) -> Result<Option<(ottla_io::Listener, Told)>, Failure> {
    let quorum = &mut configuration.quorum;
    if !quorum.listens {
        return Ok(None);
    }
    match binding::bind_controller(&mut configuration.listeners) {
        Ok(bound) => Ok(Some(bound)),
        Err(why) if quorum.names_others() || quorum.without_clients => Err(Failure::Misuse(why)),
        Err(why) => {
            quorum.settings.open = false;
            let text = format!("{why}. Until then no other node can join this one");
            notes(Note {
                level: Level::Warn,
                text,
            });
            Ok(None)
        }
    }
}

/// The broker's start, its settings completed by what only binding could tell.
fn start_of(
    configuration: &mut Configuration,
    place: &Place,
    told: &[Told],
    seed: [u8; 32],
) -> StartBroker {
    let list = |address: fn(&Told) -> &Address| {
        let named = told
            .iter()
            .map(|told| format!("{}://{}", told.name, address(told)));
        named.collect::<Vec<_>>().join(",")
    };
    if !told.is_empty() {
        configuration.keep("listeners", &list(|told| &told.bound));
        configuration.keep("advertised.listeners", &list(|told| &told.address));
    }
    let address = |name: &str, at: &Address| ListenerAddress {
        name: name.to_owned(),
        host: at.host.clone(),
        port: at.port,
    };
    StartBroker {
        settings: Arc::new(configuration.statics.clone()),
        listeners: told
            .iter()
            .map(|told| address(&told.name, &told.address))
            .collect(),
        controller: address(
            &configuration.listeners.controller_name,
            &configuration.listeners.controller,
        ),
        dirs: place.dirs(),
        dir_names: place.names(),
        quorum: configuration.quorum.settings.clone(),
        seed,
    }
}

fn files(place: &Place) -> io::Result<Box<dyn Files + Send>> {
    Ok(match place {
        Place::Directories(claims, _) => {
            let paths = claims.iter().map(|claim| claim.path.clone());
            let dirs = paths.enumerate().map(|(at, path)| (dir(at), path));
            Box::new(RealFiles::open("ottla", dirs.collect())?)
        }
        Place::Memory(memory) => {
            let files = MemoryFiles::open(memory, vec![(dir(0), String::new())]);
            Box::new(files.map_err(|error| io::Error::other(format!("{error:?}")))?)
        }
    })
}
