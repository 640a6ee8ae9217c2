//! Copies one object from a volume. A thread reads and verifies the next piece while the last one is stored.

use super::VolumeSource;
use crate::attributes;
use crate::error::WorkError;
use crate::key::KeyTask;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use http::HeaderValue;
use ringfort_objects::history::{AppendError, ForeignVersion, HistoryHandle};
use ringfort_remote::{ListedVersion, ObjectHead};
use ringfort_ring::ballot::Ballot;
use ringfort_wire::blocking::spawn_blocking;
use std::io::{self, Read};
use std::sync::Arc;

const PIECE_BYTES: usize = 1 << 20;

type Reader = Box<dyn Read + Send>;

impl KeyTask {
    /// Returns the new version's position.
    pub(crate) async fn copy_stored(
        &self,
        source: &VolumeSource,
        history: HistoryHandle<'_>,
        listed: &ListedVersion,
        version: &ForeignVersion,
    ) -> Result<Ballot, WorkError> {
        let stored = Arc::new(self.stored.versions[attributes::version_id(listed)].clone());
        // An ETag can speak of parts that this MinIO never had, for example that of a replica.
        let count = Some(attributes::part_count(&listed.etag))
            .filter(|count| usize::from(*count) == stored.parts.len())
            .filter(|count| *count > 1 || stored.internal.contains_key("actual-size"))
            .unwrap_or(0);
        // A listing holds text, but a header may have bytes that are not UTF-8.
        let mut headers = self.headers(listed).await?;
        for (name, value) in &mut headers {
            let raw = stored.raw_metadata.get(name.as_str());
            if let Some(Ok(raw)) = raw
                .filter(|it| !it.is_ascii())
                .map(|it| HeaderValue::from_bytes(it))
            {
                *value = raw;
            }
        }
        let head = ObjectHead {
            headers,
            etag: listed.etag.clone(),
            length: listed.size,
            parts_count: None,
        };
        let mut object = self.describe(listed, &head, count).await?;
        // The cipher authenticates such a body, and its ETag need not be a digest.
        object.is_etag_opaque |= stored.encryption().is_some();
        // With `--no-compat`, every plain upload has a random ETag of this form. Checking it would copy each of them twice.
        object.is_etag_opaque |= attributes::part_count(&listed.etag) == 1;

        let read_part = |index: usize| {
            let (range, size) = match count {
                0 => (0..stored.parts.len(), stored.size),
                _ => (index..index + 1, stored.parts[index].size),
            };
            let (volume, stored) = (source.volume.clone(), Arc::clone(&stored));
            Ok(self.meter(size, pieces(size, move || volume.read(&stored, range))))
        };
        self.note_lost_parts(listed, count);
        loop {
            let parts = stream::iter(0..usize::from(count.max(1))).map(&read_part);
            match history
                .append_object(version, object.clone(), parts.boxed())
                .await
            {
                Err(error) if self.drop_false_claim(listed, &mut object, &error) => {}
                // Files do not change by being read again.
                Err(AppendError::Mismatch(why)) => {
                    return Err(WorkError::Rejected(why.to_string()));
                }
                appended => return Ok(appended?),
            }
        }
    }
}

/// Reads to the very end, because the reader makes its last checks there.
fn pieces(
    size: u64,
    open: impl FnOnce() -> io::Result<Reader> + Send + 'static,
) -> BoxStream<'static, Result<Bytes, WorkError>> {
    let capacity = usize::try_from(size).map_or(PIECE_BYTES, |size| size.min(PIECE_BYTES));
    let read = move |reader: Reader| -> io::Result<(Vec<u8>, Reader)> {
        let mut piece = Vec::with_capacity(capacity);
        let mut limited = reader.take(PIECE_BYTES as u64);
        limited.read_to_end(&mut piece)?;
        Ok((piece, limited.into_inner()))
    };
    let first = spawn_blocking(move || read(open()?));
    let pieces = stream::try_unfold(Some(first), move |reading| async move {
        let Some(reading) = reading else {
            return Ok(None);
        };
        let unreadable = |error: io::Error| WorkError::Rejected(error.to_string());
        let (piece, reader) = reading.await?.map_err(unreadable)?;
        let next = (piece.len() == PIECE_BYTES).then(|| spawn_blocking(move || read(reader)));
        Ok::<_, WorkError>((!piece.is_empty()).then(|| (Bytes::from(piece), next)))
    });
    pieces.boxed()
}
