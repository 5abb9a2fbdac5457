//! Runs the seeds given on the command line, such as `7` or `1..5000`. The default is `1..30`.

/// Prints the seed if its run panics.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "seed {0} failed; reproduce it with: cargo run -- {0}",
                self.0
            );
        }
    }
}

/// Calls `run` for each seed.
pub(crate) fn run_each(run: fn(u64)) {
    let asked = std::env::args().nth(1).unwrap_or("1..30".into());
    let (first, last) = asked.split_once("..").unwrap_or((&asked, &asked));
    let number = |text: &str| {
        text.parse::<u64>()
            .expect("expected a seed or a range, such as 7 or 1..5000")
    };
    for seed in number(first)..=number(last) {
        let _seed = Seed(seed);
        run(seed);
    }
    println!("seeds {asked} passed");
}
