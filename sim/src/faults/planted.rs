//! The planted bugs: deliberate faults in the core that the simulator must find.
//!
//! Each is one `plant!` line in the core, and one entry in `sim/planted/bugs.ron`.

use std::sync::LazyLock;

use ottla_machine::{Effects, Machine};
use serde::Deserialize;

use crate::script::Script;
use crate::swarm::Profile;

/// One planted bug.
#[derive(Deserialize, Clone, Debug)]
pub struct Planted {
    /// The name in its `plant!` line.
    pub id: String,
    /// What the code does wrong.
    pub bug: String,
    /// The KIP, ticket, paper or release that it is taken from, if any.
    pub source: String,
    /// The profile that reaches it most often.
    pub profile: Profile,
}

/// All planted bugs.
pub static PLANTED: LazyLock<Vec<Planted>> = LazyLock::new(|| {
    ron::from_str(include_str!("../../planted/bugs.ron")).expect("a list of planted bugs")
});

/// Enables the script's planted bug, and its random limits.
#[cfg(feature = "planted")]
pub(crate) fn plant<M: Machine>(fx: &mut Effects<M>, script: &Script) {
    fx.plant(script.planted.as_deref(), script.limits);
    fx.age(script.aged);
}

/// This build has no planted bugs, and the limits that ship.
#[cfg(not(feature = "planted"))]
pub(crate) fn plant<M: Machine>(_fx: &mut Effects<M>, script: &Script) {
    assert!(script.planted.is_none(), "this build has no planted bugs");
    assert!(
        script.limits.is_none() && !script.aged,
        "this build has the limits and counters that ship"
    );
}
