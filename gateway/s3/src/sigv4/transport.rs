//! Signed headers that a proxy may remove or rewrite, because they describe one connection and not the request.
//!
//! A signature is also tried with the values that the client can have sent. None of them changes what a request does, and handlers
//! see only the headers that arrived.

use http::HeaderMap;
use http::header::{HeaderName, HeaderValue, TRANSFER_ENCODING};

/// Each attempt hashes the head again, for a sender who has proved nothing yet.
const ATTEMPTS_MAX: usize = 24;

/// The headers as they arrived, and as they may have been before a proxy.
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

/// The only value that an absent header can have had.
pub(super) fn implied_value(name: &HeaderName, arrived: &HeaderMap) -> Option<&'static str> {
    match name.as_str() {
        // A chunked body may have any length, so it must not pass for an empty one.
        "content-length" if !arrived.contains_key(TRANSFER_ENCODING) => Some("0"),
        "expect" => Some("100-continue"),
        "transfer-encoding" => Some("chunked"),
        _ => None,
    }
}

fn earlier_values(name: &HeaderName, arrived: &HeaderMap) -> Vec<HeaderValue> {
    let usual: &[&'static str] = match (name.as_str(), arrived.get(name)) {
        // The gateway never compresses a response.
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

/// The same host with or without a default port. Its name may select the bucket, so `X-Forwarded-Host` never replaces it.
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
