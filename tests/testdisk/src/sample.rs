//! Chooses how many cases a test runs: a fixed sample by default, and all of them for a release.

use ottla_machine::Rng;

/// If set, tests run every case. `./test release` sets it.
const ALL: &str = "OTTLA_TEST_ALL";

/// Overrides the seed of randomized tests.
const SEED: &str = "OTTLA_TEST_SEED";

/// Chooses which of `all` cases to run: one from each of `usual` equal intervals, or every case if
/// `OTTLA_TEST_ALL` is set.
pub fn sample(all: usize, usual: usize) -> Vec<usize> {
    if std::env::var_os(ALL).is_some() || usual >= all {
        return (0..all).collect();
    }
    let mut rng = Rng::new([0x5a; 32]);
    let mut chosen = |nth| {
        let (from, to) = (nth * all / usual, (nth + 1) * all / usual);
        from + rng.below((to - from) as u64) as usize
    };
    (0..usual).map(&mut chosen).collect()
}

/// The seed of a test: 1, or the value of `OTTLA_TEST_SEED`. Prints it so that a failure can be
/// reproduced.
pub fn seed(test: &str) -> u64 {
    let configured = std::env::var(SEED).ok();
    let seed = configured.map_or(1, |text| {
        text.parse().expect("OTTLA_TEST_SEED is an integer")
    });
    println!("{test}: {SEED}={seed}");
    seed
}

#[cfg(test)]
mod tests {
    use super::sample;

    #[test]
    fn sample_is_spread_evenly_and_deterministic() {
        let some = sample(1_000, 10);
        assert_eq!(some, sample(1_000, 10));
        let intervals: Vec<usize> = some.iter().map(|nth| nth / 100).collect();
        let every = std::env::var_os(super::ALL).is_some();
        assert!(every || intervals == (0..10).collect::<Vec<_>>());
        assert_eq!(sample(3, 10), [0, 1, 2]);
    }
}
