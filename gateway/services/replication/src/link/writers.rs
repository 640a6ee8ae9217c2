//! Which accounts have written into a copy. The copy outlives its link, so these records do too.
//!
//! Only an enabled rule makes its account a writer: a disabled one needs no right to its destination.

use crate::state::record::LinkIncarnation;
use crate::{ReplicationError, Replicator};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::replication::ReplicationDestination;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct WriterRecord {
    /// Whether it came first, or an operator has let it in. Nobody has checked a link that was found without a record.
    is_admitted: bool,
}

#[cfg(test)]
ringfort_pins::pin!("replication-writer", types: [WriterRecord]);

/// Its records are named `REMOTE/ACCOUNT`.
fn folder(destination: &ReplicationDestination) -> String {
    format!("writer/{}/", destination.bucket)
}

impl Replicator {
    /// Keeps other accounts out of the copies that the bucket's enabled rules write to. Call it before those rules end.
    #[boxed]
    pub async fn keep_copies(&self, bucket: &Bucket) -> Result<(), ReplicationError> {
        let rules = bucket.settings.replication.clone().unwrap_or_default();
        for destination in rules.destinations() {
            self.note_writer(bucket, destination, false).await?;
        }
        Ok(())
    }

    /// Records that the bucket's account writes to the destination. An admission is never taken back.
    pub(crate) async fn note_writer(
        &self,
        bucket: &Bucket,
        destination: &ReplicationDestination,
        is_admitted: bool,
    ) -> Result<(), ReplicationError> {
        let register = format!(
            "{}{}/{}",
            folder(destination),
            destination.remote,
            bucket.owner
        );
        let note = move |slot: &mut Option<WriterRecord>| {
            slot.get_or_insert_default().is_admitted |= is_admitted;
        };
        let noted = self.catalog.update_replication_record(&register, note);
        Ok(noted.await?)
    }

    /// Refuses a destination that another account has replicated to. Only an operator may let two accounts write into one copy.
    pub(crate) async fn refuse_foreign_copy(
        &self,
        bucket: &Bucket,
        destination: &ReplicationDestination,
    ) -> Result<(), ReplicationError> {
        // First, so that an account learns nothing about a remote that is not offered to it.
        let remote = self.remote(bucket, destination).await?;
        // The remotes of other accounts' links. A link may have no record yet, but gets one before it ends.
        let mut foreign = Vec::new();
        let mut links = self.link_names().await?;
        links.retain(|it| it.destination.bucket == destination.bucket);
        for link in links {
            let source = self.catalog.bucket_fresh(&link.bucket).await?;
            let source = source.filter(|it| it.owner != bucket.owner);
            if source.is_some_and(|it| LinkIncarnation::of(&it, &link.destination).is_some()) {
                foreign.push(link.destination.remote);
            }
        }
        let folder = folder(destination);
        for name in self.catalog.replication_records(&folder).await? {
            let Some((through, account)) = name.split_once('/') else {
                continue;
            };
            if account != bucket.owner {
                foreign.push(through.to_owned());
                continue;
            }
            let register = format!("{folder}{name}");
            let own = self.catalog.replication_record::<WriterRecord>(&register);
            let is_admitted = own.await?.is_some_and(|it| it.is_admitted);
            if is_admitted && self.is_alias(through, &remote).await? {
                return Ok(());
            }
        }
        for through in foreign {
            if self.is_alias(&through, &remote).await? {
                let why = "Another account has replicated to the destination bucket. Choose another one, or ask an operator to run `ringfort replication create`.";
                let refused = S3Error::with_message(ErrorCode::AccessDenied, why);
                return Err(OperationError::from(refused).into());
            }
        }
        Ok(())
    }
}
