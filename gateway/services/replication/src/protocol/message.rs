//! What one Ringfort says to another, and how the other answers.
//!
//! ```text
//! POST /BUCKET/KEY?ringfort-replica=OPERATION&length=N&digest=HEX
//!
//! | message, N bytes of postcard | the bytes of an object, if any |
//! ```
//!
//! The signature covers the message through its BLAKE3 digest, and the message covers the bytes through their checksums. The
//! response is postcard too. These layouts never change: a new message needs a new name in the header of capabilities.
//! The message of an object or a marker is followed by a [`Merge`], which its length and digest include. To the paired site, a
//! [`ReplicaAcl`] may follow that, and then the [`Stamp`] of the retention.

use ringfort_objects::history::{
    ForeignVersion, HistoryEntry, LabelMerge, LeaderLabels, Merge, ReplicaAcl, ReplicaLabels,
    ReplicaObject, SITES_MAX, Stamp,
};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_s3::replication::ReplicaOperation;
use ringfort_types::extensions::encode;
use ringfort_types::id::ObjectKey;
use serde::{Deserialize, Serialize};

/// The most versions of a key that are listed.
pub(crate) const VERSIONS_MAX: usize = 500_000;

/// A request.
#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    /// Answered with so many of the newest [`VersionEntry`]s, oldest first.
    List(usize),
    /// Answered with its position.
    Object(VersionPosition, Box<ReplicaObject>),
    /// Answered with its position.
    Marker(VersionPosition),
    /// Always refused. It keeps its place, because postcard numbers variants by position.
    Labels {
        id: String,
        revision: u64,
        labels: ReplicaLabels,
        may_release: bool,
    },
    /// Names a version, and perhaps the ETag that it must have.
    Remove(String, Option<String>),
    /// Answered with the position of the copy.
    Reinstate { hidden: Ballot, after: Ballot },
    /// Like `List`, but answered with a `KeySurvey`.
    Survey(usize),
    /// Answered with the origins of the versions at these positions.
    Origins(Vec<Ballot>),
    /// Names a version. Answered with whether it exists.
    MergeLabels(String, Box<LabelMerge>),
    /// Names a version. Answered with `true`.
    MergeAcl(String, Box<ReplicaAcl>),
    /// The sender's incarnation, and versions of any keys. Answered with the `CopyFacts` of each, if it is an object.
    Inspect(String, Vec<(ObjectKey, String)>),
    /// Like `MergeLabels`, but the retention may be weaker than the copy's.
    MirrorLabels(String, Box<LeaderLabels>),
    /// Like `Remove`, but may lift a lock. The flag says that the leader has released any legal hold.
    Erase(String, Option<String>, bool),
    /// Names versions of any keys. Answered with the [`LeaderLabels`] of each, if it is an object.
    ReadLabels(Vec<(ObjectKey, String)>),
    /// The sender's time, and versions of any keys. Answered with the `MirrorView` of each, if it is an object.
    Views(u64, Vec<(ObjectKey, String)>),
    /// Answered with whether the bucket's quotas admit another object, if its usage is known.
    HasRoom,
    /// Names versions of any keys. Answered with the [`ReplicaAcl`] of each, if it is an object.
    ReadAcls(Vec<(ObjectKey, String)>),
    /// Whether the sender's bucket lists milliseconds. Answered with the keys and ids of versions whose bodies the receiver has lost,
    /// and whether it has other damage. Only the paired site learns keys.
    Checkup(bool),
    /// Names such a version, and is followed by its body as `Object` is. The answer is empty.
    Mend(String, Box<ReplicaObject>),
}

/// Where a version goes.
#[derive(Serialize, Deserialize)]
pub(crate) struct VersionPosition {
    pub(crate) id: String,
    pub(crate) modified_ms: u64,
    /// The position of the receiver's newest version.
    pub(crate) after: Option<Ballot>,
    /// Sent after the message. An offer of pieces has none.
    #[serde(skip)]
    pub(crate) merge: Option<Box<Merge>>,
}

/// A version in either store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionEntry {
    pub(crate) id: String,
    pub(crate) position: Ballot,
    pub(crate) modified_ms: u64,
    /// Size and ETag; `None` for a delete marker.
    pub(crate) object: Option<(u64, String)>,
    /// Whether it was written in another store first.
    pub(crate) is_replica: bool,
}

#[cfg(test)]
ringfort_pins::pin!("replication-messages", types: [Message, VersionEntry]);

impl From<&HistoryEntry> for VersionEntry {
    fn from(entry: &HistoryEntry) -> Self {
        Self {
            id: entry.id.as_str().to_owned(),
            position: entry.position,
            modified_ms: entry.modified_ms,
            object: entry.object.as_ref().map(|it| (it.size, it.etag.clone())),
            is_replica: entry.has_original_id,
        }
    }
}

impl Message {
    pub(crate) const fn operation(&self) -> ReplicaOperation {
        match self {
            Self::List(_)
            | Self::Survey(_)
            | Self::Origins(_)
            | Self::Inspect(..)
            | Self::ReadLabels(_)
            | Self::Views(..)
            | Self::HasRoom
            | Self::ReadAcls(_)
            | Self::Checkup(_) => ReplicaOperation::List,
            Self::Object(..) | Self::Mend(..) => ReplicaOperation::Object,
            Self::Marker(_) => ReplicaOperation::Marker,
            Self::Labels { .. }
            | Self::MergeLabels(..)
            | Self::MergeAcl(..)
            | Self::MirrorLabels(..) => ReplicaOperation::Labels,
            Self::Remove(..) | Self::Erase(..) => ReplicaOperation::Remove,
            Self::Reinstate { .. } => ReplicaOperation::Reinstate,
        }
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = encode(self);
        if let Self::Object(place, _) | Self::Marker(place) = self
            && let Some(merge) = &place.merge
        {
            bytes.extend(encode(merge));
            if merge.stamps.retention == Stamp::default() {
                bytes.extend(merge.acl.iter().flat_map(encode));
            } else {
                let acl = merge.acl.clone().unwrap_or_default();
                bytes.extend(encode(&(acl, &merge.stamps.retention)));
            }
        }
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (mut message, rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        if let Self::Object(place, _) | Self::Marker(place) = &mut message
            && !rest.is_empty()
        {
            let merge = postcard::take_from_bytes::<Merge>(rest).ok();
            let (mut merge, rest) = merge.filter(|it| it.0.origin.sites.len() <= SITES_MAX)?;
            if let Ok((acl, stamp)) = postcard::from_bytes(rest) {
                (merge.acl, merge.stamps.retention) = (Some(acl), stamp);
            } else if !rest.is_empty() {
                merge.acl = Some(postcard::from_bytes(rest).ok()?);
            }
            place.merge = Some(Box::new(merge));
        }
        Some(message)
    }

    /// Whether only the paired site may send it.
    pub(crate) fn needs_pair(&self) -> bool {
        match self {
            // A retention's stamp never comes without an ACL.
            Self::Object(place, _) | Self::Marker(place) => {
                place.merge.as_ref().is_some_and(|it| it.acl.is_some())
            }
            Self::MergeAcl(..)
            | Self::Inspect(..)
            | Self::MirrorLabels(..)
            | Self::Erase(..)
            | Self::ReadLabels(_)
            | Self::Views(..)
            | Self::HasRoom
            | Self::ReadAcls(_)
            | Self::Mend(..) => true,
            Self::List(_)
            | Self::Checkup(_)
            | Self::Labels { .. }
            | Self::Remove(..)
            | Self::Reinstate { .. }
            | Self::Survey(_)
            | Self::Origins(_)
            | Self::MergeLabels(..) => false,
        }
    }
}

impl VersionPosition {
    pub(crate) fn parse(&self) -> Result<ForeignVersion, S3Error> {
        Ok(ForeignVersion {
            id: VersionId::parse(&self.id)?,
            modified_ms: self.modified_ms,
            after: self.after,
            merge: self.merge.clone(),
        })
    }
}
