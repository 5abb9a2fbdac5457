//! Notices that a member may have missed its assignment.
//!
//! A heartbeat on a connection that its member has given up can run after the member's retry, and
//! change the assignment. The member never gets that response, and sees no further error after
//! which it would request the assignment again.

use std::collections::BTreeMap;

use ottla_machine::Conn;

/// The members whose last response had an assignment, each with that response's connection.
#[derive(Clone, Debug, Default)]
pub(in crate::group) struct Receipts<Member>(BTreeMap<Member, Option<Conn>>);

impl<Member: Ord> Receipts<Member> {
    /// Whether the response to a heartbeat must have the assignment: if it is due anyway, or if
    /// the previous response had one and went to another connection.
    pub fn must_send(&mut self, member: Member, connection: Option<Conn>, is_due: bool) -> bool {
        let must_send = self.0.remove(&member).is_some_and(|it| it != connection) || is_due;
        if must_send {
            self.0.insert(member, connection);
        }
        must_send
    }

    /// Forgets a member that has left its group.
    pub fn forget(&mut self, member: &Member) {
        self.0.remove(member);
    }
}
