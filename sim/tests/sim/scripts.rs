//! Replays the script that was saved for each fixed bug.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use ottla_sim::text;
use ottla_sim::world::World;

#[test]
fn saved_scripts_pass() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts");
    let (mut count, mut failures) = (0, Vec::new());
    for entry in fs::read_dir(&dir).expect("the directory exists") {
        let path = entry.expect("the directory is readable").path();
        let text = fs::read_to_string(&path).expect("a script is UTF-8");
        let script = text::parse(&text).unwrap_or_else(|why| panic!("{}: {why}", path.display()));
        let report = World::new(Arc::new(script), false).run();
        assert!(report.counts.steps > 0, "{}", path.display());
        failures.extend(report.failure.map(|failure| (path, failure)));
        count += 1;
    }
    assert!(count > 0, "there are no scripts in {}", dir.display());
    assert!(failures.is_empty(), "{failures:#?}");
}
