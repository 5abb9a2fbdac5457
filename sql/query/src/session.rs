//! Executes one user's statements.

use futures::stream::{self, BoxStream, StreamExt};

use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::resources::Resources;
use crate::status::QueryReport;

/// The output of [`Session::execute`]. An error is its last item. Dropping it cancels the running
/// statement, and a reader that does not poll it pauses that statement's fetches.
pub type Events = BoxStream<'static, Result<Event>>;

/// One user's connection and `SET` properties. It is cheap to create, and clones share both.
#[derive(Clone)]
pub struct Session {
    cluster: Cluster,
    resources: Resources,
}

impl Session {
    /// A session whose statements run with the credentials of `cluster`.
    pub fn new(cluster: Cluster, resources: Resources) -> Session {
        Session { cluster, resources }
    }

    /// Executes the statements of a script in order, up to the first that fails. It needs a
    /// multi-threaded Tokio runtime, such as that of [`runtime`](crate::runtime).
    pub fn execute(&self, script: &str) -> Events {
        let _ = (&self.cluster, &self.resources, script);
        stream::iter([Err(Error::failed("statements are not supported yet"))]).boxed()
    }

    /// The persistent queries in the catalog, each with its latest status.
    pub async fn queries(&self) -> Result<Vec<QueryReport>> {
        Err(Error::failed("listing queries is not supported yet"))
    }
}
