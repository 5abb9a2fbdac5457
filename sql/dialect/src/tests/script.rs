//! Splitting of scripts, and positions in them.

use crate::{MAX_STATEMENT_BYTES, Position, is_complete, parse, split};

#[test]
fn semicolons_in_quotes_and_comments_do_not_split() {
    let script = "\u{feff}-- a;\nSELECT 'it''s;', `a;`, \"b;\" /* ; */;;\n  SHOW TABLES -- end;";
    let statements = split(script);
    let texts: Vec<_> = statements.iter().map(|it| it.sql).collect();
    assert_eq!(
        texts,
        [
            "SELECT 'it''s;', `a;`, \"b;\" /* ; */",
            "SHOW TABLES -- end;"
        ]
    );
    assert_eq!(statements[1].start, Position { line: 3, column: 3 });
    assert!(
        statements
            .iter()
            .all(|it| it.parse(MAX_STATEMENT_BYTES).is_ok())
    );
}

#[test]
fn input_is_complete_after_the_last_semicolon() {
    for script in ["", "-- note", "SELECT 1; /* note */", "SELECT ';';"] {
        assert!(is_complete(script), "{script}");
    }
    for script in ["SELECT 1", "SELECT ';", "SELECT 1 -- ;", "SELECT 1; /* ;"] {
        assert!(!is_complete(script), "{script}");
    }
}

#[test]
fn errors_count_lines_and_characters_from_the_start_of_the_script() {
    let script = "SELECT 'ä'; SHOW NOTHING;\nSELECT 1,\n  2 3; SELECT 'open";
    let errors = split(script)
        .into_iter()
        .filter_map(|it| it.parse(100).err());
    let positions: Vec<_> = errors.map(|it| it.position.unwrap()).collect();
    let expected = [(1, 18), (3, 5), (3, 15)].map(|(line, column)| Position { line, column });
    assert_eq!(positions, expected);
}

#[test]
fn parse_takes_exactly_one_statement() {
    let error = |sql| parse(sql).unwrap_err().to_string();
    assert_eq!(error(" ; "), "expected a statement, found none");
    assert_eq!(
        error("SELECT 1; SELECT 2"),
        "line 1, column 11: expected only one statement"
    );
}
