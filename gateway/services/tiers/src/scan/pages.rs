//! What a scan does with one page of a bucket or of the ledger.

use super::{AT_ONCE, PAGE, Phase, Progress, ScanCursor, TierScan};
use crate::TaskKind;
use crate::abandoned::BusyReason;
use crate::compare::NeededBody;
use crate::ledger::{
    EntryVerdict, LedgerEntry, NamedVersion, bodies_prefix, parse_name, retry_conflicts,
};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{ReadError, WriteError};
use ringfort_jobs::report;
use ringfort_objects::System;
use ringfort_objects::tier_store::TierClient;
use ringfort_objects::walk::{Position, VersionWalk, WalkedVersion};
use ringfort_ring::id::{ClusterId, Era};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_types::id::UploadId;
use ringfort_types::tier::RemoteName;
use std::collections::BTreeSet;
use std::sync::Arc;

/// What an entry of the ledger stands for.
enum EntryOutcome {
    Needed(Box<NeededBody>),
    Stranded(RemoteName),
    /// It is on its way in or out.
    Passing(RemoteName),
    Gone,
}

impl TierScan {
    /// Finds the versions of the class that are not in the tier, or not in the ledger.
    pub(super) async fn scan_bucket(
        &self,
        client: &TierClient,
        name: String,
        after: Option<Position>,
        progress: &mut Progress,
    ) -> Result<Phase, OperationError> {
        let bucket = self.tiers.catalog.bucket_named(&name).await;
        let bucket = progress.pass_damage(bucket.map_err(Into::into))?.flatten();
        let era = self.tiers.era()?;
        let takes = |bucket: &Bucket| {
            let is_open = !client.definition.is_draining && !bucket.is_closed();
            is_open && client.accounts.includes(&bucket.owner)
        };
        if let Some(bucket) = bucket.filter(|it| takes(it) || era != Era::default()) {
            let walk = VersionWalk::new(
                self.tiers.coordinator(),
                bucket.reference.with_hidden(),
                PAGE,
            );
            let takes = takes(&bucket);
            let (listed, next) = walk.objects(after).await?;
            let checks: Vec<_> = listed
                .iter()
                .filter(|it| {
                    it.object
                        .as_ref()
                        .and_then(|it| it.storage_class.as_deref())
                        == Some(self.tier)
                })
                .map(|it| self.check_version(&bucket, it, takes).boxed())
                .collect();
            let mut checked = stream::iter(checks).buffer_unordered(AT_ONCE);
            while let Some(result) = checked.next().await {
                progress.pass_damage(result)?;
            }
            if next.is_some() {
                return Ok(Phase::Bucket(name, next));
            }
        }
        Ok(self.next_bucket(Some(&name)).await?)
    }

    async fn check_version(
        &self,
        bucket: &Bucket,
        listed: &WalkedVersion,
        may_move: bool,
    ) -> Result<(), OperationError> {
        let tiers = &self.tiers;
        let object = self.tiers.objects.object(&System, bucket, &listed.key);
        let era = tiers.era()?;
        let found = object.find_at(listed.version.id, false).await?;
        let Some(head) = found.map(|it| it.head) else {
            return Ok(());
        };
        match head.tiered() {
            None if may_move && !tiers.handle(object).is_held_by_restore(&head) => {
                tiers
                    .handle(object)
                    .queue(self.tier, &head, None, TaskKind::Reconcile)
                    .await
            }
            Some(body) if era != Era::default() => {
                let register = tiers.entry(&body.tier, body.name.id, head.size).await?;
                if register.value().is_some() {
                    return Ok(());
                }
                let segments = match tiers.stores().open_body(&body, head.size).await {
                    // A lost list must not stop every scan.
                    Err(ReadError::Corrupt(_)) => 0,
                    opened => opened?.segments(),
                };
                let named = NamedVersion::Stored(head.version);
                let entry = LedgerEntry::new(&object, named, (&body, segments), Some(era));
                Ok(tiers.enter(&body.tier, head.size, entry).await?)
            }
            _ => Ok(()),
        }
    }

    /// Judges a page of entries, and compares their bodies with the store. Also looks for rules in the folders of other clusters and eras that they name.
    pub(super) async fn scan_ledger(
        &self,
        client: &Arc<TierClient>,
        after: Option<String>,
        cursor: &mut ScanCursor,
    ) -> Result<Phase, OperationError> {
        let catalog = &self.tiers.catalog;
        let prefix = bodies_prefix(self.tier);
        let (names, has_more) = catalog
            .ledger_names(&prefix, after.as_deref(), PAGE)
            .await?;
        let entries: Vec<_> = names.iter().filter_map(|name| parse_name(name)).collect();
        let checks: Vec<_> = entries
            .iter()
            .map(|&(id, size)| {
                retry_conflicts(move || self.check_entry(client, id, size).boxed()).boxed()
            })
            .collect();
        let results: Vec<_> = stream::iter(checks)
            .buffered(AT_ONCE)
            .collect::<Vec<_>>()
            .await;
        let own = self.tiers.incarnation()?;
        let (progress, comparison) = (&mut cursor.progress, &mut cursor.comparison);
        let (mut folders, mut needed) = (BTreeSet::new(), Vec::new());
        for ((_, size), result) in entries.into_iter().zip(results) {
            progress.bodies += 1;
            progress.bytes = progress.bytes.saturating_add(size);
            comparison.entries += 1;
            let name = match result {
                Ok(EntryOutcome::Needed(body)) => {
                    let name = body.entry.name;
                    needed.push(*body);
                    name
                }
                Ok(EntryOutcome::Stranded(name)) => {
                    progress.stranded += 1;
                    name
                }
                Ok(EntryOutcome::Passing(name)) => name,
                Ok(EntryOutcome::Gone) => continue,
                Err(error) => {
                    progress.note_failure(&error);
                    continue;
                }
            };
            folders.insert((name.cluster, name.era));
        }
        // A recall reads every body anyway, and scans every few seconds.
        let population = cursor.population.max(progress.bodies);
        let population = (!client.definition.is_draining).then_some(population);
        // A store that is down must not hold up every page.
        if progress.failed == 0 || client.last_error().is_none() {
            let compared = self.tiers.compare(client, &needed, population, comparison);
            for error in compared.await {
                progress.note_failure(&error);
            }
        }
        report::progress(progress.bodies, None, "bodies");
        // The next phase checks this one.
        folders.remove(&own);
        for incarnation in folders {
            Self::check_rules(client, incarnation, cursor).await;
        }
        Ok(match names.last().filter(|_| has_more) {
            Some(last) => Phase::Ledger(Some(last.clone())),
            None => Phase::Store(String::new()),
        })
    }

    /// Fails the scan if a lifecycle rule of the store reaches the folder of a cluster's era.
    pub(super) async fn check_rules(
        client: &Arc<TierClient>,
        incarnation: (ClusterId, Era),
        cursor: &mut ScanCursor,
    ) {
        if client.definition.is_draining {
            return;
        }
        let (cluster, era) = incarnation;
        let folder = client.folder(cluster, era);
        match client.check_rules(&folder).await {
            Ok(None) => {}
            Ok(refusal) => cursor.comparison.hidden_rules = refusal,
            Err(error) => cursor.progress.note_failure(&error.into()),
        }
    }

    async fn check_entry(
        &self,
        client: &TierClient,
        id: UploadId,
        size: u64,
    ) -> Result<EntryOutcome, OperationError> {
        let tiers = &self.tiers;
        let is_draining = client.definition.is_draining;
        let era = tiers.era()?;
        let mut register = tiers.entry(self.tier, id, size).await?;
        let Some(entry) = register.value().cloned() else {
            return Ok(EntryOutcome::Gone);
        };
        let name = entry.name;
        let mut verdict = tiers.judge(&entry).await?;
        let mut obstacle = BusyReason::Passing;
        if matches!(verdict, EntryVerdict::Busy) {
            obstacle = tiers.clear_obstacle(&entry).await?;
            verdict = tiers.judge(&entry).await?;
        }
        // Tell the operator who waits for an empty tier why it cannot become empty.
        if is_draining
            && matches!(verdict, EntryVerdict::Garbage)
            && let Some(hold) = tiers.coordinator().deletion_hold().await
        {
            return Err(S3Error::with_message(ErrorCode::InvalidRequest, hold.to_string()).into());
        }
        match verdict {
            EntryVerdict::Busy if is_draining && obstacle == BusyReason::Retirement => {
                let why = "a body that has come home stays in its tier until all replicas of its key are up and in place: see `ringfort status`";
                return Err(WriteError::NotEnoughReplicas(why.to_owned()).into());
            }
            EntryVerdict::Busy => {}
            EntryVerdict::Garbage if obstacle == BusyReason::DeadUpload => {
                tiers.discard_unread(self.tier, entry, size);
            }
            EntryVerdict::Garbage => tiers.discard(self.tier, entry, size),
            EntryVerdict::Stranded => {
                // Its objects stay, in the folder of an earlier era.
                if is_draining {
                    register.remove().await?;
                }
                return Ok(EntryOutcome::Stranded(name));
            }
            EntryVerdict::Needed(head) => {
                let seen = LedgerEntry {
                    version: NamedVersion::Stored(head.version),
                    seen_in: Some(era),
                    ..entry.clone()
                };
                if seen != entry {
                    register.set(seen).await?;
                }
                if (is_draining || head.tier_restore().is_some())
                    && let Some(bucket) = tiers.bucket_of(&entry.address).await?
                {
                    let object = tiers.objects.object(&System, &bucket, &entry.address.key);
                    if is_draining {
                        tiers
                            .handle(object)
                            .queue(self.tier, &head, None, TaskKind::Reconcile)
                            .await?;
                    } else {
                        tiers.handle(object).queue_restore(self.tier, &head).await?;
                    }
                }
                return Ok(EntryOutcome::Needed(Box::new(NeededBody { entry, head })));
            }
        }
        Ok(EntryOutcome::Passing(name))
    }
}
