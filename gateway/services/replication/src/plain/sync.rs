//! Brings a key up to date in a store that is no Ringfort: it sends the versions oldest first, and makes the current one equal.
//!
//! The destination chooses its own ids and dates, so the key and its objects record what they became there. Such a store can only
//! add versions on top. So once a client has written the key there, nothing more is sent until an operator decides.

use crate::ReplicationError;
use crate::link::Link;
use crate::link::key::{KeyTask, KeyWork};
use crate::link::reason::SyncReason;
use crate::plain::top::{Memory, Top, Writer};
use crate::plain::write::{RENAMED, sent_metadata};
use ringfort_objects::history::{
    CopyCursor, CopyTop, HistoryEntry, KeyHistory, ReplicaDelivery, ReplicaLabels, ReplicationState,
};
use ringfort_remote::{ListedVersion, ObjectHead as RemoteHead, RemoteError, StoredObject};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::SSE_HEADER;
use ringfort_s3::headers::{ObjectHeaders, metadata_text};
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;

const PAUSED: &str = "a client has written or deleted it at the destination, so it is paused: delete that version there to send these changes, or keep it with `ringfort replication compare --accept`";

/// What is left to send of a key.
struct Backlog<'v> {
    memory: Memory<'v>,
    /// Oldest first.
    pending: Vec<&'v HistoryEntry>,
    /// The newest version that has been sent.
    settled: Option<&'v HistoryEntry>,
    /// Whether the version that was sent last has been deleted here for good.
    is_rolled_back: bool,
}

impl Backlog<'_> {
    /// Puts the right version on top again.
    fn repeat_settled(&mut self) {
        if self.pending.is_empty() {
            self.pending.extend(self.settled);
        }
    }

    fn has_object(&self) -> bool {
        self.pending.iter().any(|it| it.object.is_some())
    }

    fn is_accepted(&self) -> bool {
        self.memory
            .cursor
            .top
            .as_ref()
            .is_some_and(|it| it.is_accepted)
    }
}

impl KeyTask<'_> {
    #[boxed]
    pub(crate) async fn sync_plain(&mut self) -> Result<(), ReplicationError> {
        let (versions, _) = self.window(false).await?;
        let backlog = self.backlog(&versions).await?;
        if !backlog.pending.is_empty() || backlog.settled.is_some() {
            self.send_backlog(&versions, backlog).await?;
        } else if versions.is_empty()
            && self.work.purged.is_some()
            && self.work.removed.values().any(Option::is_some)
        {
            self.delete_again().await?;
        }
        for entry in &versions {
            if self.has_changed(entry.position) {
                self.update_labels(entry).await?;
            }
        }
        Ok(())
    }

    async fn send_backlog(
        &mut self,
        versions: &[HistoryEntry],
        mut backlog: Backlog<'_>,
    ) -> Result<(), ReplicationError> {
        let top = self.top(!backlog.memory.is_empty()).await?;
        if top.object().is_some() && self.is_renamed_there().await? {
            // That is the object of another key.
            self.sending = backlog.pending.last().map(|it| it.position);
            return if backlog.has_object() {
                Err(ReplicationError::invalid(RENAMED))
            } else {
                Ok(())
            };
        }
        if matches!(top, Top::Nothing) && self.starts_over(versions, &backlog).await? {
            let work = KeyWork::new(self.work.key.clone(), SyncReason::Copy);
            let mut whole = KeyTask::new(self.link, &work);
            whole.mode = self.mode;
            let (versions, _) = whole.window(true).await?;
            whole.forget_deliveries(&versions).await?;
            let backlog = whole.backlog(&versions).await?;
            let sent = whole.write_all(backlog, &top).await;
            self.sending = whole.sending;
            return sent;
        }
        if backlog.memory.expects(&top) {
            if backlog.is_rolled_back {
                backlog.repeat_settled();
            }
        } else if !self.adopt(&mut backlog, &top).await?
            && !self.may_cover(versions, &mut backlog, &top).await?
        {
            self.sending = backlog.pending.last().map(|it| it.position);
            return Err(ReplicationError::invalid(PAUSED));
        }
        self.write_all(backlog, &top).await
    }

    async fn write_all(&mut self, backlog: Backlog<'_>, top: &Top) -> Result<(), ReplicationError> {
        let (mut cursor, mut current) = (backlog.memory.cursor, top.standing_for(Ballot::ZERO));
        for entry in backlog.pending {
            self.write_version(entry, (&mut cursor, &mut current))
                .await?;
        }
        Ok(())
    }

    /// Whether the backlog may go on top of a version that the link has not left there. The backlog may grow by that.
    async fn may_cover(
        &self,
        versions: &[HistoryEntry],
        backlog: &mut Backlog<'_>,
        top: &Top,
    ) -> Result<bool, ReplicationError> {
        let is_skipped = backlog
            .memory
            .last_sent
            .as_ref()
            .is_some_and(|it| it.1.is_skipped);
        let refills = self.refills() && !is_skipped && !backlog.is_accepted();
        let writer = match top {
            // Without versions, a client's deletion leaves no other trace.
            Top::Nothing if self.link.versioning.is_enabled || self.refills() => Writer::Earlier,
            _ => {
                self.writer_of(top, (versions, &backlog.memory), &backlog.pending)
                    .await?
            }
        };
        match writer {
            Writer::Link => backlog.repeat_settled(),
            Writer::Earlier if refills || backlog.is_rolled_back => backlog.repeat_settled(),
            Writer::Earlier | Writer::Superseded => {}
            // Both sides may have deleted it.
            Writer::Client => {
                return Ok(
                    backlog.pending.is_empty() || !(backlog.has_object() || top.object().is_some())
                );
            }
        }
        Ok(true)
    }

    /// Whether a key of which the destination has lost every version is sent from its beginning. Older versions cannot follow later.
    async fn starts_over(
        &self,
        versions: &[HistoryEntry],
        backlog: &Backlog<'_>,
    ) -> Result<bool, ReplicationError> {
        let had_versions = backlog
            .memory
            .last_sent
            .as_ref()
            .is_some_and(|it| it.1.version_id.is_some());
        if !had_versions || !(self.refills() || backlog.has_object()) {
            return Ok(false);
        }
        let is_current =
            backlog.pending.is_empty() && versions.last().is_some_and(|it| it.object.is_some());
        Ok(is_current || !self.link.expires_older_versions(self.key()).await?)
    }

    /// Makes the key's versions unsent, oldest first. After a crash, the newest still leads the next try here.
    async fn forget_deliveries(&self, versions: &[HistoryEntry]) -> Result<(), ReplicationError> {
        let mut cursor = self.cursor().await?;
        cursor.top = None;
        self.store_cursor(&cursor).await?;
        for entry in versions.iter().filter(|it| it.object.is_some()) {
            let head = self.head(entry).await?;
            if head.is_some_and(|it| self.delivery(&it).is_some()) {
                self.record(entry.position, |it| it.labels = None).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn cursor(&self) -> Result<CopyCursor, ReplicationError> {
        let mut cursor = CopyCursor::of(&self.object().state().await?, self.link.id());
        if let Some(top) = &mut cursor.top {
            self.link.drop_void_id(&mut top.version_id);
        }
        Ok(cursor)
    }

    #[boxed]
    async fn backlog<'v>(
        &self,
        versions: &'v [HistoryEntry],
    ) -> Result<Backlog<'v>, ReplicationError> {
        let cursor = self.cursor().await?;
        let through = cursor.top.as_ref().map(|it| it.through);
        let mut backlog = self.backlog_after(versions, cursor, through).await?;
        let is_gone =
            through.is_some_and(|it| versions.iter().all(|version| version.position != it));
        if is_gone && backlog.pending.is_empty() && !backlog.is_accepted() {
            backlog = self
                .backlog_after(versions, backlog.memory.cursor, None)
                .await?;
            backlog.is_rolled_back = true;
        }
        Ok(backlog)
    }

    /// The selected versions after `through`, and after the last object that was sent.
    async fn backlog_after<'v>(
        &self,
        versions: &'v [HistoryEntry],
        cursor: CopyCursor,
        through: Option<Ballot>,
    ) -> Result<Backlog<'v>, ReplicationError> {
        let (mut pending, mut settled, mut last_sent) = (Vec::new(), None, None);
        for entry in versions.iter().rev() {
            let head = self.head(entry).await?;
            if let Some(delivery) = head.as_deref().and_then(|it| self.delivery(it)) {
                (settled, last_sent) = (settled.or(Some(entry)), Some((entry, delivery)));
                break;
            }
            // A marker records nothing, so it counts whenever it is the last that is selected.
            let is_open = match (&entry.object, &head) {
                (None, _) => true,
                (Some(_), head) => head.is_some() && self.is_due(entry.position),
            };
            if !is_open || self.rule(entry.position, head.as_deref()).is_none() {
                continue;
            }
            if Some(entry.position) > through {
                pending.push(entry);
            } else if entry.object.is_none() {
                settled = settled.or(Some(entry));
            }
        }
        pending.reverse();
        Ok(Backlog {
            memory: Memory { cursor, last_sent },
            pending,
            settled,
            is_rolled_back: false,
        })
    }

    /// Records the destination's current object as the copy of a version, if it is the same: an earlier try has stored it, or it was
    /// copied there in another way. Returns whether the backlog may go on top.
    #[boxed]
    async fn adopt(
        &mut self,
        backlog: &mut Backlog<'_>,
        top: &Top,
    ) -> Result<bool, ReplicationError> {
        let Top::Object(current) = top else {
            return Ok(false);
        };
        let objects = backlog
            .pending
            .iter()
            .copied()
            .filter(|it| it.object.is_some());
        // After the first copy, a client may have brought back the contents of any version.
        let limit = if backlog.memory.is_empty() {
            usize::MAX
        } else {
            1
        };
        let mut candidates: Vec<&HistoryEntry> = objects.take(limit).collect();
        if backlog.pending.is_empty() && !backlog.is_accepted() {
            candidates.extend(backlog.settled);
        }
        for entry in candidates {
            let Some(head) = self.head(entry).await? else {
                continue;
            };
            let has_same_headers = ObjectHeaders::from_request(&current.headers).is_ok_and(|it| {
                it.headers == head.headers
                    && sent_texts(&it.metadata).eq(sent_texts(&head.metadata))
            });
            let is_same = has_same_headers
                && ((current.length, &current.etag) == (head.size, &head.etag)
                    || self.is_reshaped_copy(entry, current).await?
                    || self.is_encrypted_copy((entry, &head), current).await?);
            if !is_same {
                continue;
            }
            if head.body.envelope().is_some() && !current.headers.contains_key(SSE_HEADER) {
                if backlog.pending.is_empty() {
                    continue;
                }
                // The version was encrypted after it was sent. It is sent again, and covers only its own contents.
                return Ok(true);
            }
            let (stored, labels) = (
                StoredObject::of(&current.headers),
                ReplicaLabels::of(&head.extensions),
            );
            let cursor = &mut backlog.memory.cursor;
            // A copy that has its record already may have been tagged there since. It keeps that record, so `update_labels` sends
            // only what has changed here.
            let known = self.delivery(&head).and_then(|it| it.labels);
            if known.is_none() {
                let may_release = cursor.held == Some(entry.position);
                self.announce_hold(entry.position, &labels, cursor).await?;
                self.put_labels(&head, may_release, stored.version_id.as_deref(), current)
                    .await?;
            }
            let digest = known.unwrap_or_else(|| labels.digest());
            self.record_copy(head.version, (&stored, digest), cursor)
                .await?;
            if known.is_some() {
                self.update_labels(entry).await?;
            }
            backlog.pending.retain(|it| it.position > entry.position);
            return Ok(true);
        }
        Ok(false)
    }

    /// A client that purges a deleted key may begin with its marker, and the link then brings the objects back there. Once the key
    /// is gone here, it is deleted there again.
    #[boxed]
    async fn delete_again(&self) -> Result<(), ReplicationError> {
        let listed = match self.listed_there().await {
            // The store takes no such key, so it has no copy.
            Err(RemoteError::Refused { status: 400, .. }) => return Ok(()),
            listed => listed?,
        };
        let Some(marker) = listed.iter().rposition(|it| it.is_delete_marker) else {
            return Ok(());
        };
        let is_repeated =
            |it: &ListedVersion| listed[..marker].iter().any(|old| old.etag == it.etag);
        if !listed[marker + 1..].iter().all(is_repeated) {
            return Ok(());
        }
        let mut current = self.top(true).await?.standing_for(Ballot::ZERO);
        if current
            .etag
            .as_deref()
            .is_some_and(|it| self.work.has_purged(it, None))
        {
            self.write_marker(Ballot::ZERO, &mut self.cursor().await?, &mut current)
                .await?;
        }
        Ok(())
    }

    /// If a client has changed the key at the destination, gives up the key's unsent versions. Returns whether a client has
    /// changed it.
    #[boxed]
    async fn accept_write(&self, versions: &[HistoryEntry]) -> Result<bool, ReplicationError> {
        let backlog = self.backlog(versions).await?;
        let top = self.top(true).await?;
        let Some(newest) = versions.last().filter(|_| !backlog.memory.expects(&top)) else {
            return Ok(false);
        };
        match self
            .writer_of(&top, (versions, &backlog.memory), &backlog.pending)
            .await?
        {
            Writer::Client if !matches!(top, Top::Nothing) || !self.link.versioning.is_enabled => {}
            Writer::Earlier if backlog.pending.is_empty() => {}
            _ => return Ok(false),
        }
        for entry in backlog.pending.iter().chain([&newest]) {
            if entry.object.is_some() {
                self.record(entry.position, |it| it.is_skipped = true)
                    .await?;
            }
        }
        let mut cursor = backlog.memory.cursor;
        cursor.top = Some(CopyTop {
            is_accepted: true,
            ..top.standing_for(newest.position)
        });
        self.store_cursor(&cursor).await?;
        Ok(true)
    }

    /// Whether an operator has let a store that is no Ringfort do without the key's newest version.
    pub(crate) async fn is_given_up(&self, history: &KeyHistory) -> Result<bool, ReplicationError> {
        let Some(newest) = history.versions.last().filter(|_| self.link.is_plain()) else {
            return Ok(false);
        };
        let top = self.cursor().await?.top;
        Ok(
            top.is_some_and(|it| it.is_accepted && it.through >= newest.position)
                || self
                    .head(newest)
                    .await?
                    .is_some_and(|it| self.is_skipped(&it)),
        )
    }

    /// The key's versions there, oldest first.
    pub(crate) async fn listed_there(&self) -> Result<Vec<ListedVersion>, RemoteError> {
        let bucket = &self.link.destination.bucket;
        self.link.store().list_history(bucket, self.key()).await
    }

    /// What the destination has of an object, if it has got it.
    pub(crate) fn delivery(&self, head: &ObjectHead) -> Option<ReplicaDelivery> {
        let state = ReplicationState::of(&head.extensions);
        let delivery = state.delivery(self.link.id());
        let mut delivery = delivery.filter(|it| it.labels.is_some()).cloned()?;
        self.link.drop_void_id(&mut delivery.version_id);
        Some(delivery)
    }

    pub(crate) async fn head_at_destination(
        &self,
        id: Option<&str>,
    ) -> Result<Option<RemoteHead>, ReplicationError> {
        let there = self.link.at(self.key(), id);
        match self.link.store().head_object(there, None).await {
            Err(error) if error.is_not_found() => Ok(None),
            head => Ok(Some(head?)),
        }
    }
}

impl Link {
    /// A record may hold an id that R2 has given to an upload, although it names nothing there.
    fn drop_void_id(&self, recorded: &mut Option<String>) {
        recorded.take_if(|_| !self.versioning.has_versions());
    }

    /// Lets the destination keep what clients have made of these keys there, and returns those that they have changed. The next
    /// write here goes on top.
    pub(crate) async fn accept_writes(
        &self,
        keys: &[KeyHistory],
    ) -> Result<Vec<String>, ReplicationError> {
        let mut accepted = Vec::new();
        for history in keys {
            let work = KeyWork::new(history.key.clone(), SyncReason::Check);
            if KeyTask::new(self, &work)
                .accept_write(&history.versions)
                .await?
            {
                accepted.push(history.key.as_str().to_owned());
            }
        }
        Ok(accepted)
    }
}

/// The user metadata that a copy gets, in a form that does not depend on how a store encodes it.
fn sent_texts(metadata: &[(String, String)]) -> impl Iterator<Item = (String, String)> {
    let sent = sent_metadata(metadata).into_iter();
    sent.map(|(name, value)| (name, metadata_text(&value)))
}
