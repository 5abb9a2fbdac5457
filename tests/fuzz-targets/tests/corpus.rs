//! Replays the fuzzing corpus.

use std::fs;
use std::panic::catch_unwind;

use ottla_fuzz_targets::{TARGETS, Target};
use ottla_machine::Rng;
use ottla_testdisk::{sample, seed};

#[test]
fn every_corpus_input_passes() {
    for target in TARGETS {
        let text = fs::read_to_string(target.corpus()).expect("every target has a corpus");
        let mut count = 0;
        for line in text.lines() {
            target.check(&hex::decode(line).expect("the input is hexadecimal"));
            count += 1;
        }
        println!("{}: {count} inputs", target.name);
        assert!(count > 0, "{}", target.name);
    }
}

/// Replays inputs that once failed. Corpus minimization never removes these.
#[test]
fn regression_inputs_pass() {
    let lines = include_str!("../corpus/found.txt").lines();
    let mut count = 0;
    for (name, input) in lines.filter_map(|line| line.split_once(' ')) {
        let target = Target::named(name).expect("the target exists");
        target.check(&hex::decode(input).expect("the input is hexadecimal"));
        count += 1;
    }
    assert!(count > 0);
}

/// Needs no corpus: every input is a sequence of well-formed requests.
#[test]
fn extreme_request_values_trip_no_check() {
    let target = Target::named("session").expect("the target exists");
    let first = seed("session");
    let failed = sample(3_000, 100).into_iter().filter(|nth| {
        let mut rng = Rng::new([7; 32]).child(first).child(*nth as u64);
        let input: Vec<u8> = (0..400).map(|_| rng.below(256) as u8).collect();
        let failed = catch_unwind(|| target.check(&input)).is_err();
        if failed {
            println!("for corpus/found.txt: session {}", hex::encode(&input));
        }
        failed
    });
    assert_eq!(failed.count(), 0);
}
