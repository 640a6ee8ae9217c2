//! Carries out a message, and encodes the answer.

use crate::mirror::locks::read_labels;
use crate::protocol::compatibility::refuse_old_sender;
use crate::protocol::message::{Message, VERSIONS_MAX, VersionEntry};
use crate::protocol::piece::PieceMessage;
use crate::receive::request::{MALFORMED, PartlyReadBody, read_encoded, read_message, refuse};
use crate::receive::survey::{describe_heads, inspect, read_origins, survey_key};
use ringfort_catalog::Catalog;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::{MirrorView, ReplicaAcl};
use ringfort_objects::{BodySource, ObjectHandle, Objects};
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::names::VersionId;
use ringfort_s3::query::Query;
use ringfort_s3::replication::ReplicaOperation;
use ringfort_s3::versioning::Versioning;
use ringfort_types::extensions::encode;
use ringfort_types::manifest::ObjectHead;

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
        return receive_piece(object, query, body).await;
    }
    let (encoded, rest) = read_encoded(query, body).await?;
    let message = Message::from_bytes(&encoded).ok_or_else(|| refuse(MALFORMED))?;
    let is_paired = object.actor.is_peer_site();
    if message.needs_pair() && !is_paired {
        return Err(refuse("Only the paired site may send this message."));
    }
    if message.operation() != operation {
        return Err(refuse("The message is not that of the operation."));
    }
    Ok(match message {
        // Only a site that is too old sends these.
        Message::Labels { .. } => return Err(refuse_old_sender().into()),
        Message::Object(place, _) | Message::Marker(place) if place.merge.is_none() => {
            return Err(refuse_old_sender().into());
        }
        Message::Remove(..) | Message::MergeLabels(..) if is_paired => {
            return Err(refuse_old_sender().into());
        }

        Message::List(limit) => {
            let history = objects.history(object.bucket, object.key);
            let versions = history.newest_versions(limit.min(VERSIONS_MAX));
            let versions = versions.await?;
            encode(&versions.iter().map(VersionEntry::from).collect::<Vec<_>>())
        }
        Message::Object(mut place, replica) => {
            if let Some(merge) = &mut place.merge {
                merge.sent_ms = query.get("sent-ms").and_then(|it| it.parse().ok());
            }
            let (version, mut body) = (place.parse()?, PartlyReadBody(Some(rest), body));
            let received = object.receive_object(&version, &replica, &mut body);
            encode(&received.await?)
        }
        Message::Marker(place) => encode(&object.receive_marker(&place.parse()?).await?),
        Message::Remove(id, etag) => encode(&remove(&object, &id, etag, None).await?),
        Message::Erase(id, etag, is_released) => {
            encode(&remove(&object, &id, etag, Some(is_released)).await?)
        }
        Message::MirrorLabels(id, sent) => {
            encode(&object.mirror_labels(&VersionId::parse(&id)?, &sent).await?)
        }
        Message::ReadLabels(names) => encode(&read_labels(objects, object.bucket, &names).await?),
        Message::Reinstate { hidden, after } => encode(&object.reinstate(hidden, after).await?),
        Message::Survey(limit) => encode(&survey_key((catalog, objects), &object, limit).await?),
        Message::Origins(positions) => encode(&read_origins(&object, positions).await?),
        Message::Inspect(site, names) => {
            encode(&inspect(objects, object.bucket, &site, &names).await?)
        }
        Message::Views(now_ms, names) => {
            let view = |head: &ObjectHead| MirrorView::of(head, now_ms);
            encode(&describe_heads(objects, object.bucket, &names, view).await?)
        }
        Message::HasRoom => encode(&objects.has_room(object.bucket).await),
        Message::ReadAcls(names) => {
            let acl = |head: &ObjectHead| ReplicaAcl::of(&head.extensions).unwrap_or_default();
            encode(&describe_heads(objects, object.bucket, &names, acl).await?)
        }
        Message::Checkup(lists_ms) => {
            if is_paired {
                catalog.copy_precision(object.bucket, lists_ms).await?;
            }
            let name = object.bucket.name.as_str();
            encode(&objects.lost_bodies(name, is_paired).await?)
        }
        Message::Mend(id, replica) => {
            let (id, mut body) = (VersionId::parse(&id)?, PartlyReadBody(Some(rest), body));
            encode(&Box::pin(object.receive_lost_body(id, &replica, &mut body)).await?)
        }
        Message::MergeAcl(id, acl) => {
            object.merge_acl(&VersionId::parse(&id)?, &acl).await?;
            encode(&true)
        }
        Message::MergeLabels(id, merge) => {
            encode(&object.merge_labels(&VersionId::parse(&id)?, &merge).await?)
        }
    })
}

/// Erases a version, unless it is gone or has another ETag. Only an `Erase` gives `is_released`, and may lift a lock.
async fn remove(
    object: &ObjectHandle<'_>,
    id: &str,
    etag: Option<String>,
    is_released: Option<bool>,
) -> Result<bool, OperationError> {
    let id = VersionId::parse(id)?;
    let condition = etag.map_or(WriteCondition::None, |it| WriteCondition::if_match(&it));
    let outcome = match (object.erase(&id, &condition).await, is_released) {
        (Err(OperationError::Refused(error)), Some(is_released)) if error.status() == 403 => {
            object.erase_locked(&id, &condition, is_released).await
        }
        (outcome, _) => outcome.map(drop),
    };
    match outcome {
        Err(OperationError::Refused(error)) if matches!(error.status(), 404 | 412) => Ok(true),
        outcome => outcome.map(|()| true),
    }
}

/// Answers a request with the operation `Piece`.
async fn receive_piece(
    object: ObjectHandle<'_>,
    query: &Query,
    body: &mut impl BodySource,
) -> Result<Vec<u8>, OperationError> {
    let (message, rest) = read_message::<PieceMessage>(query, body).await?;
    match message {
        PieceMessage::Offer(place, replica, units) => {
            let status = object
                .offer_pieces(&place.parse()?, &replica, units)
                .await?;
            Ok(encode(&status))
        }
        PieceMessage::Piece(upload, units, size) => {
            let mut body = PartlyReadBody(Some(rest), body);
            object.receive_piece(upload, units, size, &mut body).await?;
            Ok(encode(&true))
        }
    }
}
