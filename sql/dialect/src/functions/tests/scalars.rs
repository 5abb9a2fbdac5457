//! The scalar functions, except those on times.

use super::check;

#[test]
fn overflow_is_an_error() {
    let cases = "
        big + 0, small - 1, -big => 9223372036854775807|2147483646|-9223372036854775807
        big + 1 !! overflow
        -big - 2 !! overflow
        big * 2 !! overflow
        small + small !! overflow
        -(-big - 1) !! overflow
        abs(-big - 1) !! overflow
        (-big - 1) / -1 !! overflow
        big / 0 !! Divide by zero
        9223372036854775807 + 1 !! overflow
        CAST(big AS INT) !! cast
        CAST(1e19 AS BIGINT) !! cast
        CAST(big AS DECIMAL(10, 0)) !! too large
        huge + 0 => 99999999999999999999999999999999999999
        huge + 1 !! too large
        big + NULL, 7 / 2 => NULL|3
        CASE WHEN big < 5 THEN big + 1 ELSE 0 END => 0";
    let from = "FROM (VALUES (9223372036854775807, CAST(2147483647 AS INT),
        CAST('99999999999999999999999999999999999999' AS DECIMAL(38, 0)))) t(big, small, huge)";
    check(cases, from);
}

#[test]
fn numbers_round_ties_upward() {
    let cases = "
        round(1.5), round(-1.5), round(-1.6), round(0.49999999999999994) => 2|-1|-2|0
        round(1.005, 2), round(-1.005, 2), round(1250.0, -2), round(1e300, 2) > 0 => 1.01|-1.0|1300.0|true
        round(1250, -2), round(-1250, -2), round(7), round(7, -99), round(7, 99) => 1300|-1200|7|0|7
        round(CAST(9.95 AS DECIMAL(3, 2)), 1), round(CAST(-9.5 AS DECIMAL(3, 2))) => 10.00|-9
        round(9223372036854775807, -1) !! ast
        round(1e19) !! cast
        round(NULL), round(1.5, NULL) => NULL|NULL
        sign(-0.2), sign(0), sign(7), sign(NULL) => -1|0|1|NULL
        ceil(1.2), floor(-1.2), greatest(1, NULL, 3), least(2, NULL) => 2.0|-2.0|3|2
        generate_series(1, 3), generate_series(5, 0, -2), generate_series(1, 0, 2) => [1, 2, 3]|[5, 3, 1]|[]
        generate_series(1, 2, 0) !! must not be zero
        generate_series(0, 9223372036854775807) !! exceeds the limit
        range(1, 5) !! Invalid function
        round(geo_distance(51.5, -0.13, 48.86, 2.35)), round(geo_distance(0, 0, 0, 1, 'miles')) => 343|69
        geo_distance(91, 0, 0, 0) !! not within
        CAST('TRUE' AS BOOLEAN), CAST('yes' AS BOOLEAN), CAST('maybe' AS BOOLEAN) => true|true|false";
    check(cases, "");
}

#[test]
fn strings_count_code_points_from_one() {
    let cases = r"
        ucase('añb'), lcase('AÑB'), len('añb'), len(to_bytes('añb', 'utf8')) => AÑB|añb|3|4
        'a' + 'b' + 'c', concat('a', NULL, 'b'), concat_ws('-', 'a', NULL, 'b') => abc|ab|a-b
        `substring`('größe', 3, 2), `substring`('größe', -2), `substring`('abc', 0, 2), `substring`('abc', 9) || '.' => öß|ße|ab|.
        chr(75), chr('\u597d'), chr('\ud83d\ude00'), chr(-1) => K|好|😀|NULL
        initcap('one-two  THREE') => One-two  Three
        instr('abcabcabc', 'bc'), instr('abcabcabc', 'bc', 3, 2), instr('abc', 'x') => 2|8|0
        instr('CORPORATE FLOOR', 'OR', -3), instr('CORPORATE FLOOR', 'OR', -3, 2) => 5|2
        lpad('ab', 7, 'xyz'), rpad('ab', 4, 'é'), lpad('abc', 2, 'x'), lpad('a', 3, ''), rpad('a', -1, 'x') => xyzxyab|abéé|ab|NULL|NULL
        lpad('a', 2000000000, 'x') !! exceeds the limit
        repeat('ab', 2) => abab
        repeat('ab', 9223372036854775807) !! exceeds the limit
        replace('banana', 'an', '-'), replace('a', NULL, 'b'), len(replace(repeat('x', 9000), 'y', repeat('y', 9000))) => b--a|NULL|9000
        replace(repeat('x', 9000), 'x', repeat('y', 9000)) !! exceeds the limit
        regexp_replace(repeat('x', 9000), '.+', repeat('$0', 9000)) !! exceeds the limit
        elt(2, 'a', 'b'), elt(0, 'a'), elt(3, 'a', 'b'), field('b', 'a', NULL, 'b'), field(NULL, 'a') => b|NULL|NULL|3|0
        split(',a,,b', ','), split('añ', ''), split(NULL, ',') => [, a, , b]|[a, ñ]|NULL
        split_to_map('a=1;b=2=3;c;a=4', ';', '='), split_to_map('a', '', '=') => {a: 4, b: 2=3}|NULL
        mask('Ab 12'), mask('Ab 12', '*', NULL, '0', NULL) => Xx-nn|*b 00
        mask_left('Ab 12', 2), mask_right('Ab 12', 2), mask_keep_left('Ab 12', 2), mask_keep_right('Ab 12', 2) => Xx 12|Ab nn|Ab-nn|Xx-12
        mask_left('a', -1) !! negative
        regexp_extract('(\w+)@(\w+)', 'to a@b', 2), regexp_extract('\d+', 'a12b3'), regexp_extract('x', 'a'), regexp_extract('a', 'a', 1) => b|12|NULL|NULL
        regexp_extract_all('(\d)\d', '1234x', 1) => [1, 3]
        regexp_replace('a1b2', '(\d)', '$1_\$') => a1_$b2_$
        regexp_split_to_array('1a22b', '\d+') => [, a, b]
        regexp_extract('(?=a)', 'a') !! invalid regular expression '(?=a)': look-around
        lpad(1, 2) !! LPAD(STRING, BIGINT, [STRING]) does not accept the arguments (BIGINT, BIGINT)
        ucase() !! does not accept";
    check(cases, "");
}

#[test]
fn columns_and_constants_mix_in_a_call() {
    let cases = "
        lpad(text, number, '.') => ..a; NULL; c
        regexp_extract(text, 'abc') => a; NULL; c
        split_to_map(text || '=1', ',', '=') => {a: 1}; NULL; {cc?: 1}
        round(1.255, number) => 1.255; 1.26; 1.3
        to_json_string(text) => \"a\"; null; \"cc?\"
        as_value(number), ifnull(text, 'none') => 3|a; 2|none; 1|cc?";
    check(
        cases,
        "FROM (VALUES ('a', 3), (NULL, 2), ('cc?', 1)) t(text, number)",
    );
}

#[test]
fn bytes_convert_through_encodings() {
    let cases = "
        from_bytes(to_bytes('é', 'utf8'), 'hex'), from_bytes(to_bytes('0x4869', 'hex'), 'base64') => C3A9|SGk=
        from_bytes(to_bytes('é!', 'ascii'), 'ascii'), encode('SGk=', 'base64', 'utf8'), encode('é', 'utf8', 'hex') => ?!|Hi|c3a9
        to_bytes('zz', 'hex') !! invalid hex
        to_bytes('a', 'rot13') !! is not an encoding
        int_from_bytes(to_bytes('00000102', 'hex')), int_from_bytes(to_bytes('02010000', 'hex'), 'LITTLE_ENDIAN') => 258|258
        bigint_from_bytes(to_bytes('01', 'hex')), double_from_bytes(to_bytes('3ff8000000000000', 'hex')) => NULL|1.5";
    check(cases, "");
}

#[test]
fn json_keeps_order_and_digits() {
    let cases = r#"
        extractjsonfield(j, '$.z.n'), extractjsonfield(j, '$.a[1]'), extractjsonfield(j, '$["b c"]') => 1.50|x "y"|true
        extractjsonfield(j, '$.a'), extractjsonfield(j, '$.a[2]'), extractjsonfield(j, '$.q.r') => [1,"x \"y\"",null]|NULL|NULL
        extractjsonfield('{', '$.a'), extractjsonfield('{"a":1} x', '$.a') => NULL|NULL
        extractjsonfield(j, '$.a[*]') !! not a supported JSON path
        json_keys(j), json_keys('[]'), json_records('{"b": "x", "a": [ 1 ]}') => [z, a, b c]|NULL|{b: "x", a: [1]}
        is_json_string(j), is_json_string(''), is_json_string(NULL) => true|false|false
        json_array_length('[1, [2, 3]]'), json_array_length('{}'), json_items('[{"a": 1}, "b"]') => 2|NULL|[{"a":1}, "b"]
        json_array_contains('[1, "2"]', 1), json_array_contains('[1, "2"]', 2), json_array_contains('x', 1) => true|false|false
        json_concat('{"b": 1, "a": 2}', '{"b": 3}'), json_concat('[1]', '{}', '2'), json_concat('x', '1') => {"b":3,"a":2}|[1,{},2]|NULL
        to_json_string(named_struct('A', [1, NULL], 'B', to_bytes('Hi', 'utf8'))), to_json_string(NULL) => {"A":[1,null],"B":"SGk="}|null
        to_json_string(from_unixtime(1500)) => "1970-01-01T00:00:01.500""#;
    let from =
        r#"FROM (VALUES ('{"z": {"n": 1.50}, "a": [1, "x \"y\"", null], "b c": true}')) t(j)"#;
    check(cases, from);
}

#[test]
fn urls_split_into_decoded_parts() {
    let cases = "
        url_extract_protocol(u), url_extract_host(u), url_extract_port(u), url_extract_path(u) => https|Example.com|443|/a b
        url_extract_query(u), url_extract_fragment(u), url_extract_parameter(u, 'x y'), url_extract_parameter(u, 'z') => x y=1+2&z|f g|1 2|NULL
        url_extract_host('http://[::1]/'), url_extract_port('http://[::1]/'), url_extract_host('not a url') => [::1]|NULL|NULL
        url_encode_param('a b&é'), url_decode_param('a+b%26%C3%A9') => a%20b%26%C3%A9|a b&é";
    check(
        cases,
        "FROM (VALUES ('https://me@Example.com:443/a%20b?x%20y=1+2&z#f%20g')) t(u)",
    );
}

#[test]
fn collections_treat_nulls_as_documented() {
    let cases = "
        array_length(a), array_length(none), array_length(slice(a, 9, 9)), array_contains(a, 2) => 5|NULL|0|true
        array_concat([1], none), array_concat(none, none), array_distinct(a), array_distinct(none) => [1]|NULL|[3, 1, NULL, 2]|NULL
        array_except(a, [1]), array_except(a, none), array_union(a, [4, 1]), array_union(none, a) => [3, NULL, 2]|NULL|[3, 1, NULL, 2, 4]|NULL
        array_intersect(a, [2, 3]), array_intersect([2, 3], a), array_intersect(a, none) => [3, 2]|[2, 3]|NULL
        array_max(a), array_min(a), array_join(a), array_join(['a', 'b'], '-') => 3|1|3,1,null,2,1|a-b
        array_remove(a, 1), array_remove(a, NULL), array_remove(none, 1) => [3, NULL, 2]|[3, 1, 2, 1]|NULL
        array_sort(a), array_sort(a, 'DESC'), slice(a, 2, 4) => [1, 1, 2, 3, NULL]|[3, 2, 1, 1, NULL]|[1, NULL, 2]
        as_map(['k'], [1]), map_keys(m), map_values(m) => {k: 1}|[b, a]|[1, 2]
        entries(m, false), entries(m, true) => [{K: b, V: 1}, {K: a, V: 2}]|[{K: a, V: 2}, {K: b, V: 1}]
        map_union(m, as_map(['c', 'b'], [3, 4])), map_union(NULL, m) => {b: 4, a: 2, c: 3}|{b: 1, a: 2}
        map_union(m, as_map(['c'], ['x'])) !! needs maps of one type
        ifnull(none, [7]), nullif(1, 1), coalesce(NULL, 2) => [7]|NULL|2";
    let from = "FROM (VALUES ([3, 1, NULL, 2, 1], CAST(NULL AS BIGINT[]), as_map(['b', 'a'], [1, 2]))) t(a, none, m)";
    check(cases, from);
}
