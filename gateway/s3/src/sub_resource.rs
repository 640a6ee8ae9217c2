//! Sub-resources: the query parameters that select an aspect of a bucket or an object, such as `?acl`, `?uploads` and `?policy`.
//!
//! A request with two sub-resources is refused. So is a request with an unknown one, except for GetObject and HeadObject, which
//! ignore it.

use super::error::S3Error;
use super::operation::Operation;
use super::query::Query;
use super::replication::REPLICA_PARAMETER;

/// Sub-resources that Ringfort serves, at least for some methods.
pub(super) const SERVED: &[&str] = &[
    "acl",
    "attributes",
    "cors",
    "delete",
    "encryption",
    "events",
    "legal-hold",
    "lifecycle",
    "location",
    "notification",
    "object-lock",
    "ownershipControls",
    "part",
    "replication",
    REPLICA_PARAMETER,
    "restore",
    "retention",
    "tagging",
    "uploadId",
    "uploads",
    "versioning",
    "versions",
    "website",
    "partNumber",
    "policy",
    "policyStatus",
    "publicAccessBlock",
];

/// The sub-resources (query parameters such as `?accelerate`) of S3 features that Ringfort does not support. For some, a client
/// can still read the setting as unset, or write that same value back: see `Configuration`.
pub(super) const NOT_SERVED: &[&str] = &[
    "abac",
    "accelerate",
    "analytics",
    "annotation",
    "annotationName",
    "default-storage-class",
    "intelligent-tiering",
    "inventory",
    "logging",
    "metadataAnnotationTable",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
    "metadataTable",
    "metrics",
    "renameObject",
    "requestPayment",
    "select",
    "select-type",
    "session",
    "torrent",
];

/// Maps a sub-resource to the names that may appear with it in a query without counting as a second sub-resource. For example,
/// `partNumber` is a sub-resource by itself, but next to `uploadId` it is just a parameter.
const COMPANIONS: [(&str, &[&str]); 4] = [
    ("part", &["uploadId", "partNumber"]),
    ("uploadId", &["partNumber"]),
    ("select", &["select-type"]),
    ("annotation", &["annotationName"]),
];

/// Returns the sub-resource that the query names, if any. Fails if it names several.
pub(super) fn sub_resource(query: &Query) -> Result<Option<&'static str>, S3Error> {
    if query.iter().next().is_none() {
        return Ok(None);
    }

    let mut found: Vec<&'static str> = SERVED
        .iter()
        .chain(NOT_SERVED)
        .copied()
        .filter(|name| query.has(name))
        .collect();
    for (name, companions) in COMPANIONS {
        if found.contains(&name) {
            found.retain(|found| !companions.contains(found));
        }
    }

    // S3's error lists the conflicting sub-resources in alphabetical order.
    found.sort_unstable();
    match found[..] {
        [] => Ok(None),
        [name] => Ok(Some(name)),
        [first, ..] => Err(S3Error::invalid_argument(
            format!("Conflicting query string parameters: {}", found.join(", ")),
            "ResourceType",
            first,
        )),
    }
}

/// Returns [`Operation::Unsupported`] if `name` is a sub-resource of S3 that Ringfort does not serve.
pub(super) fn not_served(name: &str) -> Option<Operation> {
    NOT_SERVED
        .iter()
        .find(|known| **known == name)
        .map(|name| Operation::Unsupported { name })
}

/// The ordinary query parameters of read operations. An unknown parameter without a value is treated as an unsupported
/// sub-resource. This list prevents that for a request such as `?continuation-token=`.
const OF_READS: [&str; 22] = [
    "annotation-prefix",
    "bucket-region",
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "id",
    "key-marker",
    "list-type",
    "marker",
    "max-annotation-results",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "part-number-marker",
    "ping",
    "prefix",
    "start-after",
    "suffix",
    "upload-id-marker",
    "version-id-marker",
];

/// The query parameter by which a MinIO client asks for an object to be transformed by a Lambda function.
const LAMBDA: &str = "lambdaArn";

/// Returns whether the request names an unknown sub-resource. S3 keeps adding sub-resources, and `PUT /bucket/key?new-thing` must
/// not be mistaken for a PutObject that overwrites the object.
pub(super) fn has_unknown_sub_resource(operation: Operation, query: &Query) -> bool {
    if matches!(operation, Operation::GetObject | Operation::HeadObject) {
        // Web pages append arbitrary parameters to links to bypass caches, so reads ignore unknown ones. An SDK that wants a
        // newer operation names it in `x-id`, which the router checks.
        return query.has(LAMBDA);
    }
    // Only a name without a value counts as a sub-resource. S3 ignores unknown parameters that have values.
    let mut bare = query.iter().filter(|(_, value)| value.is_empty());
    bare.any(|(name, _)| !is_known(name, !operation.is_write()))
}

/// Returns whether S3 recognises a query parameter with this name.
pub(super) fn is_known(name: &str, is_read: bool) -> bool {
    // A presigned URL can carry `x-*` and `if-*` headers in its query. Count them as known, so that an empty one is not mistaken
    // for an unknown sub-resource.
    let is_header = name.get(..2).is_some_and(|x| x.eq_ignore_ascii_case("x-"))
        || name.get(..3).is_some_and(|x| x.eq_ignore_ascii_case("if-"));
    is_header
        || name == "versionId"
        || SERVED.contains(&name)
        || NOT_SERVED.contains(&name)
        || is_read && (OF_READS.contains(&name) || name.starts_with("response-"))
}
