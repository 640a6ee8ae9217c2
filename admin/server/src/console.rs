//! Serves the web console's bundle, which is embedded at build time.

use axum::Router;
use axum::extract::Path;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, IF_NONE_MATCH,
};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use rust_embed::Embed;
use std::borrow::Cow;

const INDEX: &str = "index.html";

const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:; media-src 'self' blob:; \
         font-src 'self'; connect-src 'self'; manifest-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("vary", "accept-encoding"),
];

#[derive(Embed)]
#[folder = "../console/dist"]
#[allow_missing = true]
struct Bundle;

/// A file's content and its SHA-256.
type File = (Cow<'static, [u8]>, [u8; 32]);

pub(crate) fn router() -> Router {
    // Relative, because a proxy may add any prefix.
    let redirect = get(async || Redirect::temporary("console/"));
    Router::new()
        .route("/", redirect.clone())
        .route("/console", redirect)
        .route(
            "/console/",
            get(async |headers: HeaderMap| serve(embedded, INDEX, &headers)),
        )
        .route(
            "/console/{*path}",
            get(async |Path(path): Path<String>, headers: HeaderMap| {
                serve(embedded, &path, &headers)
            }),
        )
}

fn embedded(path: &str) -> Option<File> {
    Bundle::get(path).map(|file| (file.data, file.metadata.sha256_hash()))
}

fn serve(find: fn(&str) -> Option<File>, path: &str, request: &HeaderMap) -> Response {
    let compressed = [("br", "br"), ("gzip", "gz")]
        .into_iter()
        .filter(|(coding, _)| accepts(request, coding))
        .find_map(|(coding, suffix)| {
            Some((
                find(&format!("{path}.{suffix}"))?,
                Some([(CONTENT_ENCODING, coding)]),
            ))
        });
    let Some(((content, hash), coding)) = compressed.or_else(|| Some((find(path)?, None))) else {
        return if path == INDEX {
            (
                HEADERS,
                [(CACHE_CONTROL, "no-store")],
                Html(include_str!("console_missing.html")),
            )
                .into_response()
        } else {
            (
                StatusCode::NOT_FOUND,
                HEADERS,
                "the console has no such file\n",
            )
                .into_response()
        };
    };
    let etag = format!("\"{}\"", hex::encode(&hash[..16]));
    // The names of assets contain a hash of their content.
    let lifetime = if path.starts_with("assets/") {
        "public, max-age=31536000, immutable"
    } else {
        "no-cache"
    };
    let caching = [(CACHE_CONTROL, lifetime), (ETAG, etag.as_str())];
    if list(request, IF_NONE_MATCH).any(|known| known.trim_start_matches("W/") == etag) {
        return (StatusCode::NOT_MODIFIED, HEADERS, caching).into_response();
    }
    (
        HEADERS,
        caching,
        coding,
        [(CONTENT_TYPE, content_type(path))],
        content,
    )
        .into_response()
}

fn accepts(request: &HeaderMap, coding: &str) -> bool {
    list(request, ACCEPT_ENCODING).any(|entry| {
        let (name, weight) = entry.split_once(';').unwrap_or((entry, "q=1"));
        let weight = weight.trim().trim_start_matches("q=").parse::<f32>();
        name.trim().eq_ignore_ascii_case(coding) && weight.is_ok_and(|weight| weight > 0.0)
    })
}

fn list(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lines = headers
        .get_all(name)
        .into_iter()
        .filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

fn content_type(path: &str) -> &'static str {
    match path.rsplit('.').next().unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "txt" | "md" => "text/plain; charset=utf-8",
        "json" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "woff2" => "font/woff2",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fetch(path: &str, name: HeaderName, value: &str) -> Response {
        let find = |path: &str| {
            let files = [(1, INDEX), (2, "assets/a.js"), (3, "assets/a.js.gz")];
            let (number, name) = files.into_iter().find(|(_, name)| *name == path)?;
            Some((name.as_bytes().into(), [number; 32]))
        };
        serve(
            find,
            path,
            &HeaderMap::from_iter([(name, value.parse().unwrap())]),
        )
    }

    #[test]
    fn assets_are_compressed_only_if_the_browser_agrees() {
        for (accepted, is_compressed) in [
            ("br, GZIP;q=0.5", true),
            ("br", false),
            ("gzip; q=0", false),
        ] {
            let (response, _) = fetch("assets/a.js", ACCEPT_ENCODING, accepted).into_parts();
            assert_eq!(
                response.headers.contains_key(CONTENT_ENCODING),
                is_compressed
            );
            assert_eq!(
                response.headers[CONTENT_TYPE],
                "text/javascript; charset=utf-8"
            );
            assert!(
                response.headers[CACHE_CONTROL]
                    .as_bytes()
                    .ends_with(b"immutable")
            );
        }
    }

    #[test]
    fn the_page_is_revalidated() {
        let (first, _) = fetch(INDEX, IF_NONE_MATCH, "\"old\"").into_parts();
        assert_eq!(first.status, 200);
        assert_eq!(first.headers[CACHE_CONTROL], "no-cache");
        assert_eq!(
            fetch(INDEX, IF_NONE_MATCH, first.headers[ETAG].to_str().unwrap()).status(),
            304
        );
        assert_eq!(fetch("assets/gone.js", IF_NONE_MATCH, "").status(), 404);
    }

    #[tokio::test]
    async fn without_a_bundle_the_page_says_how_to_get_one() {
        let page = serve(|_| None, INDEX, &HeaderMap::new()).into_body();
        let page = axum::body::to_bytes(page, usize::MAX).await.unwrap();
        assert!(String::from_utf8_lossy(&page).contains("Node.js"));
    }
}
