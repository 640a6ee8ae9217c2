//! The operator's request, which is kept sealed, and the client that it describes. A volume needs neither.

use crate::ImportError;
use crate::volume::VolumeSource;
use ringfort_admin_api::import::StartImport;
use ringfort_catalog::{Catalog, ImportPages};
use ringfort_http_client::HttpClient;
use ringfort_remote::{RemoteConfig, RemoteError, RemoteStore};
use std::sync::Arc;

/// What a pass reads.
pub(crate) enum Source {
    Remote(RemoteStore),
    Volume(Arc<VolumeSource>),
}

impl Source {
    /// Whether the operator has said that MinIO's fork Silo wrote it.
    pub(crate) fn is_silo(&self) -> bool {
        matches!(self, Self::Volume(volume) if volume.is_silo)
    }

    /// The client for what a listing does not tell. A volume's listing tells everything.
    pub(crate) fn remote(&self) -> Result<&RemoteStore, RemoteError> {
        match self {
            Self::Remote(remote) => Ok(remote),
            Self::Volume(_) => Err(RemoteError::Config("a volume has no S3 API".to_owned())),
        }
    }
}

/// The HTTP client for sources. By default each import gets its own, with its certificate authorities.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("SourceClient {{ .. }}")]
pub struct SourceClient(pub Option<Arc<dyn HttpClient>>);

impl SourceClient {
    pub(crate) fn connect(
        &self,
        catalog: &Catalog,
        request: &StartImport,
    ) -> Result<RemoteStore, ImportError> {
        let mut config = RemoteConfig::new(
            &request.source,
            request.region.as_deref(),
            &request.access_key,
            &request.secret_key,
        );
        config.credentials.session_token = request.session_token.clone();
        let environment = catalog.coordinator().environment().clone();
        let clock = Arc::new(move || environment.now_ms());
        RemoteStore::connect(config, request.ca_pem.as_deref(), self.0.clone(), clock)
            .map_err(|why| ImportError::Invalid(why.to_string()))
    }
}

/// A revision is the time in milliseconds, followed by so many random bits.
const RANDOM_BITS: u32 = 16;

#[cfg(test)]
ringfort_pins::pin_json!(StartImport);

/// When a revision was written.
pub(crate) const fn revision_ms(revision: u64) -> u64 {
    revision >> RANDOM_BITS
}

/// A revision above `last`.
pub(crate) fn next_revision(catalog: &Catalog, last: u64) -> u64 {
    let environment = catalog.coordinator().environment();
    let [high, low, ..] = environment.random_id();
    (environment.now_ms().max(revision_ms(last) + 1) << RANDOM_BITS)
        | u64::from(u16::from_be_bytes([high, low]))
}

/// Seals and stores a request, and returns the number of its pages.
pub(crate) async fn store_request(
    secrets: &ImportPages<'_>,
    revision: u64,
    request: &StartImport,
) -> Result<u64, ImportError> {
    let json = serde_json::to_vec(request).expect("serialising plain data does not fail");
    let mut pages = 0;
    for bytes in json.chunks(ImportPages::PAGE_BYTES_MAX) {
        secrets.write(revision, pages, bytes.to_vec()).await?;
        pages += 1;
    }
    Ok(pages)
}

pub(crate) async fn load_request(
    secrets: &ImportPages<'_>,
    (revision, pages): (u64, u64),
) -> Result<StartImport, ImportError> {
    let lost = || {
        ImportError::Conflict("the source's credentials are lost: repeat `ringfort import start`")
    };
    let mut json = Vec::new();
    for page in 0..pages {
        json.extend(secrets.read(revision, page).await?.ok_or_else(lost)?);
    }
    serde_json::from_slice(&json).map_err(|_| lost())
}
