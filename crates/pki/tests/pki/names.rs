//! Distinguished names and mapping rules, compared with results recorded from the JDK and Kafka.

use ottla_pki::{PrincipalMapper, fuzz};

use crate::setup::{assert_fails, text};

#[test]
fn names_match_the_jdk() {
    for line in text("names.txt").lines() {
        let (hex, expected) = line.strip_suffix("\t.").unwrap().split_once('\t').unwrap();
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let der: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let expected = expected.replace("<CR>", "\r").replace("<LF>", "\n");
        assert_eq!(fuzz::name(&der), Some(expected));
    }
}

#[test]
fn name_with_invalid_utf8_has_no_principal() {
    let name = |byte| fuzz::name(&[0x30, 12, 0x31, 10, 0x30, 8, 6, 3, 85, 4, 3, 0x0c, 1, byte]);
    assert_eq!(name(b'a').unwrap(), "CN=a");
    assert_eq!(name(0xff), None);
}

#[test]
fn rules_match_kafka() {
    let table = text("rules.txt");
    let mut rows = table
        .lines()
        .map(|line| line.split('\t').collect::<Vec<_>>());
    let subjects = rows.next().unwrap();
    for row in rows {
        let mapper = PrincipalMapper::new(&row[0].replace("<LF>", "\n"));
        for (subject, expected) in subjects.iter().zip(&row).skip(1) {
            let actual = match mapper.as_ref().map(|it| it.map(subject)) {
                Ok(Ok(name)) => format!("={name}"),
                Ok(Err(_)) => "unmatched".to_owned(),
                Err(_) => "invalid".to_owned(),
            };
            assert_eq!(actual, *expected, "{} on {subject}", row[0]);
        }
    }
}

#[test]
fn unsupported_regex_syntax_is_rejected() {
    for pattern in [
        "(?=a)a",
        "(?<!a)b",
        "(?>a)",
        "a*+",
        "a{2}+",
        r"(a)\1",
        r"\p{L}",
        r"\Qa\E",
        r"\h",
        r"\v",
        r"a\Z",
        "[a[b]]",
        "[a-z&&b]",
        "[[:alpha:]]",
        "(?U)a",
        "(?x)a",
        "(a{999}){999}",
    ] {
        let rules = format!("DEFAULT,RULE:{pattern}/x/");
        assert_fails(PrincipalMapper::new(&rules), "rule 2 is invalid");
    }
    for rules in ["", "RULE:a/$1/", "RULE:(a)/$/", "RULE:(a)/${b}/"] {
        assert_fails(PrincipalMapper::new(rules), "ssl.principal.mapping.rules");
    }
}

#[test]
fn dash_after_a_class_is_a_literal() {
    let mapper = PrincipalMapper::new(r"RULE:^CN=([\w-.]+).*$/$1/").unwrap();
    assert_eq!(mapper.map("CN=a-1.b,O=Shop").unwrap(), "a-1.b");
}
