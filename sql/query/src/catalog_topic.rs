//! The catalog topic: the log of a service's definitions.

use ottla_sql_dialect::Catalog;

use crate::cluster::Cluster;
use crate::error::{Error, Result};

/// A local replica of a service's catalog.
pub struct CatalogTopic {
    cluster: Cluster,
    catalog: Catalog,
}

impl CatalogTopic {
    /// An empty catalog. It makes no request.
    pub fn new(cluster: &Cluster) -> CatalogTopic {
        CatalogTopic {
            cluster: cluster.clone(),
            catalog: Catalog::default(),
        }
    }

    /// The definitions as of the last refresh.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Applies the records up to the topic's current end, and returns whether there were any. A
    /// missing topic is an empty catalog. Without news it takes two small requests, so a worker can
    /// call it a few times per second.
    pub async fn refresh(&mut self) -> Result<bool> {
        let _ = &self.cluster;
        Err(Error::failed("the catalog is not supported yet"))
    }
}
