//! Overlaps blocking requests. A store's latency would otherwise multiply with the number of files.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use crate::error::Result;

/// A conversion runs its query on these threads, and DataFusion recurses as deeply as on a query's.
const STACK_BYTES: usize = 64 << 20;

/// Applies `work` to the items on up to `threads` threads, and returns the results in the items'
/// order. After an error, it starts no further item.
pub(crate) fn map<I: Sync, T: Send>(
    threads: usize,
    items: &[I],
    work: impl Fn(&I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let next = AtomicUsize::new(0);
    let run = || {
        let mut results = Vec::new();
        loop {
            let index = next.fetch_add(1, Relaxed);
            let Some(item) = items.get(index) else {
                return results;
            };
            let result = work(item);
            if result.is_err() {
                next.store(items.len(), Relaxed);
            }
            results.push((index, result));
        }
    };
    let mut results = thread::scope(|scope| {
        // If the system has no further thread, the others do its share.
        let builder = || thread::Builder::new().stack_size(STACK_BYTES);
        let spawn = |_| builder().spawn_scoped(scope, run).ok();
        let others: Vec<_> = (1..threads.min(items.len())).map_while(spawn).collect();
        let mut results = run();
        for other in others {
            results.extend(
                other
                    .join()
                    .unwrap_or_else(|it| std::panic::resume_unwind(it)),
            );
        }
        results
    });
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;
    use crate::error::Error;

    #[test]
    fn items_run_concurrently_and_keep_their_order() {
        let barrier = Barrier::new(4);
        let doubled = map(4, &[1, 2, 3, 4, 5, 6, 7, 8], |it| {
            barrier.wait();
            Ok(it * 2)
        });
        assert_eq!(doubled, Ok(vec![2, 4, 6, 8, 10, 12, 14, 16]));
    }

    #[test]
    fn further_threads_have_deep_stacks() {
        fn recurse(depth: usize) {
            let frame = [0u8; 8 << 10];
            if 0 < depth {
                recurse(depth - 1);
            }
            std::hint::black_box(&frame);
        }
        let (caller, barrier) = (thread::current().id(), Barrier::new(2));
        let result = map(2, &[1, 2], |_| {
            barrier.wait();
            if thread::current().id() != caller {
                recurse(1000);
            }
            Ok(())
        });
        assert_eq!(result, Ok(vec![(), ()]));
    }

    #[test]
    fn first_error_is_returned() {
        let result = map(3, &[0, 1, 2, 3], |it| match it {
            0 => Ok(()),
            _ => Err(Error::Invalid(it.to_string())),
        });
        assert_eq!(result, Err(Error::Invalid("1".into())));
    }
}
