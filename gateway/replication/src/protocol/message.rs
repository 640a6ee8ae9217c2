//! What one Ringfort says to another, and how the other answers.
//!
//! ```text
//! POST /BUCKET/KEY?ringfort-replica=OPERATION&length=N&digest=HEX
//!
//! | message, N bytes of postcard | the bytes of an object, if any |
//! ```
//!
//! The signature covers the message through its BLAKE3 digest, and the message covers the bytes through their checksums. The
//! response is postcard too. These layouts never change: a new message needs a [`Capability`].
//! With `Merge`, the message of an object or a marker is followed by a [`Merge`], which its length and digest include.

use crate::ReplicationError;
use crate::link::Link;
use crate::protocol::capability::Capability;
use crate::ringfort::survey::{read_origins, survey_key};
use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, StreamExt as _};
use ringfort_catalog::Catalog;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::{
    ForeignVersion, HistoryEntry, LabelMerge, Merge, ReplicaLabels, ReplicaObject, SITES_MAX,
};
use ringfort_objects::{BodySource, ObjectHandle, Objects};
use ringfort_remote::{Payload, RemoteError};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_s3::query::Query;
use ringfort_s3::replication::{REPLICA_PARAMETER, ReplicaOperation};
use ringfort_s3::versioning::Versioning;
use ringfort_types::extensions::encode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const MALFORMED: &str = "The message is malformed.";
/// Enough for 10,000 parts with sealed checksums.
const MESSAGE_BYTES_MAX: usize = 2 << 20;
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
    /// Answered with the revision that the version's labels had, if it exists. They change only if that is `revision`.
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
}

/// Where a version goes.
#[derive(Serialize, Deserialize)]
pub(crate) struct VersionPosition {
    pub(crate) id: String,
    pub(crate) modified_ms: u64,
    /// The position of the receiver's newest version.
    pub(crate) after: Option<Ballot>,
    /// Sent after the message.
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
    const fn operation(&self) -> ReplicaOperation {
        match self {
            Self::List(_) | Self::Survey(_) | Self::Origins(_) => ReplicaOperation::List,
            Self::Object(..) => ReplicaOperation::Object,
            Self::Marker(_) => ReplicaOperation::Marker,
            Self::Labels { .. } | Self::MergeLabels(..) => ReplicaOperation::Labels,
            Self::Remove(..) => ReplicaOperation::Remove,
            Self::Reinstate { .. } => ReplicaOperation::Reinstate,
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = encode(self);
        if let Self::Object(place, _) | Self::Marker(place) = self {
            bytes.extend(place.merge.iter().flat_map(encode));
        }
        bytes
    }

    /// Also returns whether it needs [`Capability::Merge`].
    fn from_bytes(bytes: &[u8]) -> Option<(Self, bool)> {
        let (mut message, rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        let merges = match &mut message {
            Self::Object(place, _) | Self::Marker(place) if !rest.is_empty() => {
                let merge = postcard::from_bytes::<Merge>(rest).ok();
                place.merge = Some(Box::new(
                    merge.filter(|it| it.origin.sites.len() <= SITES_MAX)?,
                ));
                true
            }
            other => matches!(
                other,
                Self::Survey(_) | Self::Origins(_) | Self::MergeLabels(..)
            ),
        };
        Some((message, merges))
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

impl Link {
    /// Sends a message about a key, followed by `body`.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        key: &str,
        message: Message,
        body: Option<Payload>,
    ) -> Result<T, ReplicationError> {
        self.send(key, message.operation(), message.to_bytes(), body)
            .await
    }

    /// The same for the encoded message of any operation.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        key: &str,
        operation: ReplicaOperation,
        message: Vec<u8>,
        body: Option<Payload>,
    ) -> Result<T, ReplicationError> {
        if matches!(
            operation,
            ReplicaOperation::Object | ReplicaOperation::Marker
        ) {
            self.pass_gate().await?;
        }
        let (encoded, body) = (
            Bytes::from(message),
            body.unwrap_or_else(|| Payload::of("")),
        );
        let (length, digest) = (encoded.len().to_string(), blake3::hash(&encoded).to_hex());
        let query = [
            (REPLICA_PARAMETER, operation.name()),
            ("length", length.as_str()),
            ("digest", digest.as_str()),
        ];
        let payload = Payload {
            length: encoded.len() as u64 + body.length,
            md5: None,
            open: Arc::new(move || {
                let first = stream::iter([Ok(encoded.clone())]);
                first.chain((body.open)()).boxed()
            }),
        };
        let answer = self
            .store()
            .post_object(self.at(key, None), &query, payload);
        let answer = answer.await?;
        match postcard::take_from_bytes(&answer) {
            Ok((answer, [])) => Ok(answer),
            _ => Err(RemoteError::Protocol("it is not a Ringfort's answer".to_owned()).into()),
        }
    }
}

/// Carries out another Ringfort's request, which the caller has authorized as `operation`, and returns the answer.
///
/// # Errors
/// `BucketChanged` before any of the body is read, if the bucket has to be looked up again.
pub async fn receive(
    (catalog, objects): (&Catalog, &Objects),
    object: ObjectHandle<'_>,
    (operation, query): (ReplicaOperation, &Query),
    body: &mut impl BodySource,
) -> Result<Vec<u8>, OperationError> {
    if object.bucket.versioning != Versioning::Enabled {
        return Err(refuse("Destination bucket must have versioning enabled."));
    }
    if !object.bucket.has_replicas {
        catalog.admit_replicas(object.bucket).await?;
        return Err(OperationError::BucketChanged);
    }
    if operation == ReplicaOperation::Piece {
        return crate::ringfort::pieces::receive_piece(catalog, object, query, body).await;
    }
    let (encoded, rest) = read_encoded(query, body).await?;
    let (message, merges) = Message::from_bytes(&encoded).ok_or_else(|| refuse(MALFORMED))?;
    if merges {
        Capability::Merge.require(catalog)?;
    }
    if message.operation() != operation {
        return Err(refuse("The message is not that of the operation."));
    }
    Ok(match message {
        Message::List(limit) => {
            let history = objects.history(object.bucket, object.key);
            let versions = history.newest_versions(limit.min(VERSIONS_MAX));
            let versions = versions.await?;
            encode(&versions.iter().map(VersionEntry::from).collect::<Vec<_>>())
        }
        Message::Object(place, replica) => {
            let (version, mut body) = (place.parse()?, PartlyReadBody(Some(rest), body));
            let received = object.receive_object(&version, &replica, &mut body);
            encode(&received.await?)
        }
        Message::Marker(place) => encode(&object.receive_marker(&place.parse()?).await?),
        Message::Labels {
            id,
            revision,
            labels,
            may_release,
        } => {
            let id = VersionId::parse(&id)?;
            let received = object.receive_labels((&id, revision), &labels, may_release);
            encode(&received.await?)
        }
        Message::Remove(id, etag) => {
            let id = VersionId::parse(&id)?;
            let condition = etag.map_or(WriteCondition::None, |it| WriteCondition::if_match(&it));
            match object.delete(Some(&id), &condition, false).await {
                Err(OperationError::Refused(error)) if matches!(error.status(), 404 | 412) => {}
                outcome => drop(outcome?),
            }
            encode(&true)
        }
        Message::Reinstate { hidden, after } => encode(&object.reinstate(hidden, after).await?),
        Message::Survey(limit) => encode(&survey_key((catalog, objects), &object, limit).await?),
        Message::Origins(positions) => encode(&read_origins(&object, positions).await?),
        Message::MergeLabels(id, merge) => {
            encode(&object.merge_labels(&VersionId::parse(&id)?, &merge).await?)
        }
    })
}

/// Also returns what has been read beyond it.
pub(crate) async fn read_message<M: DeserializeOwned>(
    query: &Query,
    body: &mut impl BodySource,
) -> Result<(M, Bytes), OperationError> {
    let (encoded, rest) = read_encoded(query, body).await?;
    let message = postcard::from_bytes(&encoded).map_err(|_| refuse(MALFORMED))?;
    Ok((message, rest))
}

async fn read_encoded(
    query: &Query,
    body: &mut impl BodySource,
) -> Result<(Bytes, Bytes), OperationError> {
    let length = query.get("length").and_then(|it| it.parse().ok());
    let length = length.filter(|it| (1..=MESSAGE_BYTES_MAX).contains(it));
    let length = length.ok_or_else(|| refuse("The message has no valid length."))?;
    let mut received = BytesMut::new();
    while received.len() < length {
        let bytes = body.next_bytes().await?;
        received.extend_from_slice(&bytes.ok_or(ErrorCode::IncompleteBody)?);
    }
    let encoded = received.split_to(length);
    if query.get("digest") != Some(blake3::hash(&encoded).to_hex().as_str()) {
        return Err(ErrorCode::BadDigest.into());
    }
    Ok((encoded.freeze(), received.freeze()))
}

/// A body of which some has been read already.
pub(crate) struct PartlyReadBody<'a, S>(pub(crate) Option<Bytes>, pub(crate) &'a mut S);

impl<S: BodySource> BodySource for PartlyReadBody<'_, S> {
    async fn next_bytes(&mut self) -> Result<Option<Bytes>, OperationError> {
        match self.0.take().filter(|it| !it.is_empty()) {
            Some(bytes) => Ok(Some(bytes)),
            None => self.1.next_bytes().await,
        }
    }
}

pub(crate) fn refuse(message: &'static str) -> OperationError {
    S3Error::with_message(ErrorCode::InvalidRequest, message).into()
}
