//! Who knocks from outside while a node runs: signals, and readers of the metrics page. In: signals, HTTP. Out: words to the node.
//! It has a thread of its own, since the main one waits for the node.
//!
//! D1: the first signal asks the node to stop; a Ctrl-C after that ends the process at once. Supervisors send SIGTERM as often as they
//! like, and what comes within `ONE_PRESS` is one Ctrl-C: programs that run others pass on what the terminal has sent as well.
//! D2: a signal that was ignored when the process began stays ignored: `nohup` wants a node that outlives its terminal.

use std::fs;
use std::future::poll_fn;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::task::Poll;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::sync::oneshot;
use tokio::task::LocalSet;

use crate::inside::Inside;
use crate::metrics_page;
use ottla_runtime::address::Address;
use ottla_runtime::binding;

/// A signal that asks for a stop.
#[derive(Clone, Copy, Debug)]
struct StopSignal {
    number: i32,
    name: &'static str,
    /// Somebody presses keys: the second time he means it.
    by_hand: bool,
    /// D2.
    respects_ignored: bool,
}

/// What terminals, service managers and containers send to have a program end.
const STOP_SIGNALS: &[StopSignal] = &[
    // The terminal was closed, or the connection to it broke.
    stop_signal(Signal::HUP, "SIGHUP", false, true),
    stop_signal(Signal::TERM, "SIGTERM", false, false),
    stop_signal(Signal::INT, "Ctrl-C", true, false),
    stop_signal(Signal::QUIT, "SIGQUIT", false, false),
    // Of a container's first process, when its host loses power or halts.
    #[cfg(target_os = "linux")]
    stop_signal(Signal::POWER, "SIGPWR", false, true),
];

const fn stop_signal(
    signal: Signal,
    name: &'static str,
    by_hand: bool,
    respects_ignored: bool,
) -> StopSignal {
    StopSignal {
        number: signal.as_raw(),
        name,
        by_hand,
        respects_ignored,
    }
}

/// Nobody presses twice within this.
const ONE_PRESS: Duration = Duration::from_millis(300);

/// An open door. Dropping it closes it.
#[derive(Debug)]
pub struct Door {
    close: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// What the door waits with, made before there is a node: from here on no signal is missed.
#[derive(Debug)]
pub struct Hinges {
    runtime: Runtime,
    signals: Vec<(StopSignal, unix::Signal)>,
    page: Option<TcpListener>,
    /// Where the metrics page is, when there is one.
    pub metrics: Option<Address>,
}

impl Hinges {
    /// Begins to listen for signals, and where the metrics page is to be.
    pub fn hang(metrics: Option<&(Address, String)>) -> Result<Hinges, String> {
        let failed = |error: io::Error| format!("cannot wait for signals: {error}");
        let runtime = Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .thread_name("ottla-page")
            .build()
            .map_err(failed)?;
        let entered = runtime.enter();
        let signals = STOP_SIGNALS
            .iter()
            .copied()
            .filter(|stop| !(stop.respects_ignored && is_ignored(stop.number)))
            .map(|stop| Ok((stop, signal(SignalKind::from_raw(stop.number))?)))
            .collect::<io::Result<Vec<_>>>()
            .map_err(failed)?;
        drop(entered);
        let page = metrics.map(page).transpose()?;
        let (page, metrics) = page.unzip();
        Ok(Hinges {
            runtime,
            signals,
            page,
            metrics,
        })
    }

    /// Opens the door of a node.
    pub fn open(self, inside: Arc<dyn Inside>) -> io::Result<Door> {
        let (close, closed) = oneshot::channel();
        let attend = move || {
            let Hinges {
                runtime,
                signals,
                page,
                ..
            } = self;
            LocalSet::new().block_on(&runtime, attend(inside, signals, page, closed));
            // A question to a node that hangs may hang, too.
            runtime.shutdown_background();
        };
        let thread = thread::Builder::new()
            .name("ottla-door".to_owned())
            .spawn(attend)?;
        Ok(Door {
            close: Some(close),
            thread: Some(thread),
        })
    }
}

impl Drop for Door {
    fn drop(&mut self) {
        drop(self.close.take());
        if let Some(thread) = self.thread.take() {
            // A door that panicked has said so, and there is nothing left of it to close.
            let _ = thread.join();
        }
    }
}

fn page((address, by): &(Address, String)) -> Result<(TcpListener, Address), String> {
    let listen = || {
        let listener = TcpListener::bind(address.to_string())?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        Ok((
            listener,
            Address {
                host: address.host.clone(),
                port,
            },
        ))
    };
    listen().map_err(|error| binding::sentence(by, address, &error))
}

/// Whether nobody is to hear of a signal; as good as no where there is no `/proc`.
fn is_ignored(number: i32) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (number - 1) & 1 == 1)
}

async fn attend(
    inside: Arc<dyn Inside>,
    mut signals: Vec<(StopSignal, unix::Signal)>,
    page: Option<TcpListener>,
    mut closed: oneshot::Receiver<()>,
) {
    if let Some(listener) = page {
        match tokio::net::TcpListener::from_std(listener) {
            Ok(listener) => drop(tokio::task::spawn_local(metrics_page::serve(
                listener,
                inside.clone(),
            ))),
            Err(why) => tracing::error!("metrics: no page: {why}"),
        }
    }
    let mut asked: Option<Instant> = None;
    loop {
        let any = poll_fn(|context| {
            for (stop, signal) in &mut signals {
                if signal.poll_recv(context).is_ready() {
                    return Poll::Ready(*stop);
                }
            }
            Poll::Pending
        });
        let StopSignal { name, by_hand, .. } = tokio::select! {
            stop = any => stop,
            _ = &mut closed => return,
        };
        match asked {
            None => {
                asked = Some(Instant::now());
                tracing::info!("{name}: stopping");
                inside.stop();
            }
            Some(first) if by_hand && first.elapsed() > ONE_PRESS => {
                tracing::error!(
                    "Ctrl-C again: ending at once; the next start looks through the logs"
                );
                std::process::exit(1);
            }
            Some(_) => {}
        }
    }
}
