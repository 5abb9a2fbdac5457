//! The effective configs of one group.

use std::collections::BTreeMap;

use super::{Scope, StaticConfig, lookup};

/// Looks up a group config: the group's own value, then the broker's `group.` setting of the same
/// name, then the default. Names are Kafka's group configs, such as `share.session.timeout.ms`.
#[derive(Clone, Copy, Debug)]
pub struct GroupConfig<'a> {
    pub(crate) own: Option<&'a BTreeMap<String, String>>,
    /// The cluster-wide dynamic broker configs.
    pub(crate) cluster: Option<&'a BTreeMap<String, String>>,
    pub(crate) statics: &'a StaticConfig,
}

impl<'a> GroupConfig<'a> {
    /// The value of a config, or `None` if it is null.
    pub fn text(&self, name: &str) -> Option<&'a str> {
        self.own(name).or_else(|| self.inherited(name))
    }

    /// The value of a Boolean config.
    pub fn is(&self, name: &str) -> bool {
        self.text(name)
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    /// The value of an integer config. The group's own value is kept within this broker's bounds,
    /// which may have changed since the value was validated.
    pub fn integer(&self, name: &str) -> i64 {
        let Some(own) = self.own(name).and_then(|it| it.parse::<i64>().ok()) else {
            return self
                .inherited(name)
                .and_then(|it| it.parse().ok())
                .unwrap_or(0);
        };
        let own = self.bound(name, "max").map_or(own, |max| own.min(max));
        self.bound(name, "min").map_or(own, |min| own.max(min))
    }

    fn own(&self, name: &str) -> Option<&'a str> {
        Some(self.own?.get(name)?.trim())
    }

    fn inherited(&self, name: &str) -> Option<&'a str> {
        let broker = format!("group.{name}");
        let Some(definition) = lookup(Scope::Broker, &broker) else {
            let definition = lookup(Scope::Group, name);
            return definition.expect("the name is a group config").default();
        };
        let dynamic = self.cluster.filter(|_| definition.is_dynamic());
        let dynamic = dynamic.and_then(|it| it.get(&broker)).map(|it| it.trim());
        dynamic.or_else(|| self.statics.text(&broker))
    }

    /// The broker's `min` or `max` for a config, such as `group.share.max.session.timeout.ms`.
    fn bound(&self, name: &str, which: &str) -> Option<i64> {
        let (protocol, rest) = name.split_once('.')?;
        let rest = rest.strip_prefix("num.").unwrap_or(rest);
        let bound = format!("group.{protocol}.{which}.{rest}");
        lookup(Scope::Broker, &bound).map(|_| self.statics.integer(&bound))
    }
}
