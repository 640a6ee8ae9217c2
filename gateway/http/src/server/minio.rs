//! Tells `mc admin` which `ringfort` command to use.

use crate::exchange::{Response, ResponseBody};
use http::StatusCode;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, USER_AGENT};
use http::request::Parts;

/// The first word that a call's name contains decides.
const COMMANDS: [(&str, &str); 14] = [
    ("polic", "policy"),
    ("service-account", "key"),
    ("access-key", "key"),
    ("group", "group"),
    ("user", "user"),
    ("quota", "bucket"),
    ("usage", "bucket"),
    ("heal", "repair"),
    ("export", "backup"),
    ("import", "import"),
    ("kms", "kms"),
    ("pools", "layout"),
    ("rebalance", "layout"),
    ("info", "status"),
];

/// The answer to a call of MinIO's admin API; `None` for S3 requests, even to a bucket named `minio`.
pub(super) fn refuse_admin_call(parts: &Parts) -> Option<Response> {
    let call = parts
        .uri
        .path()
        .strip_prefix("/minio/")
        .filter(|it| it.starts_with("admin/v") || it.starts_with("kms/v"))?;
    let has = |name, part: &str| {
        parts
            .headers
            .get(name)
            .and_then(|it| it.to_str().ok())
            .is_some_and(|it| it.contains(part))
    };
    // The admin client signs without a region, which no S3 client may.
    if !has(AUTHORIZATION, "//s3/aws4_request") && !has(USER_AGENT, "madmin-go/") {
        return None;
    }
    let command = COMMANDS
        .iter()
        .find(|(word, _)| call.contains(word))
        .map_or("help", |(_, command)| command);
    let message = format!(
        "This is Ringfort, which does not have MinIO's admin API: use `ringfort {command}`"
    );
    let document = format!(r#"{{"Code":"NotImplemented","Message":"{message}"}}"#);
    let mut answer = Response::new(ResponseBody::Full(document.into()));
    *answer.status_mut() = StatusCode::NOT_IMPLEMENTED;
    answer
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Some(answer)
}
