//! RE2's named character classes. Topic names are ASCII, so a class is a set of ASCII characters.

/// A set of ASCII characters: bit `n` stands for the character with code `n`.
pub(super) type CharSet = u128;

/// The ASCII characters from `low` to `high`, inclusive.
pub(super) fn range(low: u32, high: u32) -> CharSet {
    (low..=high.min(127)).fold(0, |set, code| set | 1 << code)
}

/// The union of inclusive ranges, given as pairs of characters.
fn ranges(pairs: &str) -> CharSet {
    let pairs = pairs.as_bytes().chunks(2);
    pairs.fold(0, |set, it| set | range(it[0].into(), it[1].into()))
}

/// Adds the other case of each letter.
pub(super) fn fold_case(set: CharSet) -> CharSet {
    set | (set & ranges("AZ")) << 32 | (set & ranges("az")) >> 32
}

/// The characters of `set` that a topic name can contain.
pub(super) fn topic_characters(set: CharSet) -> impl Iterator<Item = char> {
    let set = set & ranges("-.09AZ__az");
    let codes = (0..128_u8).filter(move |code| set >> code & 1 == 1);
    codes.map(char::from)
}

/// The class `[:name:]`.
pub(super) fn posix(name: &str) -> Option<CharSet> {
    Some(ranges(match name {
        "alnum" => "09AZaz",
        "alpha" => "AZaz",
        "ascii" => "\0\x7f",
        "blank" | "cntrl" | "space" => "",
        "digit" => "09",
        "graph" | "print" => "!~",
        "lower" => "az",
        "punct" => "!/:@[`{~",
        "upper" => "AZ",
        "word" => "09AZ__az",
        "xdigit" => "09AFaf",
        _ => return None,
    }))
}

/// The general categories that contain no character of a topic name.
const OTHER_CATEGORIES: &str =
    "C Cc Cf Co Cs Lm Lo Lt M Mc Me Mn Nl No Pe Pf Pi Ps S Sc Sk Sm So Z Zl Zp Zs";

/// The class `\p{name}`. Scripts other than Latin and Common are not supported.
pub(super) fn unicode(name: &str) -> Option<CharSet> {
    Some(ranges(match name {
        "Any" => "\0\x7f",
        "L" | "Latin" => "AZaz",
        "Ll" => "az",
        "Lu" => "AZ",
        "N" | "Nd" => "09",
        "P" => "-.__",
        "Pc" => "__",
        "Pd" => "--",
        "Po" => "..",
        "Common" => "-.09__",
        _ if OTHER_CATEGORIES.split(' ').any(|it| it == name) => "",
        _ => return None,
    }))
}
