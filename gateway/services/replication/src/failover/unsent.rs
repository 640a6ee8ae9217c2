//! What a deposed bucket never sent: finding it, counting it, reading it, and giving it up.
//!
//! A change is unsent only if the primary lacks it, and it does not record its arrival there. So what the primary has deleted since is not,
//! unless an unsent lock protects it here.

use super::commands::{peer_of, rules_with};
use super::record::UnsentScan;
use crate::check::compare::{summary, to_entry};
use crate::error::shorten;
use crate::link::Link;
use crate::link::key::{KeyTask, KeyWork};
use crate::link::reason::SyncReason;
use crate::mirror::kept::absent;
use crate::protocol::message::{Message, VersionEntry};
use crate::ringfort::null::rename_null;
use crate::{ReplicationError, Replicator};
use futures_util::TryStreamExt as _;
use ringfort_admin_api::failover::{
    BucketRoleInfo, UnsentChange, UnsentKind, UnsentPage, UnsentRead, UnsentRequest,
};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, RoleState};
use ringfort_objects::damage::LoggedDamage;
use ringfort_objects::history::{
    HistoryEntry, KeyHistory, LOCK_KEPT, LabelStamps, LeaderLabels, ReplicaAcl, ReplicaLabels,
    ReplicationState,
};
use ringfort_objects::{KeyUse, System};
use ringfort_remote::ListedVersion;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::names::VersionId;
use ringfort_types::extensions::encode;
use ringfort_types::id::ObjectKey;
use ringfort_types::locks::lock;
use ringfort_wire::task::boxed;
use std::collections::HashSet;
use std::sync::Arc;
use tokio::time::Instant;

const PIECE_BYTES: u64 = 4 << 20;
const NOT_DEMOTED: &str = "no other Ringfort has taken over from this bucket: `ringfort replication show` says what is on its way";
const MAY_BE_LOST: &str = "these may be the last copies of writes that the leader lost in an earlier rollback: add `--fetch FOLDER` to save them first";
const NOT_SAVED: &str = "This key has changed since it was saved: repeat the command.";
const NEEDS_PAIR: &str = "Only a paired site takes the leader's tags and lock. Use --keep instead, and set them again after the switch back.";
const COMPLIANCE: &str = "It is protected by object lock, and nobody can weaken a compliance retention. Set the same one at the leader and repeat the command, or use --keep.";
const COVERS_KEPT: &str =
    "An older change to this key cannot be discarded, and would become current without this one.";

impl Replicator {
    /// Compares the next keys with the primary's, and discards what it never got if the request says so.
    #[boxed]
    pub async fn unsent_page(
        &self,
        bucket: &str,
        request: &UnsentRequest,
    ) -> Result<UnsentPage, ReplicationError> {
        let bucket = self.bucket(bucket).await?;
        let link = self.link_to_primary(&bucket).await?;
        if !request.locks && (request.key.is_some() || request.version_id.is_some()) {
            return Err(ReplicationError::invalid("only `locks` can name a version"));
        }
        let erases = request.erased && request.discard && !request.locks;
        if erases && !request.is_saved && request.saved.is_none() {
            return Err(ReplicationError::invalid(MAY_BE_LOST));
        }
        let page = match request.locks {
            true => link.differing_locks(request).await?,
            false => link.unsent(request).await?,
        };
        if request.discard {
            self.update_role_record(&bucket, |it| it.scan = None)
                .await?;
        }
        Ok(page)
    }

    /// Makes a deposed bucket a secondary, whatever it still holds.
    #[boxed]
    pub async fn keep_unsent(&self, bucket: &str) -> Result<Vec<BucketRoleInfo>, ReplicationError> {
        let bucket = self.bucket(bucket).await?;
        if !bucket.is_demoted() {
            return Err(ReplicationError::invalid(NOT_DEMOTED));
        }
        self.change_role(&bucket, |seat, _| seat.settle()).await?;
        self.roles_of(vec![bucket.name.clone()]).await
    }

    /// A piece of a version. Whoever may copy the bucket to a remote learns nothing more by this. `None` if an operator has
    /// accepted that its body is lost, so that nothing is left to save.
    #[boxed]
    pub async fn read_unsent(
        &self,
        bucket: &str,
        request: &UnsentRead,
    ) -> Result<Option<Vec<u8>>, ReplicationError> {
        let bucket = self.bucket(bucket).await?;
        if !bucket.is_demoted() {
            return Err(ReplicationError::invalid(NOT_DEMOTED));
        }
        let key = ObjectKey::parse(request.key.clone());
        let key = key.ok_or_else(|| ReplicationError::invalid("that is not a valid key"))?;
        let id = VersionId::parse(&request.version_id).map_err(OperationError::from)?;
        let object = self.objects.object(&System, &bucket, &key);
        let mut version = object.find(Some(&id), true).await?;
        object.unlock(&mut version, None, KeyUse::Body).await?;
        let end = request.offset.saturating_add(PIECE_BYTES);
        let range = request.offset..end.min(version.head.size);
        if range.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let read = async {
            let body = object.read(&version, range).await?;
            Ok::<_, OperationError>(body.map_ok(Vec::from).try_concat().await?)
        };
        let damage = || (self.objects).logged_damage(bucket.reference.id, &key, &version.head);
        match read.await {
            Err(_) if damage().await? == Some(LoggedDamage::Accepted) => Ok(None),
            piece => Ok(Some(piece?)),
        }
    }

    /// Counts at least one more page. A bucket that has sent everything becomes a secondary.
    #[boxed]
    pub(super) async fn count_unsent(
        &self,
        bucket: &Arc<Bucket>,
        end: Instant,
    ) -> Result<(), ReplicationError> {
        let term = bucket.term();
        let mut scan = self.role_record(bucket).await?.scan_of(term);
        while !scan.count.is_complete {
            let next = self.count_page(bucket, scan.clone()).await;
            // Another gateway may have counted the same page.
            self.update_role_record(bucket, |record| {
                if record.scan_of(term) == scan {
                    record.scan = Some(next.clone());
                }
            })
            .await?;
            scan = next;
            if scan.count.error.is_some() || Instant::now() >= end {
                break;
            }
        }
        if scan.count.is_complete && scan.count.changes == 0 {
            let settled = self.change_role(bucket, |seat, current| match current.term() == term {
                true => seat.settle(),
                false => current.role.clone(),
            });
            settled.await?;
        }
        Ok(())
    }

    #[boxed]
    async fn count_page(&self, bucket: &Arc<Bucket>, mut scan: UnsentScan) -> UnsentScan {
        let request = UnsentRequest {
            after: scan.after.clone(),
            ..UnsentRequest::default()
        };
        let page = async { self.link_to_primary(bucket).await?.unsent(&request).await };
        match page.await {
            Ok(page) => {
                let count = &mut scan.count;
                count.changes += page.changes.len() as u64;
                count.bytes += page.changes.iter().map(|it| it.size).sum::<u64>();
                (count.is_complete, count.error) = (page.next.is_none(), None);
                scan.after = page.next;
            }
            Err(error) => scan.count.error = Some(shorten(&error)),
        }
        scan
    }

    /// Fails unless the peer is the bucket that took over. An empty one with its name would lack everything.
    #[boxed]
    pub(crate) async fn link_to_primary(
        &self,
        bucket: &Arc<Bucket>,
    ) -> Result<Link, ReplicationError> {
        let is_follower = matches!(
            bucket.role_state(),
            Some(RoleState::Secondary | RoleState::Deposed)
        );
        let peer = peer_of(bucket).filter(|_| is_follower);
        let peer = peer.ok_or_else(|| ReplicationError::invalid(NOT_DEMOTED))?;
        let standing = self.exchange(bucket, peer, false).await?;
        let term = bucket.term();
        if !standing.is_some_and(|it| term.number == 0 || it.bucket == term.holder) {
            return Err(ReplicationError::Invalid(format!(
                "{peer} is not the bucket that took over: `ringfort replication standby` names another"
            )));
        }
        let mut link = self.open_link(bucket, peer).await?;
        // Removing the rules must not hide what they never sent.
        link.rules = Arc::new(rules_with(bucket, peer)?);
        Ok(link)
    }
}

impl Link {
    #[boxed]
    async fn unsent(&self, request: &UnsentRequest) -> Result<UnsentPage, ReplicationError> {
        let (paired, mut changes) = (self.pair(request.after.as_deref()).await?, Vec::new());
        if request.erased {
            self.check_intact().await?;
        }
        for (history, listed) in &paired.keys {
            let work = KeyWork::new(history.key.clone(), SyncReason::Check);
            let task = KeyTask::new(self, &work);
            let mut keeps_older = false;
            let absent = absent(&history.versions, listed);
            let selected = match request.erased {
                true => task.kept_copies(history, &absent).await?,
                false => task.never_sent(history, listed).await?,
            };
            // A kept copy below a version that the leader has cannot become current.
            let mut positions = history.versions.iter().map(|it| it.position);
            let shared = positions.rfind(|it| request.erased && !absent.contains(it));
            let named = Vec::from_iter(selected.iter().map(|it| (it.0.position, it.1)));
            let receipt = blake3::hash(&encode(&(&history.key, named))).to_hex()[..32].to_owned();
            let is_unsaved = request.saved.iter().any(|it| !it.contains(&receipt));
            for (version, kind) in selected {
                let error = match kind {
                    _ if !request.discard => None,
                    _ if is_unsaved => Some(NOT_SAVED.to_owned()),
                    UnsentKind::Labels => task.discard_labels(version, listed).await?,
                    _ if keeps_older => Some(COVERS_KEPT.to_owned()),
                    _ => task.discard(version).await?,
                };
                if kind != UnsentKind::Labels {
                    keeps_older = error.is_some() && Some(version.position) > shared;
                }
                let object = version.object.as_ref();
                changes.push(UnsentChange {
                    key: history.key.as_str().to_owned(),
                    version_id: version.id.as_str().to_owned(),
                    kind,
                    modified_ms: version.modified_ms,
                    size: object
                        .filter(|_| kind == UnsentKind::Object)
                        .map_or(0, |it| it.size),
                    receipt: receipt.clone(),
                    locks: None,
                    error,
                });
            }
        }
        Ok(UnsentPage {
            changes,
            next: paired.next,
        })
    }
}

impl KeyTask<'_> {
    /// Oldest first.
    async fn never_sent<'h>(
        &self,
        history: &'h KeyHistory,
        listed: &[ListedVersion],
    ) -> Result<Vec<(&'h HistoryEntry, UnsentKind)>, ReplicationError> {
        let mut here: Vec<_> = history.versions.iter().map(VersionEntry::from).collect();
        let there: Vec<_> = listed.iter().map(to_entry).collect();
        rename_null(&mut here, &there);
        let present: HashSet<_> = there.iter().map(summary).collect();
        let mut unsent = Vec::new();
        // A marker does not record its arrival. But versions go in order, so it has arrived if a later one from here has.
        let mut has_later_arrived = false;
        let mut is_below_unsent_marker = false;
        for (version, entry) in history.versions.iter().zip(&here).rev() {
            let is_there = present.contains(&summary(entry));
            let kind = if version.object.is_none() {
                let is_owed = !is_there
                    && !has_later_arrived
                    && self.rule(version.position, None).is_some()
                    && (!self.is_replica(version).await?
                        || self.is_from_elsewhere(version).await?);
                is_owed.then_some(UnsentKind::DeleteMarker)
            } else if let Some(head) = self.head(version).await? {
                let state = ReplicationState::of(&head.extensions);
                // A primary that was rebuilt has nothing of what its predecessor got or sent.
                let delivered = state.delivery(self.link.id()).filter(|it| {
                    it.version_id.is_none() || it.version_id.as_deref() == self.link.incarnation()
                });
                let mut received = state.received;
                if received.is_some() && !is_there && self.is_from_elsewhere(version).await? {
                    received = None;
                }
                let held = ReplicaLabels::of(&head.extensions);
                let (labels, was_changed) = (held.digest(), held.stamps != LabelStamps::default());
                let has_new_acl = self.link.is_pair() && ReplicaAcl::is_unsent(&head.extensions);
                let is_locked = lock(&head.extensions).removal(self.link.now_ms()).is_err();
                match delivered.and_then(|it| it.labels).or(received) {
                    _ if is_there && has_new_acl => Some(UnsentKind::Labels),
                    // The primary has erased it without knowing of this lock, so this is the last copy.
                    Some(known) if !is_there && is_locked && known != labels => {
                        Some(UnsentKind::Object)
                    }
                    // The primary's rules may have expired this object, and then the marker above it. Without that marker, the
                    // object would become current here again.
                    Some(_) if is_below_unsent_marker && listed.is_empty() => {
                        unsent.pop();
                        None
                    }
                    Some(known) => (is_there && known != labels).then_some(UnsentKind::Labels),
                    // The answer to its arrival was lost, so nothing says that the later changes have arrived too.
                    None if is_there && was_changed && self.link.is_pair() => {
                        Some(UnsentKind::Labels)
                    }
                    None if is_there || self.is_skipped(&head) => None,
                    None => self
                        .rule(version.position, Some(&head))
                        .map(|_| UnsentKind::Object),
                }
            } else {
                None
            };
            is_below_unsent_marker = kind == Some(UnsentKind::DeleteMarker);
            has_later_arrived |= is_there && !self.is_replica(version).await?;
            unsent.extend(kind.map(|kind| (version, kind)));
        }
        unsent.reverse();
        Ok(unsent)
    }

    /// Whether a version is a replica that has not come through the primary.
    async fn is_from_elsewhere(&self, version: &HistoryEntry) -> Result<bool, ReplicationError> {
        let origin = self.version_state(version.position).await?.origin();
        let sites = origin.zip(self.link.site_there());
        Ok(sites.is_some_and(|(origin, primary)| !origin.sites.contains(&primary)))
    }

    /// Takes the primary's tags, lock and ACL in place of unsent ones, which would come into force with the next switch. Returns
    /// why some stay.
    #[boxed]
    async fn discard_labels(
        &self,
        version: &HistoryEntry,
        listed: &[ListedVersion],
    ) -> Result<Option<String>, ReplicationError> {
        if !self.link.is_pair() {
            return Ok(Some(NEEDS_PAIR.to_owned()));
        }
        // The primary's null version may be another object.
        let mut entries = [VersionEntry::from(version)];
        rename_null(&mut entries, &Vec::from_iter(listed.iter().map(to_entry)));
        let ([entry], object, link) = (entries, self.object(), self.link);
        let names = vec![(object.key.clone(), entry.id)];
        // This site is read first. A change that arrives later then stops the write, instead of being undone.
        let here = self.head(version).await?;
        let acls = link.call("test", Message::ReadAcls(names.clone()), None);
        let mut acls: Vec<Option<ReplicaAcl>> = acls.await?;
        let mut labels: Vec<Option<LeaderLabels>> =
            link.call("test", Message::ReadLabels(names), None).await?;
        let there = acls.pop().flatten().zip(labels.pop().flatten());
        let Some((here, (acl, labels))) = here.zip(there) else {
            return Ok(None);
        };
        object.discard_acl(&version.id, &acl).await?;
        let seen = ReplicaLabels::of(&here.extensions);
        match object
            .accept_labels(&version.id, &seen, &labels, true)
            .await
        {
            Err(OperationError::Refused(it)) if it.message == LOCK_KEPT => {
                Ok(Some(COMPLIANCE.to_owned()))
            }
            outcome => why_refused(outcome),
        }
    }

    /// Returns why the version stays, such as its lock.
    #[boxed]
    async fn discard(&self, version: &HistoryEntry) -> Result<Option<String>, ReplicationError> {
        let object = self.object();
        why_refused(object.erase(&version.id, &WriteCondition::None).await)
    }
}

fn why_refused<T>(outcome: Result<T, OperationError>) -> Result<Option<String>, ReplicationError> {
    match outcome {
        Ok(_) => Ok(None),
        Err(OperationError::Refused(error)) => Ok(Some(error.message.into_owned())),
        Err(error) => Err(error.into()),
    }
}
