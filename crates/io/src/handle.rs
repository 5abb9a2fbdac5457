//! The owner's handle to a running machine, used to send commands, receive replies, inspect the
//! machine and stop it.
//!
//! - Last message: the last message is [`FromMachine::Gone`], which is sent exactly once.
//! - Stop on drop: dropping the handle stops the machine. Its sockets close immediately, and its
//!   threads exit when their last calls return.

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ottla_machine::{Job, Machine, Op};

use crate::files::Threads;
use crate::notifier::{Notifier, locked};

/// How long dropping a handle waits for a call that is blocked in the kernel.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason a machine stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gone {
    /// The owner stopped the machine, or its host shut down.
    Stopped,
    /// The machine panicked or could not start; holds the error message.
    Panicked(String),
}

/// A message from a machine to its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromMachine<T> {
    /// A reply or notification.
    Reply(T),
    /// The machine has stopped. This is the last message.
    Gone(Gone),
}

pub(crate) type Inspection<M> = Box<dyn FnOnce(&M) + Send>;

/// A job's result, or its panic message.
pub(crate) type Product<J> = (Op, Result<<J as Job>::Product, String>);

/// The queue through which job threads return job results.
pub(crate) struct Products<J: Job> {
    list: Mutex<Vec<Product<J>>>,
    notifier: Arc<Notifier>,
}

impl<J: Job> Products<J> {
    pub(crate) fn leave(&self, mut products: Vec<Product<J>>) {
        locked(&self.list).append(&mut products);
        self.notifier.notify();
    }

    pub(crate) fn take(&self, into: &mut VecDeque<Product<J>>) {
        into.extend(locked(&self.list).drain(..));
    }
}

/// The owner's pending requests and settings for a machine.
pub(crate) struct Inbox<M: Machine> {
    pub(crate) commands: Vec<M::Command>,
    pub(crate) inspections: Vec<Inspection<M>>,
    /// Inspections that wait until the machine is idle.
    pub(crate) idle_inspections: Vec<Inspection<M>>,
    pub(crate) stop: bool,
    /// Whether the machine is paused.
    pub(crate) paused: bool,
    /// Whether network events are withheld from the machine.
    pub(crate) network_paused: bool,
    /// Whether to skip the wait for the next deadline.
    pub(crate) skips_wait: bool,
    /// Whether the machine has stopped, after which the inbox accepts nothing.
    pub(crate) gone: bool,
}

pub(crate) struct Shared<M: Machine> {
    pub(crate) inbox: Mutex<Inbox<M>>,
    /// Held from the reading of the inbox to the end of the turn.
    pub(crate) turn: Mutex<()>,
    pub(crate) products: Arc<Products<M::Job>>,
    pub(crate) notifier: Arc<Notifier>,
}

impl<M: Machine> Shared<M> {
    pub(crate) fn new() -> Shared<M> {
        let notifier = Arc::new(Notifier::default());
        Shared {
            inbox: Mutex::new(Inbox {
                commands: Vec::new(),
                inspections: Vec::new(),
                idle_inspections: Vec::new(),
                stop: false,
                paused: false,
                network_paused: false,
                skips_wait: false,
                gone: false,
            }),
            turn: Mutex::new(()),
            products: Arc::new(Products {
                list: Mutex::new(Vec::new()),
                notifier: notifier.clone(),
            }),
            notifier,
        }
    }

    /// Updates the inbox and wakes the machine. Returns `false` if the machine has stopped.
    pub(crate) fn leave(&self, what: impl FnOnce(&mut Inbox<M>)) -> bool {
        let mut inbox = locked(&self.inbox);
        if inbox.gone {
            return false;
        }
        what(&mut inbox);
        drop(inbox);
        self.notifier.notify();
        true
    }
}

/// Sends commands to a machine from any thread.
pub struct CommandSender<M: Machine> {
    shared: Arc<Shared<M>>,
}

impl<M: Machine> Clone for CommandSender<M> {
    fn clone(&self) -> CommandSender<M> {
        CommandSender {
            shared: self.shared.clone(),
        }
    }
}

impl<M: Machine> CommandSender<M> {
    /// Sends a command. Returns `false` if the machine has stopped.
    pub fn send(&self, command: M::Command) -> bool {
        self.shared.leave(|inbox| inbox.commands.push(command))
    }

    /// Sends multiple commands atomically, so that no other command is interleaved with them.
    pub fn send_all(&self, commands: impl IntoIterator<Item = M::Command>) -> bool {
        self.shared.leave(|inbox| inbox.commands.extend(commands))
    }

    /// Skips one wait. The next time the machine is idle and waiting for a deadline, its clock
    /// jumps to that deadline.
    pub fn hurry(&self) -> bool {
        self.shared.leave(|inbox| inbox.skips_wait = true)
    }

    /// Pauses or resumes the machine, as SIGSTOP and SIGCONT would a process. While it is paused,
    /// the kernel still accepts connections and data for it, and commands and inspections wait.
    ///
    /// Pausing waits for the current turn to end, so the machine's own thread must not call this.
    pub fn pause(&self, paused: bool) -> bool {
        let is_running = self.shared.leave(|inbox| inbox.paused = paused);
        if paused {
            // That turn could otherwise read and serve a request that is sent after this returns.
            drop(locked(&self.shared.turn));
        }
        is_running
    }

    /// Withholds network events from the machine, or delivers them again. Commands and deadlines
    /// are not affected.
    pub fn pause_network(&self, paused: bool) -> bool {
        self.shared.leave(|inbox| inbox.network_paused = paused)
    }

    /// Runs `look` on the machine's thread between two turns, and blocks until it returns. Returns
    /// `None` if the machine has stopped or `look` panics.
    pub fn inspect<R: Send + 'static>(
        &self,
        look: impl FnOnce(&M) -> R + Send + 'static,
    ) -> Option<R> {
        self.look(look, |inbox, look| inbox.inspections.push(look))
    }

    /// Like `inspect`, but first waits until the machine is idle, with no outstanding disk calls or
    /// jobs. Peers that keep the machine busy can delay this indefinitely.
    pub fn inspect_quiet<R: Send + 'static>(
        &self,
        look: impl FnOnce(&M) -> R + Send + 'static,
    ) -> Option<R> {
        self.look(look, |inbox, look| inbox.idle_inspections.push(look))
    }

    fn look<R: Send + 'static>(
        &self,
        look: impl FnOnce(&M) -> R + Send + 'static,
        leave: impl FnOnce(&mut Inbox<M>, Inspection<M>),
    ) -> Option<R> {
        let (send, result) = sync_channel(1);
        let look = Box::new(move |machine: &M| {
            let look = AssertUnwindSafe(|| look(machine));
            // A panic in an inspection fails only that inspection, not the machine.
            if let Ok(seen) = std::panic::catch_unwind(look) {
                let _ = send.send(seen);
            }
        });
        self.shared.leave(|inbox| leave(inbox, look));
        result.recv().ok()
    }
}

/// Owns a machine that runs on a host. Dropping the handle stops the machine.
pub struct Handle<M: Machine> {
    commands: CommandSender<M>,
    replies: Receiver<FromMachine<M::Reply>>,
    remains: Receiver<Threads>,
}

impl<M: Machine> Handle<M> {
    pub(crate) fn new(
        shared: Arc<Shared<M>>,
        replies: Receiver<FromMachine<M::Reply>>,
        remains: Receiver<Threads>,
    ) -> Handle<M> {
        Handle {
            commands: CommandSender { shared },
            replies,
            remains,
        }
    }

    /// The channel of messages from the machine.
    pub fn replies(&self) -> &Receiver<FromMachine<M::Reply>> {
        &self.replies
    }

    /// Sends a command. Returns `false` if the machine has stopped.
    pub fn send(&self, command: M::Command) -> bool {
        self.commands.send(command)
    }

    /// Returns a sender that other threads can use.
    pub fn commands(&self) -> CommandSender<M> {
        self.commands.clone()
    }

    /// See [`CommandSender::inspect`].
    pub fn inspect<R: Send + 'static>(
        &self,
        look: impl FnOnce(&M) -> R + Send + 'static,
    ) -> Option<R> {
        self.commands.inspect(look)
    }

    /// Stops the machine and waits for all of its threads to exit, even if a call blocks
    /// indefinitely.
    pub fn join(self) {
        self.stop_and_wait(None);
    }

    /// Stops the machine, exactly as dropping the handle does. Its sockets are closed when this
    /// returns. A thread that is blocked in the kernel gets one second to finish and is then
    /// detached.
    pub fn abandon(self) {}

    fn stop_and_wait(&self, timeout: Option<Duration>) {
        self.commands.shared.leave(|inbox| inbox.stop = true);
        let start = Instant::now();
        let left = || timeout.map(|timeout| timeout.saturating_sub(start.elapsed()));
        let Some(threads) = wait(&self.remains, left()) else {
            return;
        };
        for (ended, thread) in threads.list {
            if wait_end(&ended, left()) {
                // The machine has stopped, so there is no caller to report a lane's panic to.
                let _ = thread.join();
            }
        }
    }
}

fn wait<T>(from: &Receiver<T>, timeout: Option<Duration>) -> Option<T> {
    match timeout {
        Some(timeout) => from.recv_timeout(timeout).ok(),
        None => from.recv().ok(),
    }
}

fn wait_end(ended: &Receiver<()>, timeout: Option<Duration>) -> bool {
    match timeout {
        Some(timeout) => ended.recv_timeout(timeout) != Err(RecvTimeoutError::Timeout),
        None => {
            let _ = ended.recv();
            true
        }
    }
}

impl<M: Machine> Drop for Handle<M> {
    fn drop(&mut self) {
        self.stop_and_wait(Some(STOP_TIMEOUT));
    }
}
