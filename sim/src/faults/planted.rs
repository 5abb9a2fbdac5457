//! The planted bugs: deliberate faults in the core that the simulator must find.
//!
//! Each is one `plant!` line in the core, and one entry in a file under `sim/planted/`.

use std::sync::LazyLock;

use ottla_machine::{Effects, Machine};
use ron::extensions::Extensions;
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
    /// The profile that reaches it most often, unless that is the profile of its list.
    profile: Option<Profile>,
    /// The name of its list.
    #[serde(skip)]
    pub list: &'static str,
}

impl Planted {
    /// The profile in which to search for it.
    pub fn profile(&self) -> Profile {
        self.profile.unwrap_or(match self.list {
            "storage" | "coordinator" => Profile::Single,
            _ => self.feature().unwrap_or(Profile::Mixed),
        })
    }

    /// The profile that is named like its list. No other profile is meant to reach the bug.
    pub fn feature(&self) -> Option<Profile> {
        let mut profiles = Profile::ALL.into_iter();
        profiles.find_map(|(name, profile)| (name == self.list).then_some(profile))
    }
}

/// All planted bugs.
pub static PLANTED: LazyLock<Vec<Planted>> = LazyLock::new(|| {
    let lists = [
        ("storage", include_str!("../../planted/storage.ron")),
        ("shard", include_str!("../../planted/shard.ron")),
        ("coordinator", include_str!("../../planted/coordinator.ron")),
        ("broker", include_str!("../../planted/broker.ron")),
        ("client", include_str!("../../planted/client.ron")),
        ("groups", include_str!("../../planted/groups.ron")),
        ("share", include_str!("../../planted/share.ron")),
        ("security", include_str!("../../planted/security.ron")),
        ("tiered", include_str!("../../planted/tiered.ron")),
    ];
    let parse = |(list, text)| {
        let options = ron::Options::default().with_default_extension(Extensions::IMPLICIT_SOME);
        let bugs: Vec<Planted> = options.from_str(text).expect("a list of planted bugs");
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
