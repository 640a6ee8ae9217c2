//! Signed headers that a proxy may remove or rewrite, because they describe one connection and not the request.
//!
//! If a signature does not match, verification tries again with the values that the client may have sent originally. None of
//! these values changes what a request does, and handlers see only the headers that arrived.

use http::HeaderMap;
use http::header::{HeaderName, HeaderValue, TRANSFER_ENCODING};

/// The maximum number of guesses at what the signed headers were before a proxy changed them. Each guess hashes the headers
/// again, so this limits the work that an unauthenticated sender can cause.
const ATTEMPTS_MAX: usize = 24;

/// Returns candidates for the headers that the client signed, before a proxy changed them. Each header is tried with the value
/// that arrived, and with its likely original values.
pub(super) fn before_proxy(
    arrived: &HeaderMap,
    signed: &[HeaderName],
) -> impl Iterator<Item = HeaderMap> {
    let mut choices = Vec::new();
    for name in signed {
        let mut values = earlier_values(name, arrived);
        if !values.is_empty() {
            if let Some(value) = arrived.get(name) {
                values.retain(|earlier| earlier != value);
                values.insert(0, value.clone());
            }
            choices.push((name, values));
        }
    }
    let count: usize = choices.iter().map(|(_, values)| values.len()).product();
    (0..count.min(ATTEMPTS_MAX)).map(move |mut combination| {
        let mut headers = arrived.clone();
        for (name, values) in &choices {
            headers.insert(*name, values[combination % values.len()].clone());
            combination /= values.len();
        }
        headers
    })
}

/// Returns the value that a signed header must have had before a proxy removed it, if there is only one possibility.
pub(super) fn implied_value(name: &HeaderName, arrived: &HeaderMap) -> Option<&'static str> {
    match name.as_str() {
        // Assume that a removed `Content-Length` was 0, unless the request has `Transfer-Encoding`. Without that exception, a
        // signature for an empty body would also be valid for a chunked body of any length.
        "content-length" if !arrived.contains_key(TRANSFER_ENCODING) => Some("0"),
        "expect" => Some("100-continue"),
        "transfer-encoding" => Some("chunked"),
        _ => None,
    }
}

fn earlier_values(name: &HeaderName, arrived: &HeaderMap) -> Vec<HeaderValue> {
    let usual: &[&'static str] = match (name.as_str(), arrived.get(name)) {
        // It is safe to guess the original `Accept-Encoding`. The header has no effect, because the gateway never compresses
        // responses.
        ("accept-encoding", _) => &["identity", "gzip", "gzip, deflate"],
        ("connection", _) => &["keep-alive", "Keep-Alive", "close"],
        ("host", Some(host)) => return equivalent_hosts(host.as_bytes()),
        _ => &[],
    };
    usual
        .iter()
        .copied()
        .map(HeaderValue::from_static)
        .collect()
}

/// Returns the other spellings of `host`, with a default port added or removed. `X-Forwarded-Host` is never tried, because a
/// different host name could select a different bucket.
fn equivalent_hosts(host: &[u8]) -> Vec<HeaderValue> {
    const PORTS: [&[u8]; 2] = [b":443", b":80"];
    let hosts = match PORTS.iter().find_map(|port| host.strip_suffix(*port)) {
        Some(name) => vec![name.to_vec()],
        None if host.contains(&b':') && !host.ends_with(b"]") => Vec::new(),
        None => PORTS.iter().map(|port| [host, *port].concat()).collect(),
    };
    let values = hosts.iter().map(|host| HeaderValue::from_bytes(host));
    values.flatten().collect()
}
