//! Spells response headers as AWS does, because some clients compare their names byte for byte.
//!
//! hyper writes names in lower case, unless a response carries the original spellings from a message that hyper has parsed. There
//! is no other way to supply spellings, so each thread has hyper parse a sample request that contains the names.

use futures_util::FutureExt as _;
use http::{Extensions, HeaderName, Request, Response, header};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::cell::Cell;
use std::convert::Infallible;

/// A sample request from which hyper learns how to capitalise header names. It has every name that AWS does not write in lower
/// case. If a response can have a header several times, the name must appear here that many times.
const SAMPLE: &str = "PUT / HTTP/1.1\r\n\
    Accept-Ranges:\r\n\
    Access-Control-Allow-Credentials:\r\n\
    Access-Control-Allow-Headers:\r\n\
    Access-Control-Allow-Methods:\r\n\
    Access-Control-Allow-Origin:\r\n\
    Access-Control-Expose-Headers:\r\n\
    Access-Control-Max-Age:\r\n\
    Allow:\r\n\
    Cache-Control:\r\n\
    Connection:\r\n\
    Content-Disposition:\r\n\
    Content-Encoding:\r\n\
    Content-Language:\r\n\
    Content-Length: 0\r\n\
    Content-Range:\r\n\
    Content-Type:\r\n\
    Date:\r\n\
    ETag:\r\n\
    Expires:\r\n\
    Last-Modified:\r\n\
    Location:\r\n\
    Retry-After:\r\n\
    Server:\r\n\
    Transfer-Encoding: chunked\r\n\
    Vary:\r\n\
    \r\n";

/// The names from `SAMPLE` that suffice for most responses, including those that hyper may add.
#[rustfmt::skip]
static USUAL: [HeaderName; 9] = [
    header::CONTENT_LENGTH, header::CONTENT_TYPE, header::ETAG, header::LAST_MODIFIED, header::ACCEPT_RANGES, header::SERVER,
    header::CONNECTION, header::DATE, header::TRANSFER_ENCODING,
];

thread_local! {
    // The spellings are per thread because each response clones them, which updates a reference count for every name. Threads
    // would contend for shared counts.
    static SPELLINGS: [Extensions; 2] = [false, true].map(parse_sample);
}

/// Makes hyper write the response's header names with the same capitalisation as AWS.
pub(super) fn with_aws_case<B>(mut response: Response<B>) -> Response<B> {
    let is_usual = |name: &HeaderName| name.as_str().starts_with("x-") || USUAL.contains(name);
    let only_usual = response.headers().keys().all(is_usual);
    let spellings = SPELLINGS.with(|it| it[usize::from(only_usual)].clone());
    response.extensions_mut().extend(spellings);
    response
}

fn parse_sample(only_usual: bool) -> Extensions {
    let is_wanted = |line: &&str| match line.split_once(':') {
        Some((name, _)) if only_usual => USUAL.iter().any(|it| *it == *name),
        _ => true,
    };
    let sample = String::from_iter(SAMPLE.split_inclusive('\n').filter(is_wanted));
    let parsed = Cell::new(Extensions::new());
    let service = service_fn(|request: Request<Incoming>| {
        parsed.set(request.into_parts().0.extensions);
        std::future::pending::<Result<Response<String>, Infallible>>()
    });
    let stream = tokio::io::join(sample.as_bytes(), Vec::<u8>::new());
    // The stream is always ready, so one poll reaches the service. How the connection ends does not matter.
    let _ = http1::Builder::new()
        .preserve_header_case(true)
        .header_read_timeout(None)
        .serve_connection(TokioIo::new(stream), service)
        .now_or_never();
    parsed.take()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn names() -> impl Iterator<Item = &'static str> {
        SAMPLE
            .lines()
            .filter_map(|line| Some(line.split_once(':')?.0))
    }

    #[tokio::test]
    async fn every_name_is_written_in_its_case() {
        for name in names().chain(["x-amz-meta-colour"]) {
            let service = service_fn(|_| async move {
                let response = Response::builder().header(name, "1");
                response.body("x".to_owned()).map(with_aws_case)
            });
            let mut written = Vec::new();
            let stream = tokio::io::join(&b"GET / HTTP/1.1\r\n\r\n"[..], &mut written);
            let mut builder = http1::Builder::new();
            let served = builder
                .half_close(true)
                .serve_connection(TokioIo::new(stream), service);
            served.await.unwrap();
            let written = String::from_utf8(written).unwrap();
            assert!(written.contains(&format!("\r\n{name}: 1")), "{written}");
        }
    }

    #[test]
    fn the_haproxy_example_restores_every_name() {
        let example = include_str!("../../../../deploy/haproxy/haproxy.cfg");
        for name in names() {
            let line = format!("h1-case-adjust {} {name}\n", name.to_ascii_lowercase());
            assert!(example.contains(&line), "{line}");
        }
    }
}
