//! Which other buckets send the same keys to a destination. Their objects would replace each other there.

use crate::state::record::{LINKS, LinkName};
use crate::{ReplicationError, Replicator};
use ringfort_catalog::Bucket;
use ringfort_s3::replication::{Replication, ReplicationDestination, ReplicationRule};
use ringfort_wire::task::boxed;
use std::sync::Arc;

impl Replicator {
    /// Lets the bucket write to the destination under `rules`, unless they add keys that another bucket sends there. Every request
    /// that adds a rule comes through here. What the stored rules select stays allowed.
    #[boxed]
    pub(crate) async fn admit_sender(
        &self,
        bucket: &Bucket,
        destination: &ReplicationDestination,
        rules: &Replication,
    ) -> Result<(), ReplicationError> {
        let before = bucket.settings.replication.clone().unwrap_or_default();
        let mut added = Vec::from_iter(rules.rules_to(destination).map(ReplicationRule::prefix));
        added.retain(|prefix| !before.rules_to(destination).any(|it| it.covers(prefix)));
        let links = self.link_names().await?;
        let Some(rival) = self.rival(&links, bucket, destination, &added).await? else {
            return self.note_writer(bucket, destination, true).await;
        };
        let name = match rival.owner == bucket.owner {
            true => rival.name.as_str(),
            false => "of another account",
        };
        Err(ReplicationError::Invalid(format!(
            "the bucket {name} is replicated there already, and objects of the same name would replace each other: choose another destination, or prefixes that do not overlap"
        )))
    }

    /// The links that have a record, including those whose rules are gone.
    pub(crate) async fn link_names(&self) -> Result<Vec<LinkName>, ReplicationError> {
        let names = self.catalog.replication_records(LINKS).await?;
        Ok(names.iter().filter_map(|it| LinkName::parse(it)).collect())
    }

    /// Another bucket of `links` that sends keys with one of these prefixes to the destination, under any name of its remote.
    #[boxed]
    pub(crate) async fn rival(
        &self,
        links: &[LinkName],
        bucket: &Bucket,
        destination: &ReplicationDestination,
        prefixes: &[&str],
    ) -> Result<Option<Arc<Bucket>>, ReplicationError> {
        for link in links {
            if link.destination.bucket != destination.bucket || link.bucket == bucket.name {
                continue;
            }
            let Some(source) = self.catalog.bucket_fresh(&link.bucket).await? else {
                continue;
            };
            let theirs = source.settings.replication.clone().unwrap_or_default();
            let overlaps = theirs.rules_to(&link.destination).any(|rule| {
                (prefixes.iter()).any(|it| rule.covers(it) || rule.prefix().starts_with(it))
            });
            // Nothing is sent to a remote that cannot be opened, and the link reports that.
            if overlaps
                && let Ok(remote) = self.remote(bucket, destination).await
                && self.is_alias(&link.destination.remote, &remote).await?
            {
                return Ok(Some(source));
            }
        }
        Ok(None)
    }
}
