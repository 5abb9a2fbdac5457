//! Fuzzes the offset files of `ottla group reset`, and the partition selections of commands.

use ottla_operations::offsets_file;
use ottla_operations::selection::Selection;

pub(crate) fn file(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    match offsets_file::parse(&text) {
        Ok(offsets) => assert!(offsets.iter().all(|(id, it)| id.partition >= 0 && *it >= 0)),
        Err((line, _)) => assert!((1..=text.lines().count()).contains(&line)),
    }
    if let Ok(selection) = text.parse::<Selection>() {
        assert!(selection.partitions.iter().all(|it| *it >= 0));
    }
}
