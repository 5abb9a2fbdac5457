//! The command `planted`: replays the scripts in `sim/planted/<oracle>/<bug>.ron`, and renews them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use ottla_sim::demonstration::{self, Demonstration, Finding};
use ottla_sim::faults::planted::{PLANTED, Planted};
use ottla_sim::script::text;
use ottla_sim::shrink;

use crate::arguments::PlantedArgs;
use crate::{Outcome, campaign};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/planted");

pub fn check(args: &PlantedArgs) -> Outcome {
    let mut passed = 0;
    let mut failed = 0;
    for bug in PLANTED.iter() {
        if !args.only.is_empty() && !args.only.contains(&bug.id) {
            continue;
        }
        match check_one(bug, args)? {
            true => passed += 1,
            false => failed += 1,
        }
    }
    println!("{passed} passed, {failed} failed");
    Ok(failed == 0)
}

fn check_one(bug: &Planted, args: &PlantedArgs) -> Outcome {
    let id = &bug.id;
    let saved = load(bug)?;
    let finding = match saved
        .as_ref()
        .map_or(Finding::Missed, Demonstration::replay)
    {
        Finding::Shown(_) => return Ok(true),
        Finding::Missed => {
            println!("{id}: no saved script fires; searching for one");
            demonstration::find(bug, saved.as_ref(), args.within, args.jobs)
        }
        real @ Finding::Real(_) => real,
    };
    match finding {
        Finding::Shown(found) if args.save => save(bug, found, args.seconds)?,
        Finding::Shown(found) => println!("{id}: {} fires; --save keeps that script", found.oracle),
        Finding::Missed => {
            let oracle = saved.map_or("any oracle".to_owned(), |it| it.oracle);
            let within = args.within;
            println!("{id}: FAILED: it does not fire {oracle} within {within} seeds");
            println!("  check the oracle, or search further with --within and --save");
            return Ok(false);
        }
        Finding::Real(script) => {
            let file = env::temp_dir().join(format!("ottla-sim-without-{id}.ron"));
            campaign::write(
                &file,
                &text::print(&script, "It fails without a planted bug."),
            )?;
            println!("{id}: FAILED: a run fails without any planted bug");
            println!("  to reproduce: ottla-sim replay {}", file.display());
            return Ok(false);
        }
    }
    Ok(true)
}

fn path(oracle: &str, bug: &Planted) -> PathBuf {
    Path::new(FOLDER).join(format!("{oracle}/{}.ron", bug.id))
}

fn load(bug: &Planted) -> Result<Option<Demonstration>, String> {
    let unreadable = |why| format!("cannot list {FOLDER}: {why}");
    for entry in fs::read_dir(FOLDER).map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        let oracle = name.to_string_lossy().into_owned();
        let file = path(&oracle, bug);
        if !file.exists() {
            continue;
        }
        let script = Arc::new(crate::load(&file)?);
        if script.planted.as_ref() != Some(&bug.id) {
            return Err(format!("{} does not plant {}", file.display(), bug.id));
        }
        return Ok(Some(Demonstration { oracle, script }));
    }
    Ok(None)
}

fn save(bug: &Planted, mut found: Demonstration, seconds: u64) -> Result<(), String> {
    if let Some(shrunk) = shrink::shrink(&found.script, Duration::from_secs(seconds)) {
        let smaller = Demonstration {
            oracle: found.oracle.clone(),
            script: Arc::new(shrunk.script),
        };
        // Shrinking does not check that the script still passes without the bug.
        if let Finding::Shown(smaller) = smaller.replay() {
            found = smaller;
        }
    }
    let file = path(&found.oracle, bug);
    let folder = file.parent().expect("the file is in the oracle's folder");
    fs::create_dir_all(folder)
        .map_err(|why| format!("cannot create {}: {why}", folder.display()))?;
    campaign::write(&file, &text::print(&found.script, &bug.bug))?;
    println!("{}: saved as {}", bug.id, file.display());
    Ok(())
}
