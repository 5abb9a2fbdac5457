//! An outgoing connection to a node that speaks Kafka's protocol: it connects when there is something to ask, finds out which versions the node
//! has, and asks many things at a time. A broker has channels to the other nodes.
//!
//! Inputs: [`Call`]s of its owner, the driver's events of its connection. Effects: that connection. What became of a call is told as [`Ended`].
//!
//! | state | on | becomes |
//! |---|---|---|
//! | Resting | a call waits, and the pause after a failure is over | Connecting |
//! | Connecting | opened | Greeting (ApiVersions is asked) |
//! | Greeting | its answer | Open (what waits is sent) |
//! | Greeting, Open | a call is late, an answer cannot be read | Resting, and the connection is closed |
//! | any | the connection is closed | Resting |
//!
//! H1: every call ends once: answered, or failed.
//! H2: answers come in the order of the requests; another one ends the connection.
//! H3: a call that is late ends the connection with all that is in flight: what stands behind it would be late as well.
//! H4: a length is judged before room for the answer is asked for.
//! H5: a channel that is not pipelined has at most one request in flight.
#![forbid(unsafe_code)]

mod call;
mod channel;
pub mod limits;
mod versions;

pub use call::{Call, Ended, Failure};
pub use channel::{Channel, Settings};
pub use versions::Versions;

use ottla_machine::Conn;

/// Names for the connections that a machine asks for itself: odd numbers, so that they are none that its driver has accepted.
#[derive(Clone, Debug, Default)]
pub struct Connections {
    named: u64,
}

impl Connections {
    /// A name that was never used before.
    pub fn name(&mut self) -> Conn {
        self.named += 1;
        Conn(2 * self.named - 1)
    }

    /// Whether this connection was asked for, and not accepted.
    pub fn is_own(conn: Conn) -> bool {
        conn.0 % 2 == 1
    }
}
