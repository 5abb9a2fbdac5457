//! Runs the scripts in `cases/`, each after `shop.sql`. The lines that start with `-->` are the
//! expected outcome of the statement before them. `UPDATE_CASES=1` rewrites them, for review.

use std::path::PathBuf;

use super::service::Service;
use crate::split;

fn path(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "cases", name].iter().collect()
}

fn read(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

pub(super) fn shop() -> Service {
    let script = read("shop.sql");
    Service::new(&split(&script).iter().map(|it| it.sql).collect::<Vec<_>>())
}

fn check(name: &str) {
    let expected = read(name);
    let (mut service, mut actual, mut statement) = (shop(), String::new(), String::new());
    for line in expected.lines().filter(|it| !it.starts_with("-->")) {
        actual += &format!("{line}\n");
        if !line.is_empty() && !line.starts_with("--") {
            statement += &format!("{line}\n");
        }
        if statement.ends_with(";\n") {
            let outcome = service.run(&std::mem::take(&mut statement));
            let lines = outcome.unwrap_or_else(|error| vec![format!("error: {error}")]);
            for line in lines.iter().flat_map(|it| it.lines()) {
                actual += &format!("{}\n", format!("--> {line}").trim_end());
            }
        }
    }
    if std::env::var_os("UPDATE_CASES").is_some() {
        return std::fs::write(path(name), actual).unwrap();
    }
    for (number, (actual, expected)) in (1..).zip(actual.lines().zip(expected.lines())) {
        assert_eq!(actual, expected, "{name}:{number}");
    }
    assert_eq!(actual.len(), expected.len(), "the end of {name}");
}

#[test]
fn expressions_have_the_types_and_values_of_ksqldb() {
    check("expressions.sql");
}

#[test]
fn functions_have_the_results_of_ksqldb() {
    check("functions.sql");
}

#[test]
fn ad_hoc_queries_resolve_names_in_any_case() {
    check("ad_hoc.sql");
}

#[test]
fn continuous_queries_get_their_names_keys_and_plans() {
    check("continuous.sql");
}

#[test]
fn statements_change_the_catalog_or_name_the_problem() {
    check("statements.sql");
}

#[test]
fn definitions_in_use_can_only_grow() {
    check("growth.sql");
}

#[test]
fn properties_of_formats_are_checked_against_the_inherited_format() {
    check("formats.sql");
}

#[test]
fn user_defined_functions_and_types_are_checked_and_evaluated() {
    check("user_functions.sql");
}

#[test]
fn examples_of_the_reference_run_in_their_order() {
    let blocks = include_str!("../../../../docs/sql/reference.md").split("```sql\n");
    let blocks = blocks.skip(1).map(|it| it.split_once("```").unwrap().0);
    let statements: Vec<&str> = blocks.flat_map(split).map(|it| it.sql).collect();
    assert!(statements.len() > 10);
    Service::new(&statements);
}

/// Replaces, removes and repeats words of the cases. No result may panic or have a wrong shape.
#[test]
fn mutated_statements_do_not_panic() {
    let rounds = std::env::var("MUTATIONS").map_or(1_500, |it| it.parse().unwrap());
    let script = [
        "expressions.sql",
        "functions.sql",
        "ad_hoc.sql",
        "continuous.sql",
        "statements.sql",
        "user_functions.sql",
    ]
    .map(read);
    let script = script
        .concat()
        .replace('(', "( ")
        .replace(')', " )")
        .replace(',', " ,");
    let statements = split(&script).into_iter();
    let statements: Vec<Vec<&str>> = statements
        .map(|it| it.sql.split_whitespace().collect())
        .collect();
    let mut seed = 0x2545_f491_4f6c_dd1d_u64;
    let mut below = |limit: usize| {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        (seed % limit as u64) as usize
    };
    let (mut service, mut accepted) = (shop(), 0);
    let catalog = service.catalog.clone();
    for _ in 0..rounds {
        let mut words = statements[below(statements.len())].clone();
        let donor = &statements[below(statements.len())];
        let (start, from) = (below(words.len()), below(donor.len()));
        let removed = start..words.len().min(start + below(3));
        words.splice(removed, donor[from..].iter().take(below(4)).copied());
        let sql = words.join(" ");
        let run = std::panic::AssertUnwindSafe(|| service.run(&sql));
        let outcome = std::panic::catch_unwind(run).unwrap_or_else(|_| panic!("panic in {sql}"));
        accepted += usize::from(outcome.is_ok());
        service.catalog.clone_from(&catalog);
    }
    assert!(
        accepted > rounds / 20,
        "only {accepted} statements were valid"
    );
}
