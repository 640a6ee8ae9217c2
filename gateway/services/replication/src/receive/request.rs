//! Reads the message at the start of a request's body.

use bytes::{Bytes, BytesMut};
use ringfort_catalog::failure::OperationError;
use ringfort_objects::BodySource;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::query::Query;
use serde::de::DeserializeOwned;

/// Senders recognise the text, so it never changes.
pub(crate) const MALFORMED: &str = "The message is malformed.";

/// Enough for 10,000 parts with sealed checksums.
const MESSAGE_BYTES_MAX: usize = 2 << 20;

/// Also returns what has been read beyond it.
pub(crate) async fn read_message<M: DeserializeOwned>(
    query: &Query,
    body: &mut impl BodySource,
) -> Result<(M, Bytes), OperationError> {
    let (encoded, rest) = read_encoded(query, body).await?;
    let message = postcard::from_bytes(&encoded).map_err(|_| refuse(MALFORMED))?;
    Ok((message, rest))
}

pub(super) async fn read_encoded(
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
