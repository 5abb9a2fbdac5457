//! The definition of one setting in the catalog.

/// The kind of resource that a setting belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// A node, or the cluster-wide default for all nodes.
    Broker,
    /// A topic.
    Topic,
    /// A group.
    Group,
    /// A client metrics subscription.
    ClientMetrics,
}

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigType {
    /// `true` or `false`, case-insensitive.
    Boolean,
    /// A string.
    String,
    /// A 32-bit integer.
    Int,
    /// A 16-bit integer.
    Short,
    /// A 64-bit integer.
    Long,
    /// A floating-point number.
    Double,
    /// A comma-separated list of strings.
    List,
    /// A Java class name, which is stored but never loaded.
    Class,
    /// A string that is never displayed.
    Password,
}

impl ConfigType {
    /// The type code in DescribeConfigs.
    pub const fn code(self) -> i8 {
        match self {
            ConfigType::Boolean => 1,
            ConfigType::String => 2,
            ConfigType::Int => 3,
            ConfigType::Short => 4,
            ConfigType::Long => 5,
            ConfigType::Double => 6,
            ConfigType::List => 7,
            ConfigType::Class => 8,
            ConfigType::Password => 9,
        }
    }
}

/// Kafka's default for a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// There is no default: the setting is required.
    Required,
    /// No value.
    Null,
    /// This value.
    Value(&'static str),
}

/// A constraint on values in addition to their type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Valid {
    /// No constraint.
    Any,
    /// Not empty; in a list, no empty entries.
    Filled,
    /// An inclusive lower bound.
    AtLeast(i64),
    /// An inclusive range.
    Between(i64, i64),
    /// An inclusive range, or the third value.
    BetweenOr(i64, i64, i64),
    /// An inclusive range of floating-point numbers.
    Fraction(f64, f64),
    /// One of these strings; for a list, a subset without duplicates.
    OneOf(&'static [&'static str]),
    /// One of these strings, case-insensitive.
    AnyCase(&'static [&'static str]),
    /// `*`, or pairs `partition:broker`.
    Throttled,
    /// `latest`, `earliest` or `by_duration:` and an ISO 8601 duration.
    Reset,
}

/// Kafka's importance rating.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    /// Most people set it.
    High,
    /// Some do.
    Medium,
    /// Few do.
    Low,
}

/// Whether a setting can be updated dynamically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Only with a restart.
    ReadOnly,
    /// Per broker.
    PerBroker,
    /// Per broker or cluster-wide.
    ClusterWide,
    /// It exists only in the metadata, as the configs of topics, groups and client metrics do.
    Dynamic,
}

/// One setting.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Definition {
    /// The kind of resource that it belongs to.
    pub scope: Scope,
    /// Its key.
    pub name: &'static str,
    /// Its type.
    pub kind: ConfigType,
    /// Kafka's default.
    pub preset: Preset,
    /// The constraint on its values.
    pub valid: Valid,
    /// Kafka's importance rating.
    pub importance: Importance,
    /// Whether it can be updated dynamically.
    pub mode: UpdateMode,
    /// Kafka does not document it and reports it only if it is set.
    pub internal: bool,
    /// It configures TLS, SASL or ACLs, so it must never be ignored silently.
    pub security: bool,
    /// Its effect in Ottla. Read it through [`Definition::documentation`].
    pub(super) description: Option<&'static str>,
}

impl Definition {
    /// Whether its values are hidden from clients and logs.
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Kafka's default, if it has one.
    pub fn default(&self) -> Option<&'static str> {
        match self.preset {
            Preset::Value(value) => Some(value),
            Preset::Null | Preset::Required => None,
        }
    }
}
