//! The numbers of network and I/O threads, from `num.network.threads` and `num.io.threads` or else
//! from the CPU count. They are upper limits: threads start only when the load needs them.

use std::num::NonZero;
use std::thread::available_parallelism;

use crate::settings::{Asker, Misuse, Settings};

/// The largest accepted value. One broker thread cannot keep more threads busy.
const MOST_THREADS: usize = 256;

/// The largest defaults.
const DEFAULT_NETWORK_THREADS: usize = 4;
const DEFAULT_IO_THREADS: usize = 8;

/// The maximum numbers of threads. With 0, the broker's own thread does their work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threads {
    /// The threads that read and write sockets.
    pub network: usize,
    /// The I/O threads of each log directory. Jobs get as many threads again, and at least one.
    pub io: usize,
}

impl Threads {
    /// Reads the settings, whose values have been validated against the catalog.
    pub(crate) fn read(settings: &Settings) -> Result<Threads, Misuse> {
        let defaults = match settings.asker {
            Asker::CommandLine => {
                Threads::for_cpus(available_parallelism().map_or(1, NonZero::get))
            }
            // An embedded broker leaves the other CPUs to its host program.
            Asker::Program => Threads { network: 0, io: 0 },
        };
        Ok(Threads {
            network: count(settings, "num.network.threads")?.unwrap_or(defaults.network),
            io: count(settings, "num.io.threads")?.unwrap_or(defaults.io),
        })
    }

    fn for_cpus(cpus: usize) -> Threads {
        Threads {
            network: (cpus / 2).min(DEFAULT_NETWORK_THREADS),
            // Even with one CPU, the broker thread must not wait for a disk.
            io: (cpus / 2).clamp(1, DEFAULT_IO_THREADS),
        }
    }

    /// The settings as DescribeConfigs reports them. Kafka's minimum is 1, which then stands for the
    /// broker's own thread.
    pub(crate) fn settings(self) -> [(&'static str, usize); 2] {
        [
            ("num.network.threads", self.network.max(1)),
            ("num.io.threads", self.io.max(1)),
        ]
    }
}

fn count(settings: &Settings, key: &str) -> Result<Option<usize>, Misuse> {
    let Some(setting) = settings.find(key) else {
        return Ok(None);
    };
    match setting.value.trim().parse() {
        Ok(count @ 1..=MOST_THREADS) => Ok(Some(count)),
        _ => Err(setting.wrong(
            key,
            &format!(
                "expected an integer from 1 to {MOST_THREADS}; remove the setting to use a default \
                 that suits this machine"
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Source;

    #[test]
    fn defaults_follow_the_cpu_count() {
        for (cpus, network, io) in [(1, 0, 1), (2, 1, 1), (8, 4, 4), (96, 4, 8)] {
            assert_eq!(Threads::for_cpus(cpus), Threads { network, io });
        }
    }

    #[test]
    fn embedded_broker_gets_threads_only_on_request() {
        let mut settings = Settings::shipped();
        settings.asker = Asker::Program;
        assert_eq!(Threads::read(&settings), Ok(Threads { network: 0, io: 0 }));
        settings.set("num.io.threads", "2".to_owned(), Source::Program);
        assert_eq!(Threads::read(&settings), Ok(Threads { network: 0, io: 2 }));
    }
}
