//! The model and a cluster side by side: the same operations, and every answer compared.

use super::expected::Expected;
use super::operation::{BUCKETS, KEYS, Operation, Version};
use super::request::{Asked, dated};
use super::store::Store;
use crate::clients::client::{Answer, Client, Conditional, Request};
use crate::clients::document::Element;
use crate::recorded::line::Outcome;
use http::Method;
use std::time::{Duration, SystemTime};

/// An answer that S3 would not have given.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// To which of the operations.
    pub at: usize,
    /// What was asked, what came, and what was owed.
    pub told: String,
}

/// Carries the operations out on buckets whose names begin with `name`, and leaves nothing behind.
///
/// # Errors
/// The first difference.
pub async fn compare(
    client: &mut Client,
    name: &str,
    operations: &[Operation],
) -> Result<(), Difference> {
    let mut store = Store::new(name);
    let mut compared = Ok(());
    for (at, operation) in operations.iter().enumerate() {
        if let Err(told) = step(client, &mut store, at, operation).await {
            compared = Err(Difference { at, told });
            break;
        }
    }
    // All keys go, also those that should not be there; then the buckets must be empty.
    for bucket in 0..BUCKETS {
        let is_there = store.buckets.contains_key(&bucket);
        let keys = (0..KEYS.len()).map(|key| (key, None)).collect();
        let delete = Operation::DeleteMany {
            bucket,
            keys,
            version: Version::Latest,
            is_quiet: false,
        };
        for last in [delete, Operation::DeleteBucket { bucket }] {
            let at = operations.len();
            let done = step(client, &mut store, at, &last).await;
            let done = done.map_err(|told| Difference { at, told });
            compared = compared.and(if is_there { done } else { Ok(()) });
        }
    }
    compared
}

/// Takes operations away as long as a difference is left. Returns what is left, and the difference.
pub async fn shrink(
    client: &mut Client,
    name: &str,
    operations: &[Operation],
    found: Difference,
) -> (Vec<Operation>, Difference) {
    let mut left = operations[..operations.len().min(found.at + 1)].to_vec();
    let (mut found, mut attempt) = (found, 0);
    let mut size = left.len().div_ceil(2);
    while size > 0 {
        let mut begin = 0;
        let mut is_less = false;
        while begin < left.len() {
            let mut fewer = left.clone();
            fewer.drain(begin..left.len().min(begin + size));
            attempt += 1;
            let name = format!("{name}-{attempt}");
            match compare(client, &name, &fewer).await {
                Err(difference) => {
                    fewer.truncate(difference.at + 1);
                    (left, found, is_less) = (fewer, difference, true);
                }
                Ok(()) => begin += size,
            }
        }
        if !is_less {
            size /= 2;
        }
    }
    (left, found)
}

async fn step(
    client: &mut Client,
    store: &mut Store,
    at: usize,
    operation: &Operation,
) -> Result<(), String> {
    let gateways = client.cluster().gateways();
    let mut modified = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000);
    if let Some(place) = dated(operation).filter(|it| store.object(*it).is_some()) {
        let path = format!("/{}/{}", store.bucket_name(place.bucket), place.key());
        let answer = ask(client, at % gateways, &Asked::new(Method::HEAD, path)).await?;
        let time = answer.header("last-modified").unwrap_or_default();
        modified = httpdate::parse_http_date(time).map_err(|_| format!("modified {time}"))?;
    }
    let mut first = store.request(operation, modified);
    if matches!(operation, Operation::Twice(_)) {
        // As SDKs name each call, so that a server can tell a second try from a second call.
        let id = format!("{}-{at}", store.name);
        first = first.header("amz-sdk-invocation-id", id);
    }
    let mut asked = first.clone();
    for (page, expected) in store.apply(operation).iter().enumerate() {
        let answer = ask(client, (at + page) % gateways, &asked).await?;
        expected
            .check(&answer)
            .map_err(|why| format!("{}: {why}", asked.told()))?;
        if let Some(upload) = operation.opens().and_then(|it| store.uploads.get_mut(&it)) {
            let document = Element::parse(&answer.body).unwrap_or_default();
            let id = document.text_of("UploadId");
            if !upload.id.is_empty() && upload.id != id {
                return Err(format!("{}: another upload, {id}", asked.told()));
            }
            id.clone_into(&mut upload.id);
        }
        asked = next_page(&first, expected, &answer);
    }
    Ok(())
}

/// The request for the page after this one: markers by the model, and the token that came.
fn next_page(first: &Asked, expected: &Expected, answer: &Answer) -> Asked {
    let mut next = first.clone();
    for (name, value) in expected.next.iter().flatten() {
        next.query.retain(|it| it.0 != *name);
        next.query.push(((*name).to_owned(), value.clone()));
    }
    if expected.next.is_some() {
        let document = Element::parse(&answer.body).unwrap_or_default();
        let token = match document.name.as_str() {
            "ListAllMyBucketsResult" => document.text_of("ContinuationToken"),
            _ => document.text_of("NextContinuationToken"),
        };
        if !token.is_empty() {
            let token = ("continuation-token".to_owned(), token.to_owned());
            next.query.push(token);
        }
    }
    next
}

/// Asks once; but what was refused because the cluster is busy did not happen, and is asked again.
async fn ask(client: &mut Client, gateway: usize, asked: &Asked) -> Result<Answer, String> {
    fn borrowed(of: &[(String, String)]) -> Vec<(&str, &str)> {
        of.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect()
    }
    let (query, headers) = (borrowed(&asked.query), borrowed(&asked.headers));
    let mut attempts = 0;
    loop {
        let request = Request {
            method: asked.method.clone(),
            path: &asked.path,
            query: &query,
            headers: &headers,
            body: asked.body.clone(),
        };
        let exchange = client.ask(gateway, request).await;
        let answer = exchange.answer;
        let answer = answer.map_err(|failure| format!("{}: {failure}", asked.told()))?;
        let is_read = matches!(asked.method, Method::GET | Method::HEAD);
        let is_busy = answer.status() == http::StatusCode::SERVICE_UNAVAILABLE
            && (is_read || answer.outcome(Conditional::No) == Outcome::Refused);
        if !is_busy || attempts == 50 {
            return Ok(answer);
        }
        attempts += 1;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
