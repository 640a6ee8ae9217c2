//! What object operations need of tiers (docs/internals/design/tiers.md): a client for each store, and the bodies that are
//! only there.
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

/// This process's connections to the stores of the tiers. Cheap to clone.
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
    /// The tiers that this catalog defines. Without `http`, each gets a client that trusts its own certificate authorities.
    #[must_use]
    pub fn new(catalog: Catalog, http: Option<Arc<dyn HttpClient>>) -> Self {
        Self {
            catalog,
            http,
            shared: Arc::default(),
        }
    }

    /// The versions that this process has just stored in the class of a tier.
    #[must_use]
    pub fn arrivals(&self) -> &Arrivals {
        &self.shared.arrivals
    }

    pub(crate) fn coordinator(&self) -> &Arc<Coordinator> {
        self.catalog.coordinator()
    }
}
