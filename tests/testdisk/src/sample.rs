//! How much a test tries: a sample that is always the same for every change, everything at night.

use ottla_machine::Rng;

/// `./test nightly` sets it: nothing is left out.
const ALL: &str = "OTTLA_TEST_ALL";

/// A number to begin a test's draws with.
const SEED: &str = "OTTLA_TEST_SEED";

/// Which of `all` cases to try: one drawn from each of `usual` equal stretches, or every one where OTTLA_TEST_ALL is set.
pub fn sample(all: usize, usual: usize) -> Vec<usize> {
    if std::env::var_os(ALL).is_some() || usual >= all {
        return (0..all).collect();
    }
    let mut rng = Rng::new([0x5a; 32]);
    let mut drawn = |nth| {
        let (from, to) = (nth * all / usual, (nth + 1) * all / usual);
        from + rng.below((to - from) as u64) as usize
    };
    (0..usual).map(&mut drawn).collect()
}

/// What the draws of a test begin with: always the same, or what OTTLA_TEST_SEED says. It is printed, so that a failure can be had again.
pub fn seed(test: &str) -> u64 {
    let said = std::env::var(SEED).ok();
    let seed = said.map_or(1, |text| text.parse().expect("a number"));
    println!("{test}: {SEED}={seed}");
    seed
}

#[cfg(test)]
mod tests {
    use super::sample;

    #[test]
    fn a_sample_is_spread_over_all_and_always_the_same() {
        let some = sample(1_000, 10);
        assert_eq!(some, sample(1_000, 10));
        let stretches: Vec<usize> = some.iter().map(|nth| nth / 100).collect();
        let every = std::env::var_os(super::ALL).is_some();
        assert!(every || stretches == (0..10).collect::<Vec<_>>());
        assert_eq!(sample(3, 10), [0, 1, 2]);
    }
}
