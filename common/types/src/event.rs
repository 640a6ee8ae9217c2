//! The events of the change feed, and the outbox in a key's state that holds them until they are published
//! (docs/internals/design/feed.md).

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::id::{BucketId, ObjectKey};
use crate::manifest::{DecodeError, KeyState, ObjectHead};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::class::ClassName;
use ringfort_ring::id::Generation;
use serde::{Deserialize, Serialize};

const OUTBOX: Extension<Vec<Event>> = Extension::new(ExtensionTag::OUTBOX);

#[cfg(test)]
ringfort_pins::pin!("register-outbox", extensions: [OUTBOX]);

/// The end of the id under which a feed's log is stored.
const LOG_SUFFIX: [u8; 6] = *b"\xfffeeds";

/// Identifies an event, and orders it among those of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EventId {
    /// The ballot at which the change was first proposed.
    pub ballot: Ballot,
    /// Its place among the changes of that proposal.
    pub index: u8,
}

impl EventId {
    /// S3's `sequencer`: hexadecimal digits of a fixed length that sort as the id does.
    pub fn sequencer(self) -> String {
        let ballot = hex::encode_upper(self.ballot.to_bytes());
        format!("{ballot}{:02X}", self.index)
    }
}

/// What has happened to a version. The order of the variants is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// It was created by PutObject.
    Put,
    /// It was created by a form.
    Post,
    /// It was created as a copy.
    Copy,
    /// It was created from the parts of an upload.
    CompleteMultipartUpload,
    /// It was removed for good. It may have been a delete marker.
    Delete,
    /// It was created as a delete marker.
    DeleteMarkerCreated,
    /// Its tags were replaced.
    TaggingPut,
    /// Its tags were removed.
    TaggingDelete,
    /// Its retention has changed.
    RetentionPut,
    /// Its legal hold has changed.
    LegalHoldPut,
    /// Its ACL has changed.
    AclPut,
    /// A lifecycle rule has moved it to another storage class.
    Transition,
    /// A client has asked to restore it from its tier.
    RestorePost,
    /// It was restored.
    RestoreCompleted {
        /// When the copy expires, in milliseconds since 1970. `None`: the body has left its tier.
        expires_ms: Option<u64>,
        /// Its storage class.
        class: Option<ClassName>,
    },
    /// Its restored copy has expired.
    RestoreDelete,
}

/// What has caused a change. The order of the variants is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// A client's request.
    Client,
    /// A lifecycle rule.
    Lifecycle,
    /// Replication from another store.
    Replication,
    /// An operator's command, such as a rewind of a bucket.
    #[default]
    Operator,
}

/// Who has made a change. The texts are empty unless a request made it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventSource {
    /// The kind of actor.
    pub cause: Cause,
    /// The id of the request's access key; empty if it was anonymous.
    pub principal: String,
    /// The client's IP address.
    pub address: String,
    /// The `x-amz-request-id` of the response.
    pub request_id: String,
}

impl From<Cause> for EventSource {
    fn from(cause: Cause) -> Self {
        Self {
            cause,
            ..Self::default()
        }
    }
}

/// One change to one version of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Its id.
    pub id: EventId,
    /// What has happened.
    pub kind: EventKind,
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// The generation of the bucket's settings that the change was checked against.
    pub generation: Generation,
    /// The version's stored id.
    pub version: Ballot,
    /// The id by which clients name the version; `None` in an unversioned bucket.
    pub version_id: Option<String>,
    /// The version's object; `None` for a delete marker.
    pub object: Option<EventObject>,
    /// Who has made the change.
    pub source: EventSource,
}

/// What an event says about an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventObject {
    /// Bytes of the body.
    pub size: u64,
    /// The ETag without quotes.
    pub etag: String,
}

impl From<&ObjectHead> for EventObject {
    fn from(head: &ObjectHead) -> Self {
        Self {
            size: head.size,
            etag: head.etag.clone(),
        }
    }
}

/// An event with its key, as a feed's log holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyEvent {
    /// The key.
    pub key: ObjectKey,
    /// The event.
    pub event: Event,
}

impl KeyState {
    /// The key's events that may not be published yet, oldest first.
    pub fn outbox(&self) -> Vec<Event> {
        // An outbox that cannot be decoded was already rejected with the whole state.
        self.read_outbox().unwrap_or_default()
    }

    /// Replaces them. An empty outbox takes no space, and lets a tombstone be dropped.
    pub fn set_outbox(&mut self, events: &Vec<Event>) {
        self.extensions
            .set(OUTBOX, Some(events).filter(|events| !events.is_empty()));
    }

    pub(crate) fn read_outbox(&self) -> Result<Vec<Event>, DecodeError> {
        self.extensions.get(OUTBOX).map(Option::unwrap_or_default)
    }
}

impl BucketId {
    /// The id of the hidden bucket that holds the log of this bucket's feed.
    #[must_use]
    pub fn feed_log(self) -> Self {
        let mut id = self.0;
        id[size_of::<Self>() - LOG_SUFFIX.len()..].copy_from_slice(&LOG_SUFFIX);
        Self(id)
    }

    /// Whether it is the id of a feed's log.
    pub fn is_feed_log(self) -> bool {
        self.0.ends_with(&LOG_SUFFIX)
    }
}
