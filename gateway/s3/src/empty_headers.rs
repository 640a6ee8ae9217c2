//! Empty headers. SDKs send optional headers empty if the program left a field empty, and S3 ignores them.
//!
//! An empty header is treated as absent, on every operation. Headers that verify a body or select the source of a copy are kept
//! even if empty, because ignoring them could store the wrong bytes.

use http::{HeaderMap, HeaderName};

/// The standard HTTP headers that are ignored if empty. `is_optional` handles the `x-amz-*` headers.
const OPTIONAL: [&str; 5] = [
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-unmodified-since",
    "range",
];

/// Returns the request's headers without the optional headers whose value is empty. Returns `None` if there is nothing to remove.
pub fn without_empty_headers(headers: &HeaderMap) -> Option<HeaderMap> {
    if !headers.values().any(|value| value.is_empty()) {
        return None;
    }
    let empty: Vec<&HeaderName> = headers
        .keys()
        .filter(|name| is_optional(name.as_str()))
        .filter(|name| headers.get_all(*name).iter().all(|value| value.is_empty()))
        .collect();
    if empty.is_empty() {
        return None;
    }
    let mut rest = headers.clone();
    for name in empty {
        rest.remove(name);
    }
    Some(rest)
}

fn is_optional(name: &str) -> bool {
    let Some(feature) = name.strip_prefix("x-amz-") else {
        return OPTIONAL.contains(&name);
    };
    match feature {
        "checksum-algorithm" | "checksum-mode" | "checksum-type" => true,
        "copy-source" | "copy-source-range" | "decoded-content-length" | "trailer" => false,
        // Keep empty checksums, so that they are not silently skipped. Keep empty user metadata, because that is a valid value.
        _ => !feature.starts_with("checksum-") && !feature.starts_with("meta-"),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn left(lines: &[(&'static str, &str)]) -> Vec<String> {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, value.parse().unwrap());
        }
        let rest = without_empty_headers(&headers).unwrap_or(headers);
        rest.keys().map(|name| name.as_str().to_owned()).collect()
    }

    #[test]
    fn an_empty_optional_header_says_nothing() {
        for name in [
            "x-amz-acl",
            "x-amz-storage-class",
            "x-amz-server-side-encryption",
            "x-amz-website-redirect-location",
            "x-amz-expected-bucket-owner",
            "x-amz-object-lock-mode",
            "x-amz-grant-read",
            "x-amz-checksum-algorithm",
            "x-amz-sdk-checksum-algorithm",
            "x-amz-metadata-directive",
            "x-amz-mp-object-size",
            "if-match",
            "if-none-match",
            "range",
        ] {
            assert!(left(&[(name, "")]).is_empty(), "{name}");
            assert_eq!(left(&[(name, ""), (name, "x")]), [name]);
        }
    }

    #[test]
    fn an_empty_header_that_names_bytes_or_is_metadata_stays() {
        for name in [
            "content-md5",
            "content-type",
            "x-amz-checksum-crc32",
            "x-amz-copy-source",
            "x-amz-copy-source-range",
            "x-amz-meta-colour",
            "x-amz-trailer",
        ] {
            assert_eq!(left(&[(name, ""), ("x-amz-acl", "")]), [name]);
        }
    }
}
