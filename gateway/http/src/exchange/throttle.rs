//! Slows a response's body down to the rate limits of its request.

use super::{Response, ResponseBody};
use crate::rate_limits::Throttle;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream;
use ringfort_coordinator::BodyStream;

/// The most bytes that are sent at once. Small pieces ensure that a throttled response never pauses for long.
const PIECE_BYTES: usize = 64 * 1024;

/// Applies the request's rate limits to the body of its response.
pub(crate) async fn throttle(mut response: Response, pace: Throttle) -> Response {
    if pace.is_unlimited() {
        return response;
    }
    match response.body_mut() {
        ResponseBody::Empty | ResponseBody::Lasting(_) | ResponseBody::Endless(_) => {}
        ResponseBody::Full(bytes) => pace.take(bytes.len()).await,
        ResponseBody::Stream { stream, .. } => {
            let whole = std::mem::replace(stream, Box::pin(stream::empty()));
            *stream = throttled(whole, pace);
        }
    }
    response
}

fn throttled(whole: BodyStream, pace: Throttle) -> BodyStream {
    let pieces = whole.flat_map(|piece| {
        let pieces: Vec<_> = match piece {
            Ok(bytes) => split(bytes).map(Ok).collect(),
            Err(error) => vec![Err(error)],
        };
        stream::iter(pieces)
    });
    Box::pin(pieces.then(move |piece| {
        let pace = pace.clone();
        let bytes = piece.as_ref().map_or(0, Bytes::len);
        async move {
            pace.take(bytes).await;
            piece
        }
    }))
}

fn split(mut bytes: Bytes) -> impl Iterator<Item = Bytes> {
    std::iter::from_fn(move || {
        let piece = bytes.split_to(bytes.len().min(PIECE_BYTES));
        (!piece.is_empty()).then_some(piece)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::exchange::empty;
    use crate::rate_limits::RateLimits;
    use http::StatusCode;
    use ringfort_catalog::Role;
    use ringfort_catalog::testing::{bucket, key};
    use ringfort_s3::operation::Operation;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn an_answer_is_sent_at_the_pace_of_its_bucket_and_its_key() {
        let limits = RateLimits::new(1024);
        let mut pace = Throttle::default();
        let mut faster = key("a", Role::Admin, None);
        faster.rate_limit.bytes = Some(1_000_000);
        let entered = limits.enter_key(&mut pace, &faster, Operation::GetObject);
        entered.unwrap();
        let mut slower = bucket("slower", "a");
        slower.rate_limit.bytes = Some(100_000);
        let entered = limits.enter_bucket(&mut pace, &slower, Operation::GetObject);
        entered.unwrap();

        let mut response = empty(StatusCode::OK);
        let whole = Bytes::from(vec![7; 1_100_000]);
        *response.body_mut() = ResponseBody::Stream {
            stream: Box::pin(stream::iter([Ok(whole.clone())])),
            left: whole.len() as u64,
        };

        let began = Instant::now();
        let mut response = throttle(response, pace).await;
        let ResponseBody::Stream { stream, .. } = response.body_mut() else {
            panic!("its form has changed");
        };
        let mut sent = Vec::new();
        while let Some(piece) = stream.next().await {
            let piece = piece.unwrap();
            assert!(piece.len() <= PIECE_BYTES);
            sent.extend_from_slice(&piece);
        }
        assert_eq!(sent, whole);
        assert!((10_000..10_100).contains(&began.elapsed().as_millis()));
    }
}
