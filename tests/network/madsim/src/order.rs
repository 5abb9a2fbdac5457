//! Clients call two echo servers while links are clogged and the servers pause or crash. Every
//! response must match its request, every acknowledged request must be stored, and all clients must
//! finish once the faults end.

use std::time::Duration;

use madsim::Config;
use madsim::net::NetSim;
use madsim::runtime::{Handle, NodeHandle, Runtime};
use madsim::task::spawn_local;
use madsim::time::{Instant, sleep};
use ottla_machine::Rng;
use ottla_media::Media;

use crate::caller::{call, request, serve, stored};
use crate::listen::Listener;
use crate::memory::Memory;

const SERVERS: [&str; 2] = ["10.0.0.1", "10.0.0.2"];
const CALLERS: u64 = 6;
const CALLS: u64 = 60;
/// The duration of the faults.
const FAULT_DURATION: Duration = Duration::from_secs(8);

/// Runs one seed.
pub(crate) fn run(seed: u64) {
    let disks = SERVERS.map(|_| Memory::new(Media::volatile(64 << 20)));
    let mut runtime = Runtime::with_seed_and_config(seed, Config::default());
    runtime.set_time_limit(Duration::from_secs(60));
    runtime.block_on(play(seed, disks.clone()));
    let stored = disks.map(|disk| stored(&disk));
    for who in 0..CALLERS {
        let disk = &stored[who as usize % SERVERS.len()];
        let missing = (0..CALLS).find(|number| !disk.contains(&request(who, *number)));
        assert_eq!(
            missing, None,
            "a request acknowledged to client {who} is not stored"
        );
    }
}

async fn play(seed: u64, disks: [Memory; 2]) {
    let handle = Handle::current();
    let servers: Vec<NodeHandle> = SERVERS
        .into_iter()
        .zip(disks)
        .map(|(address, disk)| {
            let node = handle.create_node().name(address);
            let node = node.ip(address.parse().expect("an address"));
            node.init(move || {
                let disk = disk.clone();
                async move {
                    let listener = crate::network::Listener::bind((address, 9)).await;
                    let listener = Listener(listener.expect("a free port"));
                    // The machine and its loop stay on one thread, as in a host.
                    let _ = spawn_local(async move { serve(&disk, listener, seed).0.await }).await;
                }
            })
            .build()
        })
        .collect();
    let callers: Vec<NodeHandle> = (0..CALLERS)
        .map(|who| {
            let node = handle.create_node().name(format!("caller-{who}"));
            node.ip([10, 0, 1, who as u8 + 1].into()).build()
        })
        .collect();
    let calls: Vec<_> = callers
        .iter()
        .zip(0..)
        .map(|(node, who)| node.spawn(call(who, CALLS, SERVERS[who as usize % SERVERS.len()])))
        .collect();
    let mut key = [0; 32];
    key[..8].copy_from_slice(&seed.to_le_bytes());
    inject_faults(&mut Rng::new(key), &handle, &servers, &callers).await;
    for call in calls {
        call.await.expect("the client finishes");
    }
}

/// Injects and heals random faults, and finally heals all of them.
async fn inject_faults(
    rng: &mut Rng,
    handle: &Handle,
    servers: &[NodeHandle],
    callers: &[NodeHandle],
) {
    let (net, began) = (NetSim::current(), Instant::now());
    while began.elapsed() < FAULT_DURATION {
        sleep(Duration::from_millis(rng.below(120))).await;
        let server = servers[rng.below(servers.len() as u64) as usize].id();
        let caller = callers[rng.below(CALLERS) as usize].id();
        match rng.below(12) {
            0..=1 => net.clog_link(caller, server),
            2..=3 => net.clog_link(server, caller),
            4..=7 => {
                net.unclog_link(caller, server);
                net.unclog_link(server, caller);
            }
            8 => handle.pause(server),
            9..=10 => handle.resume(server),
            _ => {
                handle.kill(server);
                // The killed node releases its resources asynchronously.
                sleep(Duration::from_millis(100)).await;
                handle.restart(server);
            }
        }
    }
    for server in servers {
        handle.resume(server.id());
        for caller in callers {
            net.unclog_link(caller.id(), server.id());
            net.unclog_link(server.id(), caller.id());
        }
    }
}
