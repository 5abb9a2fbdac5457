//! Runs the seeds given on the command line, such as `7` or `1..5000`. The default is `1..30`.

use ottla_machine::Rng;

/// Prints the seed if its run panics.
struct Run<'a> {
    program: &'a str,
    seed: u64,
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Run { program, seed } = self;
            eprintln!(
                "seed {seed} failed; in tests/network, run: cargo run --bin {program} {seed}"
            );
        }
    }
}

/// The random numbers of a seed.
pub fn rng(seed: u64) -> Rng {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&seed.to_le_bytes());
    Rng::new(key)
}

/// Calls `run` for each seed.
pub fn run_each(program: &str, run: fn(u64)) {
    let asked = std::env::args().nth(1).unwrap_or("1..30".into());
    let (first, last) = asked.split_once("..").unwrap_or((&asked, &asked));
    let number = |text: &str| {
        text.parse::<u64>()
            .expect("expected a seed or a range, such as 7 or 1..5000")
    };
    let seeds = number(first)..=number(last);
    for seed in seeds.clone() {
        let _run = Run { program, seed };
        run(seed);
    }
    println!("{program}: seeds {asked}: {} passed", seeds.count());
}
