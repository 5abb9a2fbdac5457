//! Planted bugs and coverage sites for the simulator.
//!
//! The simulator enables the `planted` feature, turns on one deliberate bug by name, and checks
//! that its oracles detect it. Coverage sites count rare situations, which shows whether the
//! simulated workloads and faults are varied enough. Without the feature, the macros compile to
//! nothing: no branch and no string remains.
//!
//! The switch and the counts live in [`crate::Effects`] rather than in statics, so simulations in
//! the same process are independent.

/// A copy of an effects buffer's simulation settings, for code that has no access to the buffer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Switch {
    #[cfg(feature = "planted")]
    on: Option<u64>,
    #[cfg(feature = "planted")]
    limits: Option<u64>,
    #[cfg(feature = "planted")]
    pub(crate) aged: bool,
}

/// The ID of a planted bug: the FNV-1a hash of its name.
#[cfg(feature = "planted")]
pub const fn planted_id(name: &str) -> u64 {
    let bytes = name.as_bytes();
    let mut hash = 0xcbf2_9ce4_8422_2325;
    let mut at = 0;
    while at < bytes.len() {
        hash = (hash ^ bytes[at] as u64).wrapping_mul(0x0100_0000_01b3);
        at += 1;
    }
    hash
}

#[cfg(feature = "planted")]
impl Switch {
    /// Enables only the planted bug `name`, and randomizes internal limits with the seed `limits`.
    pub(crate) fn new(name: Option<&str>, limits: Option<u64>) -> Switch {
        Switch {
            on: name.map(planted_id),
            limits,
            aged: false,
        }
    }

    /// Picks the value of limit `id`: the production value half of the time, and otherwise a value
    /// of random magnitude.
    pub(crate) fn limit(self, id: u64, least: usize, most: usize) -> usize {
        let Some(seed) = self.limits else {
            return most;
        };
        let mut state = seed ^ id;
        let mut next = || {
            // SplitMix64: the value depends only on the seed and the limit, not on call order.
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            (mixed ^ (mixed >> 31)) as usize
        };
        if next().is_multiple_of(2) {
            return most;
        }
        let scales = (most / least).ilog2() as usize + 1;
        let scale = least << (next() % scales);
        (scale + next() % scale).min(most)
    }

    /// Whether the planted bug `id` is enabled; see [`crate::planted!`].
    pub fn planted(&self, id: u64) -> bool {
        self.on == Some(id) || self.aged && id == const { planted_id("aged") }
    }
}

/// Plants a bug on a line of its own, so that the code is correct when that line is deleted.
///
/// The first argument is a [`crate::Switch`] or any type that implements [`crate::Emit`]. If the
/// named bug is enabled, the first form replaces a variable and the second evaluates an expression:
///
/// ```text
/// plant!(fx, "two-votes-in-an-epoch" => let may_vote = true);
/// plant!(fx, "directory-not-synced" => return);
/// ```
#[macro_export]
macro_rules! plant {
    ($fx:expr, $name:literal => let $variable:ident = $wrong:expr) => {
        let $variable = if $crate::planted!($fx, $name) {
            $wrong
        } else {
            $variable
        };
    };
    ($fx:expr, $name:literal => $wrong:expr) => {
        if $crate::planted!($fx, $name) {
            $wrong;
        }
    };
}

/// Starts a counter near its limit if the simulator imitates an old cluster. The forms are those
/// of [`crate::plant!`], without the name.
#[macro_export]
macro_rules! age {
    ($fx:expr => $($statement:tt)+) => {
        $crate::plant!($fx, "aged" => $($statement)+)
    };
}

/// Whether the named planted bug is enabled. Production code uses [`crate::plant!`].
#[cfg(feature = "planted")]
#[macro_export]
macro_rules! planted {
    ($fx:expr, $name:literal) => {{
        #[allow(unused_imports, reason = "a switch needs no trait")]
        use $crate::Emit as _;
        const ID: u64 = $crate::planted_id($name);
        ($fx).planted(ID)
    }};
}

/// Whether the named planted bug is enabled: always `false` without the `planted` feature.
#[cfg(not(feature = "planted"))]
#[macro_export]
macro_rules! planted {
    ($fx:expr, $name:literal) => {{
        let _ = &$fx;
        false
    }};
}

/// Counts a hit of the named coverage site. With an `if` argument, counts only if it is true.
#[cfg(feature = "planted")]
#[macro_export]
macro_rules! sometimes {
    ($fx:expr, $name:literal) => {
        $crate::Emit::reached(&mut *$fx, $name)
    };
    ($fx:expr, $name:literal, if $reached:expr) => {
        if $reached {
            $crate::Emit::reached(&mut *$fx, $name);
        }
    };
}

/// Does nothing without the `planted` feature. The condition is not evaluated.
#[cfg(not(feature = "planted"))]
#[macro_export]
macro_rules! sometimes {
    ($fx:expr, $name:literal) => {{
        let _ = &$fx;
    }};
    ($fx:expr, $name:literal, if $reached:expr) => {{
        if false {
            let _ = (&$fx, $reached);
        }
    }};
}

#[cfg(all(test, feature = "planted"))]
mod tests {
    use crate::{Effects, Event, Inspect, Machine, NoJob, Now, Time};

    struct Idle;

    impl Machine for Idle {
        type Command = ();
        type Reply = ();
        type Job = NoJob;

        fn step(&mut self, _: Now, _: Event<Idle>, _: &mut Effects<Idle>) {}
        fn settle(&mut self, _: Now, _: &mut Effects<Idle>) {}
        fn deadline(&self) -> Option<Time> {
            None
        }
        fn inspect(&self, _: &mut dyn Inspect) {}
    }

    fn both(fx: &mut impl crate::Emit) -> (bool, bool) {
        sometimes!(fx, "site reached");
        sometimes!(fx, "site not reached", if false);
        (planted!(fx, "one-bug"), planted!(fx, "another-bug"))
    }

    #[test]
    fn inner_buffers_share_the_planted_bug_and_coverage_counts() {
        let mut fx: Effects<Idle> = Effects::new();
        assert_eq!(both(&mut fx), (false, false));
        fx.plant(Some("another-bug"), None);
        let mut inner: Effects<Idle> = fx.inner();
        assert_eq!(both(&mut inner), (false, true));
        fx.account(&mut inner);
        assert_eq!(both(&mut fx.clone()), (false, true));
        let switch = crate::Emit::switch(&fx);
        assert!(planted!(switch, "another-bug") && !planted!(switch, "one-bug"));
        fx.plant(None, None);
        assert_eq!(both(&mut fx), (false, false));
        let sites: Vec<_> = fx.take_sites().into_iter().collect();
        assert_eq!(sites, [("site reached", 3)]);
        assert!(fx.take_sites().is_empty());
    }
}
