//! Finds the errors in the metadata that a consumer has to report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::CollectBTree;

use crate::context::Context;
use crate::error::Error;

#[derive(Debug, Default)]
pub(super) struct TopicErrors {
    /// The metadata that was last checked for unusable topics, and those topics.
    version: u64,
    missing: BTreeSet<Arc<str>>,
    /// The number of the cluster's denials that have been reported.
    denials: u64,
}

impl TopicErrors {
    /// Warns once about a topic that does not exist. Returns an error for the application after
    /// each denied login, and after each refresh that shows a topic that cannot be used.
    pub(super) fn poll<'a>(
        &mut self,
        cx: &mut Context<'_>,
        topics: impl Iterator<Item = &'a Arc<str>>,
    ) -> Option<Error> {
        let is_denied =
            std::mem::replace(&mut self.denials, cx.cluster.denials) < cx.cluster.denials;
        let mut found = is_denied.then(|| cx.cluster.denial()).flatten();
        if std::mem::replace(&mut self.version, cx.cluster.version) != cx.cluster.version {
            let failure = |name: &Arc<str>| {
                let error = cx.cluster.topics.get(name)?.failure()?;
                Some((name.clone(), error.clone()))
            };
            let failures: BTreeMap<_, _> = topics.filter_map(failure).collect_btree();
            for (name, error) in &failures {
                if !error.is_retriable() {
                    found = Some(error.clone());
                } else if !self.missing.contains(name) {
                    cx.warn(format!("waiting for a topic: {error}"));
                }
            }
            self.missing = failures.into_keys().collect_btree();
        }
        found.inspect(|_| cx.notify())
    }
}
