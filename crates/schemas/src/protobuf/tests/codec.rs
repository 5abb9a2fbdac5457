//! Encoding and decoding of messages.

use prost::Message;
use prost_reflect::DynamicMessage;

use super::{assert_fails, parse, proto3};
use crate::protobuf::link::Linked;
use crate::protobuf::wire::prefix_length;
use crate::{Error, Schema, Value};

fn everything() -> Schema {
    let files = [
        "any",
        "duration",
        "field_mask",
        "struct",
        "timestamp",
        "wrappers",
    ];
    let imports = files
        .map(|it| format!("import 'google/protobuf/{it}.proto';"))
        .concat();
    proto3(&format!(
        "package t; {imports}
        message M {{ oneof o {{
            double d = 1; float f = 2; int32 i = 3; uint64 u = 4; sint32 s = 5; sfixed64 x = 6;
            bool b = 7; string snake_case = 8; bytes y = 9; E e = 10; M m = 11; Plain p = 12;
            google.protobuf.Any any = 13; google.protobuf.Duration span = 14;
            google.protobuf.FieldMask mask = 15; google.protobuf.Value json = 16;
            google.protobuf.Timestamp at = 17; google.protobuf.Int64Value boxed = 18;
        }} }}
        message Plain {{
            int32 n = 1; repeated E list = 2; map<int32, string> map = 3; message Inner {{}}
        }}
        enum E {{ A = 0; B = 1; }}"
    ))
}

fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, Error> {
    let mut out = Vec::new();
    schema.encode(&Value::from_json(json.as_bytes())?, None, &mut out)?;
    Ok(out)
}

#[test]
fn values_round_trip_and_match_the_encoding_of_prost() {
    let schema = everything();
    let message = Linked::new(schema.canonical(), &[])
        .unwrap()
        .file
        .messages()
        .next()
        .unwrap();
    for json in [
        r#"{"d":"-Infinity"}"#,
        r#"{"f":0.1}"#,
        r#"{"i":-1}"#,
        r#"{"i":0}"#,
        r#"{"u":18446744073709551615}"#,
        r#"{"s":-2147483648}"#,
        r#"{"x":-9223372036854775808}"#,
        r#"{"m":{"m":{"b":true}}}"#,
        r#"{"snake_case":"é"}"#,
        r#"{"y":"AP8="}"#,
        r#"{"p":{"n":0,"list":[],"map":{}}}"#,
        r#"{"p":{"n":1,"list":["B",7,"A"],"map":{"-1":"x"}}}"#,
        r#"{"any":{}}"#,
        r#"{"any":{"@type":"x/t.M","e":"B"}}"#,
        r#"{"any":{"@type":"x/google.protobuf.Duration","value":"3s"}}"#,
        r#"{"any":{"@type":"x/unknown.Type","value":"CAE="}}"#,
        r#"{"span":"-0.25s"}"#,
        r#"{"mask":"a.fooBar,b"}"#,
        r#"{"json":null}"#,
        r#"{"json":{"a":[1,1.5,null,"x",false,{},[]]}}"#,
        r#"{"at":"1969-12-31T23:59:59.123456789Z"}"#,
        r#"{"at":{"seconds":0,"nanos":-1}}"#,
        r#"{"boxed":0}"#,
    ] {
        let bytes = encode(&schema, json).unwrap();
        let decoded = schema.decode(&bytes, None).unwrap();
        assert_eq!(decoded.to_json(), json);
        let mut again = Vec::new();
        schema.encode(&decoded, None, &mut again).unwrap();
        assert_eq!(again, bytes);
        let theirs = DynamicMessage::decode(message.clone(), &bytes[1..]).unwrap();
        assert_eq!(theirs.encode_to_vec(), bytes[1..], "{json}");
    }
}

#[test]
fn alternative_json_forms_are_accepted() {
    let schema = everything();
    for (json, expected) in [
        (r#"{"snakeCase":"a","i":null}"#, &b"\0\x42\x01a"[..]),
        (r#"{"u":"300"}"#, b"\0\x20\xac\x02"),
        (r#"{"s":-2.0}"#, b"\0\x28\x03"),
        (r#"{"f":"2"}"#, b"\0\x15\0\0\0\x40"),
        (r#"{"e":1}"#, b"\0\x50\x01"),
    ] {
        assert_eq!(encode(&schema, json).unwrap(), expected);
    }
}

#[test]
fn invalid_values_name_the_field() {
    let schema = everything();
    for (json, expected) in [
        ("[]", "M: expected an object"),
        (r#"{"m":{"z":null}}"#, "M.m.z: t.M has no such field"),
        (
            r#"{"i":2147483648}"#,
            "M.i: expected an integer in the range of int32",
        ),
        (r#"{"u":1e19}"#, "M.u: expected an integer"),
        (r#"{"f":1e39}"#, "M.f: 1e39 is out of range for a float"),
        (r#"{"i":1,"b":true}"#, "i and b are in the same oneof"),
        (
            r#"{"snake_case":"","snakeCase":""}"#,
            "M.snake_case: the field is set twice",
        ),
        (
            r#"{"p":{"list":["A","C"]}}"#,
            "M.p.list[1]: expected a value of t.E (A, B)",
        ),
        (
            r#"{"p":{"map":{"x":""}}}"#,
            "M.p.map.x: expected an integer",
        ),
        (
            r#"{"p":{"map":{"1":"","01":""}}}"#,
            "the map has this key twice",
        ),
        (
            r#"{"any":{"type_url":"x/t.M","value":"AA=="}}"#,
            "M.any: expected an object with a type URL",
        ),
        (
            &format!(r#"{{"json":{}{}}}"#, "[".repeat(60), "]".repeat(60)),
            "limit of 100 levels",
        ),
        (r#"{"span":"1.-5s"}"#, "M.span: expected a duration"),
        (
            r#"{"at":"0000-01-01T00:00:00Z"}"#,
            "M.at: expected a timestamp in the years",
        ),
        (
            r#"{"any":{"@type":"x/y","a":1}}"#,
            "does not import the type",
        ),
    ] {
        assert_fails(encode(&schema, json), expected);
    }
}

#[test]
fn proto2_has_groups_extensions_and_required_fields() {
    let schema = parse(include_str!("proto2.proto"));
    let json = r#"{"id":0,"part":[{"on":true}],"deltas":[-1,1],"[extra]":5}"#;
    let bytes = encode(&schema, json).unwrap();
    assert_eq!(
        bytes,
        b"\0\x08\0\x3b\x08\x01\x3c\x42\x02\x01\x02\xa0\x06\x05"
    );
    assert_eq!(schema.decode(&bytes, None).unwrap().to_json(), json);
    assert_fails(
        encode(&schema, "{}"),
        "Legacy.id: the required field is missing",
    );
    assert_fails(
        encode(&schema, r#"{"id":1,"level":3}"#),
        "Legacy.level: expected",
    );
}

#[test]
fn decoder_merges_occurrences_and_skips_unknown_fields() {
    let schema = everything();
    for (bytes, expected) in [
        (&b"\0\x18\x01\x38\x01\xf8\x07\x01"[..], r#"{"b":true}"#),
        (
            b"\0\x62\x02\x08\x05\x62\x02\x10\x01",
            r#"{"p":{"n":5,"list":["B"],"map":{}}}"#,
        ),
        (
            b"\0\x62\x02\x08\x05\x18\x01\x62\0",
            r#"{"p":{"n":0,"list":[],"map":{}}}"#,
        ),
        (
            b"\x02\x02\x1a\x03\x12\x01a\x1a\0",
            r#"{"n":0,"list":[],"map":{"0":""}}"#,
        ),
    ] {
        assert_eq!(schema.decode(bytes, None).unwrap().to_json(), expected);
    }
}

#[test]
fn indexes_count_map_entries() {
    let schema = everything();
    for (name, expected) in [
        ("t.M", &[0][..]),
        ("Plain", &[2, 2]),
        (".t.Plain.Inner", &[4, 2, 2]),
    ] {
        let mut out = Vec::new();
        schema
            .encode(&Value::Object(Vec::new()), Some(name), &mut out)
            .unwrap();
        assert_eq!(out, expected);
    }
    for payload in [[4, 2, 2, 9], [4, 2, 0, 9]] {
        assert_eq!(
            schema.split_message(&payload).unwrap(),
            ("t.Plain.Inner".into(), &[9][..])
        );
    }
    let imported = schema.encode(&Value::Null, Some("google.protobuf.Any"), &mut Vec::new());
    assert_fails(imported, "it declares [t.M, t.Plain]");
}

#[test]
fn record_without_indexes_is_the_first_message() {
    let schema = everything();
    for (bytes, expected) in [
        (&b""[..], "{}"),
        (b"\x18\x05", r#"{"i":5}"#),
        (b"\x15\0\0\0\x3f", r#"{"f":0.5}"#),
        (b"\x42\x02ab", r#"{"snake_case":"ab"}"#),
    ] {
        assert_eq!(schema.decode(bytes, None).unwrap().to_json(), expected);
        assert_eq!(schema.split_message(bytes).unwrap(), ("t.M".into(), bytes));
    }
}

#[test]
fn encoded_messages_are_validated_and_copied() {
    let (schema, mut out) = (everything(), Vec::new());
    let mut encode = |it: &[u8]| schema.encode(&Value::Bytes(it.into()), Some("Plain"), &mut out);
    encode(b"\xf8\x07\x01\x08\x01").unwrap();
    assert_fails(encode(b"\x0a\0"), "Plain.n: expected wire type 0");
    assert_eq!(out, b"\x02\x02\xf8\x07\x01\x08\x01");
}

#[test]
fn corrupt_and_deep_records_are_rejected() {
    let schema = everything();
    let nested = |levels| {
        let mut bytes = vec![0];
        for _ in 1..levels {
            prefix_length(1, &mut bytes);
            bytes.insert(1, 0x5a);
        }
        bytes
    };
    let deepest = schema.decode(&nested(100), None).unwrap();
    schema.encode(&deepest, None, &mut Vec::new()).unwrap();
    for (bytes, expected) in [
        (&b"\x03"[..], "valid Protobuf message indexes"),
        (b"\x42\x05ab", "valid Protobuf message indexes"),
        (b"\xfe\xff\xff\xff\x0f", "valid Protobuf message indexes"),
        (b"\x02\x0a", "no message with the indexes [5]"),
        (b"\0\x4a\xff\xff\xff\xff\x0f", "M.y: the data ends"),
        (
            b"\0\x42\x01\xff",
            "M.snake_case: the string is not valid UTF-8",
        ),
        (b"\0\0", "M: the data has an invalid field number"),
        (&nested(101), "limit of 100 levels"),
        (&[&[0][..], &[0x0b; 9999]].concat(), "nested too deeply"),
    ] {
        assert_fails(schema.decode(bytes, None), expected);
    }
}

#[test]
fn struct_rejects_an_integer_that_a_double_would_change() {
    let schema = proto3(
        "import 'google/protobuf/struct.proto'; message M { google.protobuf.Value id = 1; }",
    );
    let encode = |id| {
        let value = Value::Object(vec![("id".into(), Value::Int(id))]);
        schema.encode(&value, None, &mut Vec::new())
    };
    assert_fails(
        encode((1 << 53) + 1),
        "M.id: google.protobuf.Value would round",
    );
    assert_eq!(encode(1 << 60), Ok(()));
    assert_eq!(encode(1_234_567_890_123_456_800), Ok(()));
}

#[test]
fn enum_names_cannot_inflate_a_record() {
    let name = "V".repeat(500);
    let schema = proto3(&format!(
        "message M {{ repeated E e = 1; }} enum E {{ {name} = 0; }}"
    ));
    let mut bytes = [&[0, 0x0a][..], &[0; 120_000]].concat();
    prefix_length(2, &mut bytes);
    assert_fails(
        schema.decode(&bytes, None).map(drop),
        "expands to more than",
    );
}

#[test]
fn fields_decide_between_two_readings_of_the_indexes() {
    let schema = proto3(
        "message M { map<string, int32> m = 1;
            message A { string x = 1; string both = 3; }
            message B { string y = 2; string both = 3; } }",
    );
    for (key, name, alternative) in [
        (0x0a, "M.A", None),
        (0x12, "M.B", None),
        (0x1a, "M.A", Some("M.B")),
    ] {
        let payload = [4, 0, 2, key, 1, b'v'];
        assert_eq!(schema.split_message(&payload).unwrap().0, name);
        assert_eq!(schema.alternative_message(&payload).as_deref(), alternative);
    }
}

#[test]
fn float_keeps_the_digits_of_an_integer() {
    let schema = proto3("message M { float f = 1; }");
    for (stored, expected) in [(4_294_967_296_f32, 4_294_967_296.0), (0.1, 0.1)] {
        let payload = [&[0, 0x0d][..], &stored.to_le_bytes()].concat();
        let value = schema.decode(&payload, None).unwrap();
        assert_eq!(value.get("f"), Some(&Value::Float(expected)));
    }
}
