//! Internal limits that the simulator can shrink.
//!
//! In production, a limit has the value defined in its crate's `limits.rs`. The simulator may pick
//! a smaller value, so that it routinely exercises rare paths such as a full queue, a paginated
//! listing or work that takes more than one slice.

use crate::Switch;

/// An internal limit: its production value and the smallest value that the simulator may pick.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    value: usize,
    #[cfg(feature = "planted")]
    least: usize,
    #[cfg(feature = "planted")]
    id: u64,
}

impl Limit {
    /// Defines a limit that is `value` in production. The simulator derives a value between `least`
    /// and `value` from its seed and `name`, so the code must be correct for that entire range.
    pub const fn new(name: &'static str, value: usize, least: usize) -> Limit {
        assert!(
            0 < least && least <= value,
            "a limit requires 0 < least <= value"
        );
        #[cfg(not(feature = "planted"))]
        let _ = name;
        Limit {
            value,
            #[cfg(feature = "planted")]
            least,
            #[cfg(feature = "planted")]
            id: crate::planted_id(name),
        }
    }

    /// The effective value under this switch.
    #[cfg(not(feature = "planted"))]
    #[inline(always)]
    pub const fn of(self, _switch: Switch) -> usize {
        self.value
    }

    /// The effective value under this switch.
    #[cfg(feature = "planted")]
    pub fn of(self, switch: Switch) -> usize {
        switch.limit(self.id, self.least, self.value)
    }

    /// The largest possible value, which is the production value.
    pub const fn most(self) -> usize {
        self.value
    }
}

#[cfg(all(test, feature = "planted"))]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_seeds_keep_the_production_value_and_the_rest_cover_every_scale() {
        let limit = Limit::new("test limit", 1 << 20, 3);
        assert_eq!(limit.of(Switch::default()), 1 << 20);
        let drawn: Vec<usize> = (0..4000)
            .map(|seed| limit.of(Switch::new(None, Some(seed))))
            .collect();
        assert!(drawn.iter().all(|drawn| (3..=1 << 20).contains(drawn)));
        let whole = drawn.iter().filter(|drawn| **drawn == 1 << 20).count();
        assert!((1800..2400).contains(&whole), "{whole}");
        for scale in 2..19 {
            let range = (1 << scale)..(2 << scale);
            assert!(drawn.iter().any(|drawn| range.contains(drawn)), "{scale}");
        }
        let other = Limit::new("another", 1 << 20, 3);
        let alike = (0..4000).filter(|seed| {
            let switch = Switch::new(None, Some(*seed));
            other.of(switch) == limit.of(switch)
        });
        assert!(alike.count() < 1600, "limits are chosen independently");
    }
}
