//! Access to tiers, which are remote S3 stores that hold the bodies of a storage class (docs/internals/design/tiers.md). This
//! module has a client for each store, and reads bodies from it.
//!
//! The crate `ringfort-tiers` defines tiers, moves bodies in and out, and deletes them.

mod arrivals;
mod backups;
mod client;
mod definition;
mod read;
mod remote_body;

pub use arrivals::{Arrival, Arrivals};
pub use client::{Download, Piece, TierClient, id_in};
pub use definition::TierDefinition;
pub use remote_body::{RemoteBody, SEGMENT_CHUNKS, stored_len};

use ringfort_catalog::{Catalog, ClientCache};
use ringfort_coordinator::Coordinator;
use ringfort_http_client::HttpClient;
use std::sync::Arc;

/// This process's connections to tiers, the remote stores that hold bodies. Cheap to clone.
#[derive(Clone)]
pub struct TierStores {
    catalog: Catalog,
    http: Option<Arc<dyn HttpClient>>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    clients: ClientCache<TierClient>,
    arrivals: Arrivals,
}

impl TierStores {
    /// Gives access to the tiers in this catalog. If `http` is `None`, each tier gets an HTTP client that trusts the certificate
    /// authorities in its definition.
    pub fn new(catalog: Catalog, http: Option<Arc<dyn HttpClient>>) -> Self {
        Self {
            catalog,
            http,
            shared: Arc::default(),
        }
    }

    /// The channel that announces new versions whose storage class is a tier.
    pub fn arrivals(&self) -> &Arrivals {
        &self.shared.arrivals
    }

    pub(crate) fn coordinator(&self) -> &Arc<Coordinator> {
        self.catalog.coordinator()
    }
}
