//! Sends the body of a version to a store that is no Ringfort: in one request, or as a multipart upload that survives a break.
//!
//! With its own parts, the copy gets the object's ETag. So the body is *cut* into small parts only if the store refuses its own, if it
//! is one long piece, or if the line breaks too often for them.

use crate::ReplicationError;
use crate::link::body::{BodyRange, IDLE_ROUNDS_MAX, PIECES_AT_ONCE};
use crate::link::key::KeyTask;
use crate::plain::upload_record::OpenUpload;
use crate::state::line::{Cargo, Room};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use http::HeaderMap;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::ObjectVersion;
use ringfort_objects::history::{HistoryEntry, ReplicaObject, WHOLE_BYTES};
use ringfort_remote::{Feature, ObjectHead as RemoteHead, Payload, RemoteError, StoredObject};
use ringfort_s3::etag::ETag;
use ringfort_wire::task::boxed;
use std::ops::Range;
use std::sync::Arc;

const PART_BYTES_MIN: u64 = 5 << 20;
const PART_BYTES_MAX: u64 = 5 << 30;
const PARTS_MAX: u64 = 10_000;
/// A longer object without parts is cut, even on a good line.
const SINGLE_BYTES_MAX: u64 = 128 << 20;

/// What an attempt with an object's own parts has cost so far.
#[derive(Default)]
struct Tally {
    breaks: u64,
    arrived_bytes: u64,
    lost_bytes: u64,
}

impl Tally {
    /// Whether starting over with small parts, of which breaks lose about a fifth, sends less than going on.
    fn favours_cut(&self, size: u64, left_bytes: u64) -> bool {
        let going_on = u128::from(left_bytes) * u128::from(self.arrived_bytes + self.lost_bytes);
        self.breaks >= 2 && going_on > u128::from(size + size / 5) * u128::from(self.arrived_bytes)
    }
}

impl KeyTask<'_> {
    /// Stores a version at the destination. After `Unavailable`, it may be there.
    #[boxed]
    pub(crate) async fn send_plain(
        &self,
        version: &Arc<ObjectVersion>,
        replica: &ReplicaObject,
        (headers, condition): (&HeaderMap, &HeaderMap),
    ) -> Result<StoredObject, ReplicationError> {
        let (store, there, size) = (
            self.link.store(),
            self.link.at(self.key(), None),
            replica.size,
        );
        let own = own_parts(replica);
        // A run that cancels an upload would leave it behind.
        self.mode.admit(size > WHOLE_BYTES || own.is_some())?;
        let suits_line = size <= PART_BYTES_MIN || self.link.remote.line.window().tolerates(size);
        let mut upload = self.find_upload(version, headers).await?;
        if upload.is_none() && own.is_none() && size <= SINGLE_BYTES_MAX && suits_line {
            let payload = self.verified(version, 0..size).await?;
            self.announce_reshaped(replica, payload.md5.map(ETag::from_md5))
                .await?;
            let body = (Cargo::Part, payload);
            let mut headers = headers.clone();
            headers.extend(condition.clone());
            let headers = &headers;
            let put = |body| async move { Ok(store.put_object(there, headers, body).await?) };
            return self.send_whole(body, put).await;
        }
        let is_uneven = own.as_deref().is_some_and(are_uneven);
        let mut is_cut =
            own.is_none() || (is_uneven && store.lacks(there.bucket, Feature::UnevenParts));
        loop {
            let mut open = match upload.take() {
                Some(found) => found,
                None => self.begin_upload(version, headers, is_cut).await?,
            };
            let parts = own.clone().filter(|_| !open.record.is_cut);
            let parts = parts.unwrap_or_else(|| cut_parts(size));
            let outcome = match self.send_parts(version, &mut open, &parts).await {
                Ok(Some(etags)) => {
                    let completed = async {
                        self.announce_reshaped(replica, multipart_etag(&etags))
                            .await?;
                        let id = &open.record.id;
                        Ok(store.complete_upload(there, id, &etags, condition).await?)
                    };
                    match completed.await {
                        Err(ReplicationError::Remote(RemoteError::Refused { code, .. }))
                            if code == "InvalidPart" && is_uneven && !open.record.is_cut =>
                        {
                            store.note_lack(there.bucket, Feature::UnevenParts);
                            Ok(None)
                        }
                        completed => completed.map(Some),
                    }
                }
                other => other.map(|_| None),
            };
            match outcome {
                Ok(Some(stored)) => {
                    self.mode.note_finished();
                    self.forget_upload().await;
                    return Ok(stored);
                }
                Ok(None) => {
                    self.end_upload(&open.record).await?;
                    is_cut = true;
                }
                Err(error) => {
                    self.leave_upload(&open.record, &error).await;
                    return Err(error);
                }
            }
        }
    }

    /// Whether the destination's object is a version of ours with another ETag: it was cut, or its parts went in one request.
    #[boxed]
    pub(crate) async fn is_reshaped_copy(
        &self,
        entry: &HistoryEntry,
        there: &RemoteHead,
    ) -> Result<bool, ReplicationError> {
        let Some(object) = entry.object.as_ref().filter(|it| it.size == there.length) else {
            return Ok(false);
        };
        let parts = cut_parts(object.size);
        let is_joined = object.etag.contains('-') && !there.etag.contains('-');
        if !is_joined && !there.etag.ends_with(&format!("-{}", parts.len())) {
            return Ok(false);
        }
        self.mode.admit(there.length > WHOLE_BYTES)?;
        let Some(version) = self.find(entry).await? else {
            return Ok(false);
        };
        if is_joined {
            let md5 = self.md5_of(&version, 0..object.size).await?;
            return Ok(ETag::from_md5(md5).as_str() == there.etag);
        }
        let mut md5s = Vec::new();
        for range in parts {
            md5s.push(self.md5_of(&version, range).await?);
        }
        Ok(ETag::multipart(&md5s).as_str() == there.etag)
    }

    /// Sends the parts that the upload lacks, and returns the ETags of all. `None`: the body had better be cut.
    #[boxed]
    async fn send_parts(
        &self,
        version: &Arc<ObjectVersion>,
        upload: &mut OpenUpload,
        parts: &[Range<u64>],
    ) -> Result<Option<Vec<String>>, ReplicationError> {
        let OpenUpload { record, stored } = upload;
        let (line, size, id) = (
            &self.link.remote.line,
            version.head.size,
            record.id.as_str(),
        );
        let bytes_of = |number: usize| {
            parts
                .get(number.wrapping_sub(1))
                .map_or(0, |it| it.end - it.start)
        };
        stored.retain(|number, it| (1..=parts.len()).contains(number) && it.0 == bytes_of(*number));
        let mut present: u64 = stored.values().map(|it| it.0).sum();
        self.mode.note_present(present);
        let can_be_cut = !record.is_cut && bytes_of(1) > cut_bytes(size);
        let (mut tally, mut idle_rounds) = (Tally::default(), 0);
        let breaks_before = line.window().breaks();
        while stored.len() < parts.len() {
            let missing = (1..=parts.len()).filter(|it| !stored.contains_key(it));
            let missing: Vec<usize> = missing.collect();
            let sends = stream::unfold(missing.into_iter(), move |mut missing| async move {
                let number = missing.next()?;
                let room = line.room(Cargo::Part, bytes_of(number)).await;
                let part = (number, parts[number - 1].clone());
                Some((self.send_part(version, id, part, room), missing))
            });
            let mut outcomes = sends.boxed().buffer_unordered(PIECES_AT_ONCE);
            idle_rounds += 1;
            while let Some((number, outcome)) = outcomes.try_next().await? {
                let bytes = bytes_of(number);
                match outcome {
                    Ok(etag) => {
                        stored.insert(number, (bytes, etag));
                        self.mode.note_sent(bytes);
                        (present, idle_rounds) = (present + bytes, 0);
                        tally.arrived_bytes += bytes;
                    }
                    Err(error) => {
                        tally.breaks = line.window().breaks() - breaks_before;
                        tally.lost_bytes += bytes;
                        if can_be_cut && tally.favours_cut(size, size - present) {
                            return Ok(None);
                        }
                        if idle_rounds == IDLE_ROUNDS_MAX {
                            return Err(error);
                        }
                    }
                }
            }
        }
        Ok(Some(stored.values().map(|it| it.1.clone()).collect()))
    }

    /// The inner error is a break, after which the store has answered again.
    #[boxed]
    async fn send_part<'a>(
        &'a self,
        version: &Arc<ObjectVersion>,
        upload: &str,
        (number, range): (usize, Range<u64>),
        room: Room<'a>,
    ) -> Result<(usize, Result<String, ReplicationError>), ReplicationError> {
        let (store, there) = (self.link.store(), self.link.at(self.key(), None));
        let body = self.verified(version, range).await?;
        let send = |body| async move { Ok(store.upload_part(there, upload, number, body).await?) };
        match room.carry(body, send).await {
            Err(error) if error.is_unavailable() => {
                // The room stays taken meanwhile, so an outage counts as one break.
                store.bucket_versioning(there.bucket).await?;
                Ok((number, Err(error)))
            }
            outcome => Ok((number, Ok(outcome?))),
        }
    }

    /// Reads the range once beforehand: every store checks `Content-MD5`, and object lock demands it.
    async fn verified(
        &self,
        version: &Arc<ObjectVersion>,
        range: Range<u64>,
    ) -> Result<Payload, OperationError> {
        let (md5, length) = (
            self.md5_of(version, range.clone()).await?,
            range.end - range.start,
        );
        Ok(Payload {
            md5: Some(md5),
            ..self.payload(version, BodyRange::Plain(range), length)
        })
    }

    async fn md5_of(
        &self,
        version: &ObjectVersion,
        range: Range<u64>,
    ) -> Result<[u8; 16], OperationError> {
        let body = match range.is_empty() {
            true => stream::empty().boxed(),
            false => self.object().read(version, range).await?,
        };
        Ok(Payload::md5_of(body).await?)
    }
}

/// `None` if it has no parts, or S3 would refuse them.
fn own_parts(replica: &ReplicaObject) -> Option<Vec<Range<u64>>> {
    let (last, others) = replica.parts.split_last()?;
    let mut others = others.iter().map(|part| part.size);
    let are_allowed = others.all(|size| (PART_BYTES_MIN..=PART_BYTES_MAX).contains(&size));
    let ranges = replica.parts.iter().scan(0, |start, part| {
        let range = *start..*start + part.size;
        *start = range.end;
        Some(range)
    });
    (are_allowed && last.size <= PART_BYTES_MAX).then(|| ranges.collect())
}

/// `None` if the store's ETags are not MD5s.
fn multipart_etag(part_etags: &[String]) -> Option<ETag> {
    let md5s = part_etags.iter().map(|it| ETag::from_text(it).to_md5());
    Some(ETag::multipart(&md5s.collect::<Option<Vec<_>>>()?))
}

/// R2 wants parts of one size. Only the last may be shorter.
fn are_uneven(parts: &[Range<u64>]) -> bool {
    let mut sizes = parts.iter().map(|it| it.end - it.start);
    let (first, last) = (sizes.next(), sizes.next_back());
    last > first || sizes.any(|it| Some(it) != first)
}

fn cut_bytes(size: u64) -> u64 {
    size.div_ceil(PARTS_MAX).max(PART_BYTES_MIN)
}

fn cut_parts(size: u64) -> Vec<Range<u64>> {
    let bytes = cut_bytes(size);
    let starts = (0..size.div_ceil(bytes)).map(|index| index * bytes);
    starts.map(|start| start..size.min(start + bytes)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_cut_only_if_that_saves_bytes() {
        let favours_cut = |breaks, arrived_bytes, lost_bytes, size| {
            let tally = Tally {
                breaks,
                arrived_bytes,
                lost_bytes,
            };
            tally.favours_cut(size, size - arrived_bytes)
        };
        assert!(favours_cut(2, 0, 128, 128));
        assert!(favours_cut(2, 32, 16, 1024));
        assert!(!favours_cut(1, 0, 64, 1024));
        assert!(!favours_cut(2, 32, 16, 40));
        assert!(!favours_cut(2, 400, 16, 1024));
    }

    #[test]
    fn the_largest_object_is_cut_into_parts_that_s3_takes() {
        let parts = cut_parts(5 << 40);
        assert_eq!((parts.len(), parts[9_999].end), (10_000, 5 << 40));
    }
}
