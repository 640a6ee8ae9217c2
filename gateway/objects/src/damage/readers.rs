//! Lets readers report damage and look up known damage. Unreadable chunks and inline bodies need no report here, because the
//! coordinator reports them itself.

use super::record::{Cause, DamageRecord};
use super::{DamageLog, VerificationPace};
use crate::{ObjectHandle, Objects};
use futures_util::TryStreamExt as _;
use ringfort_admin_api::damage::{DamageCause, DamageQuery, METADATA};
use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{BodyStream, ReadError};
use ringfort_kms::KmsError;
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::id::{BucketId, ObjectKey};
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;

const LOSSES_LISTED: usize = 1_000;

/// What the damage log says about a version's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoggedDamage {
    /// An operator has accepted that the body is lost.
    Accepted,
    /// The body is lost, or suspected to be.
    Open(DamageCause),
}

impl Objects {
    /// Returns what the damage log says about the body of a version.
    ///
    /// # Errors
    /// If the log cannot be read.
    #[boxed]
    pub async fn logged_damage(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        head: &ObjectHead,
    ) -> Result<Option<LoggedDamage>, CatalogError> {
        let log = DamageLog::new(self.clone(), VerificationPace::default());
        let [suspected, lost] = records_of(bucket, key, head);

        // A damage record is renamed as it goes from suspected to lost, and from lost to accepted. Look up the three names in
        // that order. A record that is renamed in between then moves to a name that is still to be read.
        let mut logged = None;
        for name in [suspected.name(), lost.name()] {
            let open = log.get(&name).await?;
            logged = open
                .map(|it| LoggedDamage::Open(it.describe().cause))
                .or(logged);
        }
        if let Some(name) = lost.accepted_name()
            && log.get(&name).await?.is_some()
        {
            logged = Some(LoggedDamage::Accepted);
        }
        Ok(logged)
    }

    /// Removes the loss of a body that has just been replaced from the log, even if an operator has accepted it.
    #[boxed]
    pub(crate) async fn forget_loss(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        head: &ObjectHead,
    ) -> Result<(), CatalogError> {
        let log = DamageLog::new(self.clone(), VerificationPace::default());
        let [_, lost] = records_of(bucket, key, head);
        for name in lost.accepted_name().into_iter().chain([lost.name()]) {
            log.remove(&name).await?;
        }
        Ok(())
    }

    /// The keys and ids of a bucket's versions whose bodies are lost, each with whether that is accepted: about a thousand open
    /// losses, and as many accepted ones. The last flag says whether it has met other open damage that may make a version
    /// unreadable. Without `may_mend`, no version is named, and lost bodies count as such damage.
    ///
    /// # Errors
    /// If the log cannot be read.
    #[boxed]
    pub async fn lost_bodies(
        &self,
        bucket: &str,
        may_mend: bool,
    ) -> Result<(Vec<(String, String, bool)>, bool), CatalogError> {
        let log = DamageLog::new(self.clone(), VerificationPace::default());
        let (mut lost, mut has_more) = (Vec::new(), false);
        for is_accepted in [false, true] {
            let mut query = DamageQuery::default();
            (query.bucket, query.is_accepted) = (Some(bucket.to_owned()), is_accepted);
            let count_max = lost.len() + LOSSES_LISTED;
            loop {
                let page = log.list(&query).await?;
                for it in page.versions {
                    match it.cause {
                        DamageCause::BodyLost | DamageCause::TieredBodyLost
                            if may_mend && it.subject != METADATA =>
                        {
                            lost.push((it.key, it.version_id, is_accepted));
                        }
                        DamageCause::WrongParity => {}
                        _ => has_more |= !is_accepted,
                    }
                }
                query.cursor = page.next;
                if query.cursor.is_none() || lost.len() >= count_max {
                    break;
                }
            }
        }
        Ok((lost, has_more))
    }
}

/// The records that say that a version's body is suspected to be lost, and that it is.
fn records_of(bucket: BucketId, key: &ObjectKey, head: &ObjectHead) -> [DamageRecord; 2] {
    let suspicion = Suspicion::of_version(bucket, key, head.version, FoundBy::Read);
    let suspected = DamageRecord::suspected(suspicion, 0);
    let lost = DamageRecord {
        cause: Cause::of_body(head),
        ..suspected.clone()
    };
    [suspected, lost]
}

impl ObjectHandle<'_> {
    /// Reports the version to the damage log if the error points to damage, as opposed to an outage.
    pub(crate) fn note_failure(&self, head: &ObjectHead, error: &OperationError) {
        if matches!(
            error,
            OperationError::Read(ReadError::Corrupt(_))
                | OperationError::Catalog(CatalogError::Kms(KmsError::KeyMissing(_)))
        ) {
            self.coordinator().suspect_damage(self.suspicion(head));
        }
    }

    /// Wraps `body` so that the version is reported to the damage log if the stream finds it missing or damaged.
    pub(crate) fn watched(&self, head: &ObjectHead, body: BodyStream) -> BodyStream {
        let coordinator = self.coordinator().clone();
        let suspicion = self.suspicion(head);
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
