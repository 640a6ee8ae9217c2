//! Finds out who has written a key's current version in a store that is no Ringfort. A link covers only its own writes there.

use crate::ReplicationError;
use crate::link::key::KeyTask;
use crate::plain::copy::{is_copy, stored};
use http::header::{IF_MATCH, IF_NONE_MATCH, LAST_MODIFIED};
use http::{HeaderMap, HeaderValue};
use ringfort_objects::history::{
    CopyCursor, CopyTop, Dated, DoubtfulWrite, HistoryEntry, ReplicaDelivery,
};
use ringfort_remote::{ObjectHead as RemoteHead, StoredObject};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::SSE_HEADER;
use ringfort_s3::time::parse_http_date;
use ringfort_wire::task::boxed;

/// For how long after it was sent a write may land. Stores refuse an older signature.
const LANDING_MS: u64 = 16 * 60 * 1_000;
/// How many of a key's newest versions are searched for the record of a copy.
const RECORDS_MAX: usize = 64;

/// The destination's current version.
pub(crate) enum Top {
    /// It has no version of the key.
    Nothing,
    Marker {
        version_id: Option<String>,
        modified_ms: u64,
        /// The newest object below it.
        beneath: Option<StoredObject>,
    },
    Object(Box<RemoteHead>),
}

impl Top {
    pub(crate) fn object(&self) -> Option<StoredObject> {
        match self {
            Self::Object(head) => Some(StoredObject::of(&head.headers)),
            Self::Nothing | Self::Marker { .. } => None,
        }
    }

    /// Records it as the copy of everything up to a position.
    pub(crate) fn standing_for(&self, through: Ballot) -> CopyTop {
        let (version_id, etag) = match (self, self.object()) {
            (_, Some(object)) => (object.version_id, Some(object.etag)),
            (Self::Marker { version_id, .. }, None) => (version_id.clone(), None),
            (Self::Nothing | Self::Object(_), None) => (None, None),
        };
        CopyTop {
            through,
            version_id,
            etag,
            is_accepted: false,
        }
    }

    /// Whether it is what the link has left there. Lifecycle rules may have removed a marker, and not every store tells its id.
    pub(crate) fn is(&self, left: &CopyTop) -> bool {
        let found = self.standing_for(left.through);
        match (&left.version_id, &found.version_id) {
            (Some(left), Some(found)) => left == found,
            (None, Some(_)) if found.etag.is_some() => false,
            (Some(_), None) if left.etag.is_some() => false,
            _ => left.etag == found.etag,
        }
    }

    fn modified_ms(&self) -> Option<u64> {
        match self {
            Self::Nothing => None,
            Self::Marker { modified_ms, .. } => Some(*modified_ms),
            Self::Object(head) => parse_http_date(head.headers.get(LAST_MODIFIED)?.to_str().ok()?),
        }
    }

    /// Whether it may be this write.
    pub(crate) fn may_be(&self, write: &DoubtfulWrite) -> bool {
        let is_alike = match (self, &write.object) {
            (Self::Marker { .. }, None) => true,
            (Self::Object(head), Some((size, etag))) => {
                let is_encrypted = head.headers.contains_key(SSE_HEADER);
                head.length == *size && etag.as_ref().map_or(is_encrypted, |it| *it == head.etag)
            }
            _ => false,
        };
        is_alike
            && self
                .modified_ms()
                .is_none_or(|it| it.abs_diff(write.sent_ms) <= LANDING_MS)
    }
}

/// Makes a write fail unless the current object has this ETag, or without one, unless there is none.
pub(crate) fn condition(etag: Option<&str>) -> HeaderMap {
    let (name, value) = match etag {
        Some(etag) => (IF_MATCH, format!("\"{etag}\"")),
        None => (IF_NONE_MATCH, "*".to_owned()),
    };
    HeaderValue::from_bytes(value.as_bytes())
        .into_iter()
        .map(|it| (name.clone(), it))
        .collect()
}

/// Who has put a version on top that the link did not leave there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Writer {
    /// The link, in a write that it has no record of.
    Link,
    /// The link, earlier. Somebody there has deleted the later versions for good.
    Earlier,
    /// The destination's lifecycle rules, or somebody before the key was written here.
    Superseded,
    Client,
}

/// What the key remembers of its copy.
pub(crate) struct Memory<'v> {
    pub(crate) cursor: CopyCursor,
    /// The newest object that has been sent.
    pub(crate) last_sent: Option<(&'v HistoryEntry, ReplicaDelivery)>,
}

impl Memory<'_> {
    pub(crate) const fn is_empty(&self) -> bool {
        self.cursor.top.is_none() && self.last_sent.is_none()
    }

    /// Whether the link has left this version there. A key may have copies, but no cursor.
    pub(crate) fn expects(&self, top: &Top) -> bool {
        match (&self.cursor.top, &self.last_sent) {
            (Some(left), _) => top.is(left),
            (None, Some((_, delivery))) => top.object().is_some_and(|it| is_copy(delivery, &it)),
            (None, None) => matches!(top, Top::Nothing),
        }
    }
}

impl KeyTask<'_> {
    /// Only a listing describes a delete marker. It can be slow, so a key that has never been there does without it.
    #[boxed]
    pub(crate) async fn top(&self, was_there: bool) -> Result<Top, ReplicationError> {
        let there = self.link.at(self.key(), None);
        let may_be_marked = match self.link.store().head_object(there, None).await {
            Ok(head) => return Ok(Top::Object(Box::new(head))),
            Err(error) if error.is_not_found() => was_there || error.is_delete_marker(),
            Err(error) => return Err(error.into()),
        };
        if !may_be_marked || !self.link.versioning.is_enabled {
            return Ok(Top::Nothing);
        }
        let listed = self.listed_there().await?;
        Ok(match listed.last() {
            None => Top::Nothing,
            Some(marker) if marker.is_delete_marker => Top::Marker {
                version_id: stored(marker).version_id,
                modified_ms: marker.modified_ms,
                beneath: listed.iter().rfind(|it| !it.is_delete_marker).map(stored),
            },
            // It was written between the two requests.
            Some(_) => Top::Object(Box::new(self.link.store().head_object(there, None).await?)),
        })
    }

    /// Judges a version that the link did not leave on top. `pending` would cover it.
    #[boxed]
    pub(crate) async fn writer_of(
        &self,
        top: &Top,
        (versions, memory): (&[HistoryEntry], &Memory<'_>),
        pending: &[&HistoryEntry],
    ) -> Result<Writer, ReplicationError> {
        if memory.cursor.doubtful.iter().any(|it| top.may_be(it)) {
            return Ok(Writer::Link);
        }
        if let Some(there) = top.object() {
            for version in versions.iter().rev().take(RECORDS_MAX) {
                let delivery = self.head(version).await?.and_then(|it| self.delivery(&it));
                if delivery.is_some_and(|it| is_copy(&it, &there)) {
                    return Ok(Writer::Earlier);
                }
            }
            // A crash or a full disk has kept the copy from being recorded, and its version is gone before a retry could adopt it.
            let recorded = memory.cursor.top.as_ref().map(|it| it.through);
            if self.work.has_purged(&there.etag, recorded) {
                return Ok(Writer::Link);
            }
            // A copy without a cursor loses its only record when its version expires. An expiry alone sends nothing.
            let sent = memory.last_sent.as_ref().map(|it| it.0.position);
            if recorded.is_none() && !pending.is_empty() && self.work.has_expired(&there.etag, sent)
            {
                return Ok(Writer::Link);
            }
        }
        if memory.cursor.top.is_none()
            && (self.resembles_own_deletion(top, memory, pending.first().copied())
                || self.is_former_copy(top).await?)
        {
            return Ok(Writer::Link);
        }
        if let (Some((sent, _)), None) = (&memory.last_sent, top.object())
            && self
                .link
                .has_expired(self.key(), sent, top.modified_ms())
                .await?
            && covers_copy(top, memory)
        {
            return Ok(Writer::Superseded);
        }
        // A key that is deleted here for good forgets its copy in the end. Then only dates can tell that from the work of a client.
        let next = pending
            .iter()
            .find(|it| it.object.is_some() || top.object().is_some());
        let is_older = top.modified_ms().zip(next).is_some_and(|(top_ms, next)| {
            let dated = |at_ms| Dated {
                at_ms,
                name: &[],
                is_own: true,
            };
            !self
                .link
                .clocks()
                .keeps(dated(top_ms), dated(next.modified_ms), true)
        });
        Ok(if memory.is_empty() && is_older {
            Writer::Superseded
        } else {
            Writer::Client
        })
    }

    /// Whether the link wrote this version before the key lost its last version here.
    async fn is_former_copy(&self, top: &Top) -> Result<bool, ReplicationError> {
        let former = CopyCursor::former(&self.object().state().await?, self.link.id());
        // A size alone is too little to go by.
        let has_etag = |it: &&DoubtfulWrite| matches!(it.object, Some((_, Some(_))));
        let mut doubtful = former.doubtful.iter().filter(has_etag);
        Ok(former.top.is_some_and(|it| top.is(&it)) || doubtful.any(|it| top.may_be(it)))
    }

    /// Without a cursor, a deletion that was not recorded can only be told by its looks.
    fn resembles_own_deletion(
        &self,
        top: &Top,
        memory: &Memory<'_>,
        next: Option<&HistoryEntry>,
    ) -> bool {
        let is_marker_next = next.is_some_and(|it| it.object.is_none());
        let has_deleted = self.work.purged.is_some() || is_marker_next;
        // A version that is deleted for good takes the only record of its copy with it. A marker that was sent then looks unsent, or
        // has been deleted too. The marker there counts as a client's unless this key has had one above that version.
        let is_covered = |etag: &str| match is_marker_next {
            true => self.work.has_purged(etag, None),
            false => memory.last_sent.is_some() && self.work.has_purged_with_marker(etag),
        };
        let covers_purged =
            matches!(top, Top::Marker { beneath: Some(it), .. } if is_covered(&it.etag));
        covers_purged || (has_deleted && covers_copy(top, memory))
    }
}

/// Whether no other object lies between a deletion and the last copy.
fn covers_copy(top: &Top, memory: &Memory<'_>) -> bool {
    match (top, &memory.last_sent) {
        (
            Top::Marker {
                beneath: Some(beneath),
                ..
            },
            Some((_, delivery)),
        ) => is_copy(delivery, beneath),
        (
            Top::Marker {
                beneath: Some(_), ..
            },
            None,
        )
        | (Top::Object(_), _) => false,
        (Top::Marker { beneath: None, .. } | Top::Nothing, _) => true,
    }
}
