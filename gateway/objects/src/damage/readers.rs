//! How readers report what they meet. The coordinator reports the chunks and inline bodies that a GET fails to read.

use crate::ObjectHandle;
use futures_util::TryStreamExt as _;
use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{BodyStream, ReadError};
use ringfort_kms::KmsError;
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::manifest::ObjectHead;

impl ObjectHandle<'_> {
    /// Reports the version if this failure to read it is no mere outage.
    pub(crate) fn note_failure(&self, head: &ObjectHead, error: &OperationError) {
        if matches!(
            error,
            OperationError::Read(ReadError::Corrupt(_))
                | OperationError::Catalog(CatalogError::Kms(KmsError::KeyMissing(_)))
        ) {
            self.coordinator().suspect_damage(self.suspicion(head));
        }
    }

    /// Reports the version if its body turns out to be missing or damaged.
    pub(crate) fn watched(&self, head: &ObjectHead, body: BodyStream) -> BodyStream {
        let (coordinator, suspicion) = (self.coordinator().clone(), self.suspicion(head));
        Box::pin(body.inspect_err(move |error| {
            if matches!(error, ReadError::Corrupt(_)) {
                coordinator.suspect_damage(suspicion.clone());
            }
        }))
    }

    fn suspicion(&self, head: &ObjectHead) -> Suspicion {
        let bucket = self.bucket.reference.id;
        Suspicion::of_version(bucket, self.key, head.version, FoundBy::Read)
    }
}
