//! Statistics over a table depend only on its current rows.

use super::run::{Random, Run, plan_declared};
use crate::Limits;

fn start(select: &str) -> Run {
    let table = "CREATE TABLE p (k STRING PRIMARY KEY, x DOUBLE, y DOUBLE)
        WITH (KAFKA_TOPIC='p', VALUE_FORMAT='JSON')";
    let plan = plan_declared(
        table,
        &format!("SELECT {select} FROM p GROUP BY 1 = 1 EMIT CHANGES"),
    );
    let mut run = Run::without_partitions(plan, Limits::default());
    run.catch_up();
    run
}

#[test]
fn corrected_outlier_leaves_no_trace() {
    let mut run = start("round(stddev_sample(x), 9), round(correlation(x, y), 9), covar_pop(x, y)");
    run.send("p", &["1 a 1 10", "1 b 3 30", "1 c 1e9 50"]);
    assert_eq!(
        run.send("p", &["1 c 5 50"]),
        ["2.0 1.0 26.666666666666668 @1"]
    );
}

#[test]
fn any_history_gives_the_statistics_of_the_current_rows() {
    let select = "stddev(x), var_pop(y), sum(x), covar_samp(x, y), corr(x, y)";
    let values = [
        "0.1", "-7.25", "19.5", "1e9", "3e-200", "1e300", "inf", "NaN", "null",
    ];
    for seed in 0..10 {
        let mut random = Random(seed);
        let mut run = start(select);
        for _ in 0..20 {
            let [x, y] = [(); 2].map(|()| values[random.below(values.len())]);
            run.send("p", &[&format!("1 k{} {x} {y}", random.below(4))]);
            if random.below(5) == 0 {
                run.restart().unwrap();
            }
        }
        let last = ["1 k0 0.1 2", "1 k1 -", "1 k2 0.7 3.3", "1 k3 20.7 0.01"];
        assert_eq!(
            run.send("p", &last),
            start(select).send("p", &last),
            "seed {seed}"
        );
    }
}

#[test]
fn state_without_exact_sums_continues_from_its_rounded_values() {
    let mut run = start("var_pop(x)");
    run.send("p", &["1 a 1 0", "1 b 3 0"]);
    let group = run.state_topic.iter_mut().find(|it| it.key[0] == 0x82);
    // The header, the number of rows, and DataFusion's three values.
    group
        .unwrap()
        .value
        .as_mut()
        .unwrap()
        .truncate(16 + 8 + 3 * 9);
    run.restart().unwrap();
    assert_eq!(run.send("p", &["2 b 7 0"]), ["9.0 @2"]);
}

#[test]
fn correlation_stays_between_minus_one_and_one() {
    let mut run = start("correlation(x, y), correlation(x, -y)");
    let rows = run.send("p", &["1 a 0.1 1", "1 b 0.2 2", "1 c 0.3 3"]);
    assert_eq!(rows, ["1.0 -1.0 @1"]);
}
