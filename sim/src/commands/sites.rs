//! Lists the `sometimes!` sites in the core's source, so that sites that no run reaches show up.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

const CORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../core");

/// These counts, with a zero for every other site in the core.
pub fn met(sites: &BTreeMap<&'static str, u64>) -> BTreeMap<String, u64> {
    let mut all: BTreeMap<String, u64> = sites
        .iter()
        .map(|(name, count)| ((*name).to_owned(), *count))
        .collect();
    walk(Path::new(CORE), &mut |text| {
        for call in text.split("sometimes!(").skip(1) {
            let end = call.find([';', '{', '}']).unwrap_or(call.len());
            if let Some(name) = call[..end].split('"').nth(1) {
                all.entry(name.to_owned()).or_insert(0);
            }
        }
    });
    all
}

fn walk(path: &Path, read: &mut dyn FnMut(&str)) {
    if let Ok(entries) = fs::read_dir(path) {
        entries
            .flatten()
            .for_each(|entry| walk(&entry.path(), read));
    } else if path.extension().is_some_and(|end| end == "rs")
        && !path.ends_with("machine/src/planted.rs")
        && let Ok(text) = fs::read_to_string(path)
    {
        read(&text);
    }
}
