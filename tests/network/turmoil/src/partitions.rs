//! Clients call an echo server while their links are partitioned or delayed and the server crashes.
//! Every response must match its request, every acknowledged request must be stored, and all
//! clients must finish once the faults end.

use std::time::Duration;

use ottla_machine::Rng;
use ottla_media::Media;
use tokio::task::unconstrained;
use turmoil::{Builder, Sim};

use crate::caller::{call, request, serve, stored};
use crate::listen::Listener;
use crate::memory::Memory;

const CALLERS: u64 = 4;
const CALLS: u64 = 60;
/// The duration of the faults.
const FAULT_DURATION: Duration = Duration::from_secs(8);

/// Runs one seed.
pub(crate) fn run(seed: u64) {
    let memory = Memory::new(Media::volatile(64 << 20));
    play(seed, &memory);
    let stored = stored(&memory);
    for who in 0..CALLERS {
        let missing = (0..CALLS).find(|number| !stored.contains(&request(who, *number)));
        assert_eq!(
            missing, None,
            "a request acknowledged to client {who} is not stored"
        );
    }
}

fn play(seed: u64, memory: &Memory) {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&seed.to_le_bytes());
    let mut rng = Rng::new(key);
    let mut builder = Builder::new();
    builder
        .rng_seed(seed)
        .enable_random_order()
        .max_message_latency(Duration::from_millis(1 + rng.below(40)))
        // A small window makes senders wait.
        .tcp_capacity(4 + rng.below(60) as usize)
        .simulation_duration(Duration::from_secs(60));
    let mut sim = builder.build();
    let memory = memory.clone();
    sim.host("server", move || {
        let memory = memory.clone();
        async move {
            let listener = crate::network::Listener::bind("0.0.0.0:9").await?;
            let (driver, _handle) = serve(&memory, Listener(listener), seed);
            unconstrained(driver).await;
            Ok(())
        }
    });
    for who in 0..CALLERS {
        sim.client(name(who), async move {
            call(who, CALLS, "server").await;
            Ok(())
        });
    }
    let (mut healed, mut is_down) = (false, false);
    while !sim.step().expect("all clients finish in time") {
        if sim.elapsed() < FAULT_DURATION {
            if rng.below(60) == 0 {
                inject_faults(&mut sim, &mut rng, &mut is_down);
            }
        } else if !healed {
            healed = true;
            for who in 0..CALLERS {
                sim.release(name(who), "server");
                sim.repair(name(who), "server");
            }
            if is_down {
                sim.bounce("server");
            }
        }
    }
}

fn name(who: u64) -> String {
    format!("caller-{who}")
}

/// Injects or heals one random fault.
fn inject_faults(sim: &mut Sim<'_>, rng: &mut Rng, is_down: &mut bool) {
    let caller = name(rng.below(CALLERS));
    match rng.below(12) {
        0..=1 => sim.partition(caller, "server"),
        2 => sim.partition_oneway(caller, "server"),
        3 => sim.partition_oneway("server", caller),
        4..=6 => sim.repair(caller, "server"),
        7 => sim.hold(caller, "server"),
        8..=10 => sim.release(caller, "server"),
        _ if *is_down => {
            sim.bounce("server");
            *is_down = false;
        }
        _ => {
            sim.crash("server");
            *is_down = true;
        }
    }
}
