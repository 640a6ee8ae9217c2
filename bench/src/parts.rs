//! One multipart upload, whose parts share a few connections.

use bytes::Bytes;
use futures_util::future::join_all;
use http::header::ETAG;
use http::{Method, StatusCode};
use ringfort_bench::encode;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::body::cut;
use crate::client::{Call, Connection};
use crate::scenario::PART_BYTES;
use crate::worker::{element, refusal, succeed};

/// Uploads the pieces to `path`. Each connection takes the next part when it is free.
pub(crate) async fn upload(
    first: &mut Connection,
    others: &mut [Connection],
    path: &str,
    pieces: &[Bytes],
) -> Result<(), String> {
    let create = Call {
        query: "uploads=",
        ..Call::new(Method::POST, path)
    };
    let id = post(first, create, "<UploadId>").await?;
    let next = AtomicUsize::new(0);
    let connections = std::iter::once(&mut *first).chain(others);
    let senders = Vec::from_iter(connections.map(|it| send_parts(it, (path, &id), pieces, &next)));
    let sent: Result<Vec<_>, _> = join_all(senders).await.into_iter().collect();
    let mut parts = sent?.concat();
    parts.sort();
    let mut document = "<CompleteMultipartUpload>".to_owned();
    for (number, etag) in parts {
        document += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    document += "</CompleteMultipartUpload>";
    let complete = Call {
        query: &encode::query(&[("uploadId", &id)]),
        pieces: vec![document.into()],
        ..Call::new(Method::POST, path)
    };
    post(first, complete, "<ETag>").await.map(drop)
}

/// Sends parts until none is left. Returns their numbers and ETags.
async fn send_parts(
    connection: &mut Connection,
    (path, id): (&str, &str),
    pieces: &[Bytes],
    next: &AtomicUsize,
) -> Result<Vec<(usize, String)>, String> {
    let mut sent = Vec::new();
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed) + 1;
        let part = cut(pieces, (number - 1) * PART_BYTES..number * PART_BYTES);
        if part.is_empty() {
            return Ok(sent);
        }
        let query = encode::query(&[("partNumber", &number.to_string()), ("uploadId", id)]);
        let call = Call {
            query: &query,
            pieces: part,
            ..Call::new(Method::PUT, path)
        };
        let (head, _) = succeed(connection, call, None).await?;
        let etag = head.headers.get(ETAG).and_then(|it| it.to_str().ok());
        sent.push((number, etag.ok_or("UploadPart: no ETag")?.to_owned()));
    }
}

/// One element of the answer. An error may come with the status 200, and then lacks it.
async fn post(connection: &mut Connection, call: Call<'_>, tag: &str) -> Result<String, String> {
    let (_, body) = succeed(connection, call, None).await?;
    let text = String::from_utf8_lossy(&body);
    let found = element(&text, tag).map(str::to_owned);
    found.ok_or_else(|| refusal("POST", StatusCode::OK, &body))
}
