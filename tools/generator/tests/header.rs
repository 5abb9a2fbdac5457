//! `include/ottla.h` says what the library for C does: it is made of the library's own types and comments.

use std::fs;
use std::path::Path;

use cbindgen::{Builder, Config};

/// In the order in which a reader needs them.
const SOURCES: [&str; 9] = [
    "error", "broker", "topics", "records", "groups", "wait", "faults", "nodes", "log",
];

#[test]
fn the_header_is_fresh() {
    let crate_root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../bindings/c");
    let config = Config::from_file(crate_root.join("cbindgen.toml")).expect("its settings");
    let mut builder = Builder::new().with_config(config);
    for name in SOURCES {
        builder = builder.with_src(crate_root.join(format!("src/{name}.rs")));
    }
    let mut header = Vec::new();
    builder.generate().expect("a header").write(&mut header);
    let path = crate_root.join("../../include/ottla.h");
    if fs::read(&path).ok().as_deref() != Some(&header) {
        fs::write(&path, header).expect("it can be written");
        panic!("include/ottla.h was not what the library does; it is now: commit it");
    }
}
