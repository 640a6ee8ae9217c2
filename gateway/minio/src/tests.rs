//! The expected rights are those of a real MinIO, which `compat-tests/faults/test_minio_rights.py` compares against.

mod bucket_policies;
mod buckets;
pub(crate) mod directory;
mod exports;
mod identities;
mod people;
mod policies;
mod stored;

use crate::Omission;
use ringfort_catalog::{Bucket, Catalog, Sharing};
use ringfort_policy::{Context, Request};
use ringfort_s3::names::BucketName;
use serde_json::Value;
use std::io::{Cursor, Write as _};
use std::sync::Arc;
use zip::write::SimpleFileOptions;

fn pack(files: &[(String, String)]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in files {
        archive
            .start_file(name.as_str(), SimpleFileOptions::default())
            .unwrap();
        archive.write_all(content.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

fn iam_files(folder: &str, tables: &Value) -> Vec<(String, String)> {
    let names = [
        "policies",
        "users",
        "groups",
        "svcaccts",
        "user_mappings",
        "group_mappings",
        "stsuser_mappings",
    ];
    names
        .map(|name| (format!("{folder}{name}.json"), tables[name].to_string()))
        .to_vec()
}

/// Decides a request that is written as `ACTION RESOURCE KEY=VALUE…`.
fn with_request<T>(written: &str, decide: impl FnOnce(&Request<'_>) -> T) -> T {
    let words: Vec<_> = written.split(' ').collect();
    let mut context = Context::default();
    for (key, value) in words.iter().filter_map(|word| word.split_once('=')) {
        context.add(key, value);
    }
    let (action, resource) = (
        format!("s3:{}", words[0]),
        format!("arn:aws:s3:::{}", words[1]),
    );
    decide(&Request {
        caller: None,
        action: &action,
        resource: &resource,
        context: &context,
    })
}

/// The bucket as it is now; created if it is missing.
async fn bucket(catalog: &Catalog, name: &str) -> Arc<Bucket> {
    let (name, sharing) = (
        BucketName::parse(name).unwrap(),
        Sharing::new(Default::default(), "root"),
    );
    catalog
        .create_bucket_with_policy(&name, "root", &sharing, None)
        .await
        .unwrap();
    catalog.bucket_fresh(&name).await.unwrap().unwrap()
}

fn skipped(omissions: &[Omission]) -> Vec<&str> {
    omissions
        .iter()
        .filter(|it| !it.is_note)
        .map(|it| it.item.as_str())
        .collect()
}
