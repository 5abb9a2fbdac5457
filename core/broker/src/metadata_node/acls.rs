//! Detects ACLs in the cluster metadata. Ottla has no authorizer, so it does not serve such a
//! cluster unless the operator allows it. The check runs before and while the node serves, because
//! Kafka brokers in the same cluster accept new ACLs. The result is an error or a warning.

use super::{MetadataNode, MetadataNodeEvent};

impl MetadataNode {
    /// Whether this node may start serving. If not, it stops with an error message.
    pub(super) fn may_serve(&mut self) -> bool {
        let Some(acls) = self.new_acls() else {
            return true;
        };
        let is_waived = self.settings.statics.configured("authorizer.class.name") == Some("");
        let event = if is_waived {
            MetadataNodeEvent::Warning(format!(
                "the cluster metadata contains ACLs ({acls}), which are not enforced because \
                 authorizer.class.name is empty: every client has full access"
            ))
        } else {
            MetadataNodeEvent::Refused(format!(
                "the cluster metadata contains ACLs ({acls}), but Ottla has no authorizer, so \
                 every client would have full access; to serve anyway, set authorizer.class.name \
                 to an empty value (--override authorizer.class.name=)"
            ))
        };
        self.outbox.push_back(event);
        self.acls_reported = is_waived;
        is_waived
    }

    /// Warns about ACLs that appear while this node serves.
    pub(super) fn warn_of_acls(&mut self) {
        if let Some(acls) = self.new_acls().filter(|_| !self.serving_deferred) {
            self.acls_reported = true;
            self.outbox.push_back(MetadataNodeEvent::Warning(format!(
                "the cluster now has ACLs ({acls}), which Ottla does not enforce: every client \
                 has full access on this broker"
            )));
        }
    }

    /// The number of ACLs, unless there are none or they have been reported.
    fn new_acls(&self) -> Option<usize> {
        let is_unreported = !self.acls_reported;
        is_unreported
            .then(|| self.builder.image().acls().len())
            .filter(|acls| *acls > 0)
    }
}
