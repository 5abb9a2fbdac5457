//! The planted bugs: deliberate faults in the core that the simulator must find.
//!
//! Each is one `plant!` line in the core, and one entry in a file under `sim/planted/`.

use std::sync::LazyLock;

use ottla_machine::{Effects, Machine};
use serde::Deserialize;

use crate::script::Script;

/// One planted bug.
#[derive(Deserialize, Clone, Debug)]
pub struct Planted {
    /// The name in its `plant!` line.
    pub id: String,
    /// What the code does wrong.
    pub bug: String,
    /// The KIP, ticket, paper or release that it is taken from, if any.
    pub source: String,
    /// The name of its list.
    #[serde(skip)]
    pub list: &'static str,
}

/// All planted bugs.
pub static PLANTED: LazyLock<Vec<Planted>> = LazyLock::new(|| {
    let lists = [
        ("storage", include_str!("../planted/storage.ron")),
        ("shard", include_str!("../planted/shard.ron")),
        ("coordinator", include_str!("../planted/coordinator.ron")),
        ("broker", include_str!("../planted/broker.ron")),
        ("client", include_str!("../planted/client.ron")),
        ("groups", include_str!("../planted/groups.ron")),
        ("share", include_str!("../planted/share.ron")),
        ("security", include_str!("../planted/security.ron")),
        ("tiered", include_str!("../planted/tiered.ron")),
    ];
    let parse = |(list, text)| {
        let bugs = ron::from_str::<Vec<Planted>>(text).expect("a list of planted bugs");
        bugs.into_iter().map(move |bug| Planted { list, ..bug })
    };
    lists.into_iter().flat_map(parse).collect()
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
