//! Tests of the RE2 dialect. RE2/J, which Kafka uses, gives the same results.

use super::TopicRegex;

/// An expression, names that it matches, and names that it does not.
const VALID: &[(&str, &str, &str)] = &[
    (r"orders", "orders", "orders2 my-orders"),
    (r"a|b", "a b", "ab"),
    (r"(^foo.*)|(^bar$)", "foo foo.1 bar", "bar1 xfoo"),
    (r"a\.b-c_\d+?", "a.b-c_12", "axb-c_1 a.b-c_"),
    (r"\Qa.b\E+", "a.b a.bb", "axb a.ba.b"),
    (r"x\Q.*", "", "x x.a"),
    (r"\pL\p{Lu}\PL\p{^N}\p{Sm}?", "aB1- ZZ.a", "ab1- aBc- aB11"),
    (r"(?i)ab(?-i)c", "ABc abc", "abC"),
    (r"(a(?i)b)c|(?i:d)e", "aBc De", "aBC DE"),
    (r"(?i)[^a]\P{Lu}", "b1", "A1 a1 bb"),
    (
        r"(?P<x>a)(?sU)b{2,3}c{2,}d{0}",
        "abbcc abbbccc",
        "abcc abbccd",
    ),
    (r"a{,2}|b{x}|c{01}|d", "d", "a aa b c"),
    (r"[a&&b][]c][[d][+--]", "acd- bcd-", "acd. ccd-"),
    (r"[[:upper:][:digit:]-][[:^alpha:]]", "A1 -- 1_", "a1 AA"),
    (r"[^\W_][a-c-e]", "a- 1e", "_a .a ad"),
    (r"\141\x62\x{63}\0?\<?é?", "abc", "ab"),
    (r"\Aa\b.\bb\B.\z", "a.bc", "a_bc a.b."),
    (r"^*a()(|b)", "a ab", "b"),
];

const INVALID: &str = r"( a) a)(b [a [] [b-a] *a a** a|+ a{2}{3} a{2,1} a{1001} \ \1 \8 \y \xg1 \x{}
    \x{110000} \u0041 \p \p{Alpha} \p{L [[:foo:]] (?=a) (?<!a) (?x)a (?i-) (?P<>a) (? [a-\d] [\b]";

#[test]
fn expressions_match_whole_names_as_in_re2() {
    for (re2, matching, others) in VALID {
        let regex = TopicRegex::new(re2).unwrap_or_else(|why| panic!("{re2}: {why}"));
        for name in matching.split_whitespace() {
            assert!(regex.matches(name), "{re2} must match {name}");
        }
        for name in others.split_whitespace() {
            assert!(!regex.matches(name), "{re2} must not match {name}");
        }
    }
}

#[test]
fn invalid_expressions_are_rejected() {
    for re2 in INVALID.split_whitespace() {
        let why = TopicRegex::new(re2).expect_err(re2);
        assert!(!why.contains("too large"), "{re2} passed the translation");
    }
}

#[test]
fn limits_are_exact_and_named_in_the_error() {
    let error = |re2: String| TopicRegex::new(&re2).err().unwrap_or_default();
    let nested = |depth| "(a|b".repeat(depth) + &")*".repeat(depth);
    assert_eq!(error(".".repeat(4_096)), "");
    assert!(error(".".repeat(4_097)).contains("4096 elements"));
    assert!(error("((a{1000}){1000}){1000}".into()).contains("4096 elements"));
    assert!(error(".*".to_owned() + &"ab".repeat(4_096)).contains("4096 elements"));
    assert!(error(format!("(a{}){{1000}}", "b".repeat(1_000))).contains("too large"));
    assert_eq!(error(nested(32)), "");
    assert!(error(nested(33)).contains("32 nested"));
    assert_eq!(error("(?i)".repeat(8_191) + "abc"), "");
    assert!(error("(?i)".repeat(8_192)).contains("32767 bytes"));
}

#[test]
fn long_lists_of_topic_names_are_accepted() {
    let name = |n| format!("company.orders-europe.events-{n}");
    for (count, separator) in [(150, "|"), (900, "|"), (500, ".*|.*")] {
        let names: Vec<String> = (0..count).map(name).collect();
        let regex = TopicRegex::new(&names.join(separator)).expect("a valid expression");
        assert!(regex.matches(&name(count - 1)) && !regex.matches(&name(-1)));
    }
}
