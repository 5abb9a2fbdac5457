//! Replays the script that was saved for each fixed bug.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use ottla_sim::script::text;
use ottla_sim::script::{Script, Trigger};
use ottla_sim::sites;
use ottla_sim::swarm::{self, Profile};
use ottla_sim::world::World;

/// The sites that a script's faults wait for.
fn awaited_sites(script: &Script) -> impl Iterator<Item = &'static str> {
    script.faults.iter().filter_map(|fault| match fault.after {
        Some((Trigger::Site(site), _)) => Some(site.0),
        _ => None,
    })
}

#[test]
fn generated_scripts_wait_only_for_sites_that_exist() {
    let known = sites::met(&BTreeMap::new());
    let mut count = 0;
    for seed in 1..=50 {
        for site in awaited_sites(&swarm::script(seed, Profile::Disks)) {
            assert!(known.contains_key(site), "the core has no site {site:?}");
            count += 1;
        }
    }
    assert!(count > 0);
}

#[test]
fn saved_scripts_pass() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts");
    let known = sites::met(&BTreeMap::new());
    let (mut count, mut failures) = (0, Vec::new());
    for entry in fs::read_dir(&dir).expect("the directory exists") {
        let path = entry.expect("the directory is readable").path();
        let text = fs::read_to_string(&path).expect("a script is UTF-8");
        let script = text::parse(&text).unwrap_or_else(|why| panic!("{}: {why}", path.display()));
        for site in awaited_sites(&script) {
            assert!(
                known.contains_key(site),
                "{}: the core has no site {site:?}",
                path.display()
            );
        }
        let report = World::new(Arc::new(script), false).run();
        assert!(report.counts.steps > 0, "{}", path.display());
        failures.extend(report.failure.map(|failure| (path, failure)));
        count += 1;
    }
    assert!(count > 0, "there are no scripts in {}", dir.display());
    assert!(failures.is_empty(), "{failures:#?}");
}
