//! Directs someone who opens the S3 port in a browser to the web console.

use crate::exchange::{Response, empty};
use http::header::{ACCEPT, CACHE_CONTROL, HOST, HeaderName, HeaderValue, LOCATION, USER_AGENT};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, StatusCode};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::origin::{Origin, is_forwarded};
use std::net::{IpAddr, SocketAddr};

/// Whether a person has opened this URL in a browser. Neither header is enough alone: Java's HTTP client also accepts HTML, and
/// an SDK running in a web page also sends `Mozilla`.
pub(super) fn is_visit(parts: &Parts) -> bool {
    parts.uri.query().is_none()
        && text(&parts.headers, &ACCEPT).contains("text/html")
        && text(&parts.headers, &USER_AGENT).starts_with("Mozilla")
}

/// Redirects to the console.
///
/// # Errors
/// `AccessDenied` with instructions for finding the console, if the browser may be unable to reach the console's address.
pub(super) fn redirect(
    console: SocketAddr,
    headers: &HeaderMap,
    origin: Origin,
) -> Result<Response, S3Error> {
    let Some(location) = location(console, headers, origin) else {
        let reach = match console.ip().is_loopback() {
            true => ", which only the server's own machine can reach (see --admin-listen)",
            false => "",
        };
        let port = console.port();
        let message = format!(
            "Access Denied. This address is for S3 clients. The web console is at /console/ on port {port}{reach}."
        );
        return Err(S3Error::with_message(ErrorCode::AccessDenied, message));
    };
    let mut response = empty(StatusCode::TEMPORARY_REDIRECT);
    let headers = response.headers_mut();
    headers.insert(LOCATION, location);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

fn location(console: SocketAddr, headers: &HeaderMap, origin: Origin) -> Option<HeaderValue> {
    if is_forwarded(headers) {
        return None;
    }
    let authority: Authority = text(headers, &HOST).parse().ok()?;
    let host = authority.host();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let is_local =
        origin.address?.is_loopback() && address.map_or(host == "localhost", |it| it.is_loopback());
    let is_same_address = address == Some(console.ip()) && !console.ip().is_loopback();
    // The console's port has the same TLS settings as the S3 port, so reuse this request's scheme.
    let scheme = if origin.is_secure { "https" } else { "http" };
    let url = if console.ip().is_unspecified() || is_same_address {
        format!("{scheme}://{host}:{}/console/", console.port())
    } else if is_local {
        format!("{scheme}://{console}/console/")
    } else {
        return None;
    };
    url.parse().ok()
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.unwrap_or_default()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_browser_is_sent_only_to_an_address_that_it_can_reach() {
        for (console, host, client, expected) in [
            ("0.0.0.0:2", "s3.lan:1", "10.0.0.9", Some("s3.lan:2")),
            ("[::]:2", "[fd00::1]:1", "fd00::9", Some("[fd00::1]:2")),
            ("10.0.0.1:2", "10.0.0.1", "10.0.0.9", Some("10.0.0.1:2")),
            ("127.0.0.1:2", "localhost:1", "::1", Some("127.0.0.1:2")),
            ("127.0.0.1:2", "s3.lan:1", "10.0.0.9", None),
            ("127.0.0.1:2", "s3.lan", "127.0.0.1", None),
            ("127.0.0.1:2", "127.0.0.1:1", "172.17.0.1", None),
            ("10.1.0.1:2", "s3.lan:1", "10.0.0.9", None),
            ("0.0.0.0:2", "a/b", "10.0.0.9", None),
        ] {
            let headers = HeaderMap::from_iter([(HOST, HeaderValue::from_static(host))]);
            let origin = Origin {
                address: client.parse().ok(),
                ..Origin::default()
            };
            let found = location(console.parse().unwrap(), &headers, origin);
            let expected = expected.map(|it| format!("http://{it}/console/"));
            assert_eq!(
                found.as_ref().map(|it| it.to_str().unwrap()),
                expected.as_deref(),
                "{console} {host}"
            );
        }
    }
}
