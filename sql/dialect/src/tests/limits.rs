//! Statements that are too long or too deep give an error, and those within the limits work. The
//! tests run on threads with the default stack.

use super::cases::shop;

fn nest(open: &str, core: &str, close: &str, levels: usize) -> String {
    format!("{}{core}{}", open.repeat(levels), close.repeat(levels))
}

fn assert_rejected(sql: &str, reason: &str) {
    let error = shop().run(sql).unwrap_err().to_string();
    assert!(error.contains(reason), "{:.60}: {error:.200}", sql);
}

#[test]
fn long_statement_is_rejected() {
    let sql = format!("SELECT '{}'", "a".repeat(70_000));
    assert_rejected(&sql, "the limit is 65536");
}

#[test]
fn deep_nesting_is_rejected() {
    let pairs = [
        ("(", ")"),
        ("abs(", ")"),
        ("ARRAY[", "]"),
        ("(SELECT ", ")"),
        ("CASE WHEN true THEN ", " END"),
        ("STRUCT(a := ", ")"),
        ("(", ""),
    ];
    for (open, close) in pairs {
        let sql = format!("SELECT {}", nest(open, "1", close, 2_000));
        assert_rejected(&sql, "levels of nesting");
    }
    let deep_map = nest("MAP<INT, ", "INT", "> ", 200);
    assert_rejected(
        &format!("CREATE STREAM s (a {deep_map})"),
        "more than 32 levels",
    );
    let deep_struct = nest("STRUCT<a INT, b ", "INT", "", 3_000);
    assert_rejected(&format!("SELECT {deep_struct}"), "column");
}

#[test]
fn long_chains_are_rejected() {
    for link in [
        "+1", " OR a", "[1]", "->a", ".a", "::INT", " IS NULL", " IN (1)", "+(1,1)",
    ] {
        assert_rejected(
            &format!("SELECT a{}", link.repeat(7_000)),
            "chains more than",
        );
    }
    for prefix in ["NOT ", "- ", "a => ", "INTERVAL ", "EXPLAIN "] {
        assert_rejected(
            &format!("SELECT {}1", prefix.repeat(7_000)),
            "chains more than",
        );
    }
    let across_levels = nest("(", "1", &format!("{})", "+1".repeat(200)), 30);
    assert_rejected(&format!("SELECT {across_levels}"), "chains more than");
    let unions = " UNION SELECT 1, 2".repeat(3_000);
    assert_rejected(&format!("SELECT 1, 2{unions}"), "more than 64 queries");
    let tables: String = (0..3_000).map(|n| format!(", orders o{n}")).collect();
    assert_rejected(
        &format!("SELECT 1 FROM orders{tables}"),
        "more than 64 sources",
    );
}

#[test]
fn exponential_expansions_are_rejected() {
    let doubling = (1..40).map(|n| format!(", t{n} AS (SELECT 1 FROM t{0} a, t{0} b)", n - 1));
    let doubling: String = doubling.collect();
    let sql = format!("WITH t0 AS (SELECT id FROM orders){doubling} SELECT * FROM t39");
    assert_rejected(&sql, "more than 64 sources");
    let pairs = [
        ("coalesce(", ", 1)"),
        ("transform(tags, x => ", ")"),
        ("(", " / 2.0)"),
        ("CAST(1 + ", " AS DOUBLE)"),
        ("filter(", ", x => true)"),
        ("CASE WHEN ", " IS NOT NULL THEN id END"),
        ("(", " > ALL(tags))"),
        ("(", " BETWEEN false AND true)"),
        ("(", " IN (id, total))"),
    ];
    for (open, close) in pairs {
        let sql = format!("SELECT {} FROM orders", nest(open, "id", close, 30));
        assert_rejected(&sql, "expands to more than");
    }
    let sql = format!("SELECT id{} FROM orders", " + 1".repeat(240));
    assert_rejected(&sql, "expands to more than");
    let cube = "id, ".repeat(25);
    let sql = format!("SELECT count(*) FROM orders GROUP BY CUBE ({cube}id)");
    assert_rejected(&sql, "expands to more than");
    let sql = format!("SELECT {}* FROM orders", "*,".repeat(30_000));
    assert_rejected(&sql, "at most 1000 columns");
    let tripling = nest(
        "SELECT id + id + id AS id FROM (",
        "SELECT id FROM orders",
        ")",
        25,
    );
    assert_rejected(&tripling, "expands to more than");
}

#[test]
fn syntax_error_in_deep_nesting_does_not_backtrack_exponentially() {
    for open in [
        "CAST(",
        "TRIM(",
        "f(",
        "(",
        "POSITION(",
        "CEIL(",
        "a.b(",
        "EXTRACT(",
        "MAP(",
    ] {
        assert_rejected(
            &format!("SELECT {}", nest(open, "1 1", ")", 30)),
            "expected",
        );
    }
    assert_rejected(
        &format!("SELECT 1 FROM {}", nest("(", "1 1", ")", 30)),
        "expected",
    );
}

#[test]
fn statements_at_the_limits_work() {
    let mut service = shop();
    let mut first_row = |expr: String| {
        service
            .run(&format!("SELECT {expr} FROM orders EMIT CHANGES"))
            .unwrap();
        let sql = format!("SELECT {expr} FROM orders ORDER BY id");
        service.run(&sql).unwrap().swap_remove(1)
    };
    assert_eq!(first_row(format!("id{}", " + 1".repeat(50))), "51");
    assert_eq!(
        first_row(format!("id = 0{}", " OR id = 1".repeat(120))),
        "true"
    );
    assert_eq!(first_row(format!("{}true", "NOT ".repeat(40))), "true");
    assert_eq!(first_row(nest("abs(", "id", ")", 32)), "1");
    assert_eq!(
        first_row(nest("CASE WHEN id > 0 THEN ", "id", " END", 32)),
        "1"
    );
    let list: Vec<String> = (2..3_000).map(|it| it.to_string()).collect();
    assert_eq!(first_row(format!("id IN ({})", list.join(","))), "false");
    let branches: String = (0..500)
        .map(|n| format!("WHEN id = {n} THEN {n} "))
        .collect();
    assert_eq!(first_row(format!("CASE {branches} END")), "1");
}
