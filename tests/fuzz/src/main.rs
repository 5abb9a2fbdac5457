//! Runs the target of `tests/fuzz-targets` that `OTTLA_TARGET` names under libFuzzer, with
//! libFuzzer's own options. `scripts/fuzz` starts it and saves the interesting inputs.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ottla_fuzz_targets::Target;

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("OTTLA_TARGET").expect("OTTLA_TARGET must be set");
    Target::named(&name).expect("OTTLA_TARGET must name a target of tests/fuzz-targets")
});

fuzz_target!(|bytes: &[u8]| TARGET.check(bytes));
