//! Suggests a correction for a misspelled key.

use super::{Scope, definitions};

/// The key most similar to `name`, if any is similar enough.
pub fn nearest(scope: Scope, name: &str) -> Option<&'static str> {
    // With more than a third of the characters different, it is not a typo.
    let most = (name.chars().count() / 3).clamp(1, 8);
    if name.len() > 128 {
        return None;
    }
    definitions(scope)
        .iter()
        .filter(|key| !key.internal)
        .map(|key| (strsim::osa_distance(key.name, name), key.name))
        .filter(|(distance, _)| *distance <= most)
        .min()
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::nearest;
    use crate::config::Scope;

    #[test]
    fn misspelled_key_gets_a_suggestion() {
        assert_eq!(
            nearest(Scope::Broker, "log.retention.hour"),
            Some("log.retention.hours")
        );
        assert_eq!(
            nearest(Scope::Topic, "cleanup.polcy"),
            Some("cleanup.policy")
        );
        // A swap of adjacent characters counts as one edit.
        assert_eq!(nearest(Scope::ClientMetrics, "mtach"), Some("match"));
        assert_eq!(nearest(Scope::Broker, "colour.of.the.sky"), None);
        assert_eq!(nearest(Scope::Topic, &"x".repeat(1_000_000)), None);
    }
}
