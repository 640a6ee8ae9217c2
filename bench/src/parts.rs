//! One multipart upload, or one download in ranges, whose parts share a few connections.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use futures_util::future::join_all;
use http::header::ETAG;
use http::{Method, StatusCode};
use ringfort_bench::encode;
use ringfort_bench::payload::cut;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::client::{Call, Connection};
use crate::scenario::{Client, PART_BYTES};
use crate::worker::{element, get_range, refusal, succeed};

/// Uploads the pieces to `path`. Each connection takes the next part when it is free.
pub(crate) async fn upload(
    first: &mut Connection,
    others: &mut [Connection],
    path: &str,
    pieces: &[Bytes],
    client: Client,
) -> Result<(), String> {
    let has_checksums = client == Client::AwsCli;
    let create = Call {
        query: "uploads=",
        headers: if has_checksums {
            &[("x-amz-checksum-algorithm", "CRC32")]
        } else {
            &[]
        },
        ..Call::new(Method::POST, path)
    };
    let id = post(first, create, "<UploadId>").await?;
    let next = AtomicUsize::new(0);
    let connections = std::iter::once(&mut *first).chain(others);
    let senders = Vec::from_iter(
        connections.map(|it| send_parts(it, (path, &id), pieces, &next, has_checksums)),
    );
    let sent: Result<Vec<_>, _> = join_all(senders).await.into_iter().collect();
    let mut parts = sent?.concat();
    parts.sort();
    let mut document = "<CompleteMultipartUpload>".to_owned();
    for (number, elements) in parts {
        document += &format!("<Part><PartNumber>{number}</PartNumber>{elements}</Part>");
    }
    document += "</CompleteMultipartUpload>";
    let complete = Call {
        query: &encode::query(&[("uploadId", &id)]),
        pieces: vec![document.into()],
        ..Call::new(Method::POST, path)
    };
    post(first, complete, "<ETag>").await.map(drop)
}

/// Reads the object at `path`, which must consist of the pieces. Each connection takes the next range when it is free.
pub(crate) async fn download(
    connections: Vec<&mut Connection>,
    path: &str,
    pieces: &[Bytes],
) -> Result<(), String> {
    let next = AtomicUsize::new(0);
    let readers = Vec::from_iter(
        connections
            .into_iter()
            .map(|it| get_ranges(it, path, pieces, &next)),
    );
    join_all(readers).await.into_iter().collect()
}

async fn get_ranges(
    connection: &mut Connection,
    path: &str,
    pieces: &[Bytes],
    next: &AtomicUsize,
) -> Result<(), String> {
    let size: usize = pieces.iter().map(Bytes::len).sum();
    loop {
        let start = next.fetch_add(PART_BYTES, Ordering::Relaxed);
        if start >= size {
            return Ok(());
        }
        get_range(
            connection,
            path,
            pieces,
            start..(start + PART_BYTES).min(size),
        )
        .await?;
    }
}

/// Sends parts until none is left. Returns their numbers, and the elements that name them when the upload is completed.
async fn send_parts(
    connection: &mut Connection,
    (path, id): (&str, &str),
    pieces: &[Bytes],
    next: &AtomicUsize,
    has_checksums: bool,
) -> Result<Vec<(usize, String)>, String> {
    let mut sent = Vec::new();
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed) + 1;
        let part = cut(pieces, (number - 1) * PART_BYTES..number * PART_BYTES);
        if part.is_empty() {
            return Ok(sent);
        }
        let query = encode::query(&[("partNumber", &number.to_string()), ("uploadId", id)]);
        let checksum = has_checksums.then(|| crc32(&part));
        let mut headers = Vec::new();
        if let Some(checksum) = &checksum {
            headers.push(("expect", "100-continue"));
            headers.push(("x-amz-sdk-checksum-algorithm", "CRC32"));
            headers.push(("x-amz-checksum-crc32", checksum.as_str()));
        }
        let call = Call {
            query: &query,
            headers: &headers,
            pieces: part,
            ..Call::new(Method::PUT, path)
        };
        let (head, _) = succeed(connection, call, None).await?;
        let etag = head.headers.get(ETAG).and_then(|it| it.to_str().ok());
        let mut elements = format!("<ETag>{}</ETag>", etag.ok_or("UploadPart: no ETag")?);
        if let Some(checksum) = checksum {
            elements += &format!("<ChecksumCRC32>{checksum}</ChecksumCRC32>");
        }
        sent.push((number, elements));
    }
}

fn crc32(pieces: &[Bytes]) -> String {
    let mut digest = Digest::new(CrcAlgorithm::Crc32IsoHdlc);
    for piece in pieces {
        digest.update(piece);
    }
    STANDARD.encode(&digest.finalize().to_be_bytes()[4..])
}

/// One element of the answer. An error may come with the status 200, and then lacks it.
async fn post(connection: &mut Connection, call: Call<'_>, tag: &str) -> Result<String, String> {
    let (_, body) = succeed(connection, call, None).await?;
    let text = String::from_utf8_lossy(&body);
    let found = element(&text, tag).map(str::to_owned);
    found.ok_or_else(|| refusal("POST", StatusCode::OK, &body))
}
