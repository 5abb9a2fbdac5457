//! Why `apache-avro` does not get complete schemas. If an upgrade fixes all of these cases, the
//! library can replace `parse`.

use apache_avro::Schema;

use super::{record, schema};

fn library(text: &str) -> Result<String, apache_avro::Error> {
    let parsed = Schema::parse_str(&text.replace('\'', "\""))?;
    Ok(serde_json::to_string(&parsed).unwrap())
}

#[test]
fn library_merges_schemas_that_differ_in_java() {
    for (first, second) in [
        ("{'type':'string','avro.java.string':'String'}", "'string'"),
        (
            "{'type':'long','connect.name':'io.debezium.time.MicroTimestamp'}",
            "'long'",
        ),
        (
            "{'type':'map','values':'int','b':1,'a':2}",
            "{'type':'map','values':'int','a':2,'b':1}",
        ),
    ] {
        assert_eq!(library(first).unwrap(), library(second).unwrap());
        assert_eq!(schema(first).canonical(), first.replace('\'', "\""));
        assert_eq!(schema(second).canonical(), second.replace('\'', "\""));
    }
}

#[test]
fn library_rejects_schemas_that_registries_store() {
    let fixed = "{'type':'fixed','name':'F','size':1}";
    for text in [
        record(
            "R",
            &format!("{{'name':'a','type':'F'}},{{'name':'b','type':{fixed}}}"),
        ),
        record("R", "{'name':'a','type':'string','default':null}"),
        record("R", "{'name':'größe','type':'int'}"),
        record("db-1.Value", ""),
        "{'type':'error','name':'Failure','fields':[]}".into(),
        "/* comment */ 'int'".into(),
    ] {
        assert!(library(&text).is_err(), "{text}");
        schema(&text);
    }
}
