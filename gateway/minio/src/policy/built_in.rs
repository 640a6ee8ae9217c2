//! The policies that every MinIO has, in its dialect.

use super::document;
use serde_json::{Value, json};

/// Their names.
pub(crate) const NAMES: [&str; 5] = [
    "consoleAdmin",
    "diagnostics",
    "readonly",
    "readwrite",
    "writeonly",
];

const DIAGNOSTICS: [&str; 8] = [
    "admin:BandwidthMonitor",
    "admin:ConsoleLog",
    "admin:OBDInfo",
    "admin:Profiling",
    "admin:Prometheus",
    "admin:ServerInfo",
    "admin:ServerTrace",
    "admin:TopLocksInfo",
];

/// The document of one of them.
pub(crate) fn source(name: &str) -> Option<String> {
    let allow = |actions: &[&str]| -> Value {
        json!({"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::*"]})
    };
    let allow_service = |action: &str| json!({"Effect": "Allow", "Action": [action]});
    let statements = match name {
        "consoleAdmin" => vec![
            allow_service("admin:*"),
            allow_service("kms:*"),
            allow(&["s3:*"]),
        ],
        "diagnostics" => vec![allow(&DIAGNOSTICS)],
        "readonly" => vec![allow(&["s3:GetBucketLocation", "s3:GetObject"])],
        "readwrite" => vec![allow(&["s3:*"])],
        "writeonly" => vec![allow(&["s3:PutObject"])],
        _ => return None,
    };
    Some(document::write(&statements))
}
