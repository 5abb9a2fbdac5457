//! The substitution of variables.

use crate::{MAX_STATEMENT_BYTES, Variables, split};

fn substitute(value: &str, sql: &str) -> Result<String, String> {
    let mut variables = Variables::default();
    variables.set("v", Some(value)).unwrap();
    variables.substitute(split(sql)[0]).map_err(|it| it.message)
}

#[test]
fn variables_replace_names_literals_and_parts_of_them() {
    for (value, sql, expected) in [
        (
            "dev",
            "${V}_orders '${v}.in' `${v}`",
            "dev_orders 'dev.in' `dev`",
        ),
        ("'my_topic'", "a=${v}", "a='my_topic'"),
        ("-1", "5 -${v}", "5 - -1"),
        ("it's `x`", "'${v}' `${v}`", "'it''s `x`' `it's ``x```"),
        ("${v}", "'${v}'", "'${v}'"),
        (
            "x",
            "'$${v} ${other} $${other} ${1} $${1} $'",
            "'${v} ${other} $${other} ${1} $${1} $'",
        ),
        (
            "x",
            "a /* ${v} */ $$ ${v}; $$ -- ${v}",
            "a /* ${v} */ $$ ${v}; $$ -- ${v}",
        ),
    ] {
        assert_eq!(substitute(value, sql).unwrap(), expected);
    }
}

#[test]
fn value_outside_quotes_cannot_change_the_statement() {
    for value in [
        "1 OR true",
        "a; DROP STREAM s",
        "a--",
        "'a' OR 'b'",
        "'",
        "a-b",
    ] {
        let error = substitute(value, "SELECT ${v}").unwrap_err();
        assert!(error.contains("not one name or literal"), "{value}");
    }
}

#[test]
fn definitions_cannot_fill_the_memory() {
    let doubling = "DEFINE a = '${a}${a}';".repeat(15);
    let script = format!("DEFINE a = 'x'; {doubling}");
    let mut variables = Variables::default();
    for text in split(&script) {
        variables.parse(text, MAX_STATEMENT_BYTES).unwrap();
    }
    let copy = split("SELECT '${a}'")[0];
    let error = (0..1_000).find_map(|_| variables.substitute(copy).err());
    assert!(error.unwrap().message.contains("16 MiB"));
}
