//! Maps a request's method, URI and `Host` to an operation. Routing does no IO, and runs before authentication.
//!
//! A request for an unsupported sub-resource is never treated as the plain operation: `DELETE /bucket?inventory` does not delete
//! the bucket. An ambiguous request is refused. Permissions and the existence of buckets and keys are checked elsewhere.

use super::configuration::{Configuration, SettingScope};
use super::control;
use super::copy_source::COPY_SOURCE;
use super::error::{ErrorCode, S3Error};
use super::host::{UnknownHost, bucket_label, is_upload, lists_objects};
use super::names::{self, BucketName, VersionId};
use super::operation::Operation;
use super::query::{Query, URI_BYTES_MAX};
use super::replication::{REPLICA_PARAMETER, ReplicaOperation};
use super::settings::Setting;
use super::sub_resource::{has_unknown_sub_resource, not_served, sub_resource};
use http::header::{ALLOW, HOST};
use http::request::Parts;
use http::{HeaderMap, Method};
use ringfort_types::id::ObjectKey;

/// A request's operation, and the bucket, key and version that it addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutedRequest {
    /// The requested operation.
    pub operation: Operation,
    /// The bucket, or `None` for operations that have none, such as ListBuckets.
    pub bucket: Option<BucketName>,
    /// The key; `Some` for operations on objects.
    pub key: Option<ObjectKey>,
    /// The `versionId` parameter. It is always `None` for operations that do not accept one.
    pub version: Option<VersionId>,
    /// All parameters, decoded.
    pub query: Query,
}

/// Determines a request's operation, and the bucket, key and version that it addresses.
///
/// `raw_path` and `raw_query` are not yet percent-decoded. `host` is the `Host` header, or the URI's authority. If it has the
/// form `BUCKET.DOMAIN` for one of the `base_domains`, it supplies the bucket.
pub fn route(
    method: &Method,
    raw_path: &str,
    raw_query: Option<&str>,
    headers: &HeaderMap,
    host: Option<&str>,
    base_domains: &[String],
) -> Result<RoutedRequest, S3Error> {
    let raw_query = raw_query.unwrap_or("");
    if raw_path.len() + raw_query.len() > URI_BYTES_MAX {
        return Err(ErrorCode::URITooLong.into());
    }
    let query = Query::parse(raw_query)?;

    if control::is_control(raw_path, headers) {
        let (operation, bucket) = control::route(method, raw_path)?;
        return Ok(RoutedRequest {
            operation,
            bucket,
            key: None,
            version: None,
            query,
        });
    }

    let unknown_host = UnknownHost::find(host, base_domains);
    let addressed = bucket_and_key(raw_path, host, base_domains);
    let (bucket, key) = addressed.map_err(|error| match &unknown_host {
        Some(host) if error.code == ErrorCode::InvalidBucketName => host.explain(error),
        _ => error,
    })?;

    check_copy_header(method, key.is_some(), headers)?;
    let operation = match (&bucket, &key) {
        (None, _) => match service_operation(method, &query) {
            Ok(Operation::ListBuckets) if !lists_objects(&query) => Operation::ListBuckets,
            other => match unknown_host {
                Some(host) => return Err(host.refuse(other.err())),
                None => other?,
            },
        },
        (Some(_), None) => bucket_operation(method, &query)?,
        (Some(_), Some(_)) => object_operation(method, &query, headers.contains_key(COPY_SOURCE))?,
    };

    // The request is meant for an object, but its path has no key. So the client has probably put the bucket into the host.
    if let Some(host) = unknown_host
        && key.is_none()
        && (x_id_names_object_operation(&query)
            || operation == Operation::CreateBucket && is_upload(headers))
    {
        return Err(host.refuse(None));
    }

    let is_recognised =
        agrees_with_x_id(operation, &query) && !has_unknown_sub_resource(operation, &query);
    let operation = if is_recognised {
        operation
    } else {
        Operation::Unsupported {
            name: "unknown sub-resource",
        }
    };
    let version = version_of(operation, &query)?;
    Ok(RoutedRequest {
        operation,
        bucket,
        key,
        version,
        query,
    })
}

/// The parameter in which SDKs name the intended operation.
const X_ID: &str = "x-id";

/// Returns whether the query parameter `x-id`, in which SDKs name the operation they intend, names an operation on an object.
fn x_id_names_object_operation(query: &Query) -> bool {
    let names = [
        "CopyObject",
        "DeleteObject",
        "GetObject",
        "HeadObject",
        "PutObject",
    ];
    query.get(X_ID).is_some_and(|meant| names.contains(&meant))
}

/// Returns whether `operation` is consistent with the query parameter `x-id`, in which SDKs name the operation they intend. A
/// request without `x-id` always passes.
fn agrees_with_x_id(operation: Operation, query: &Query) -> bool {
    let names: &[&str] = match operation {
        Operation::PutObject | Operation::CopyObject => &["PutObject", "CopyObject"],
        Operation::GetObject | Operation::HeadObject => &["GetObject", "HeadObject"],
        Operation::DeleteObject => &["DeleteObject"],
        Operation::CreateBucket => &["CreateBucket"],
        Operation::DeleteBucket => &["DeleteBucket"],
        Operation::ListObjects | Operation::ListObjectsV2 => &["ListObjects", "ListObjectsV2"],
        _ => return true,
    };
    let meant = query.get(X_ID).filter(|meant| !meant.is_empty());
    meant.is_none_or(|meant| names.contains(&meant))
}

/// Returns the bucket that a request addresses, without determining its operation.
///
/// # Errors
/// The errors of [`route`].
pub fn bucket_of(parts: &Parts, base_domains: &[String]) -> Result<Option<BucketName>, S3Error> {
    let host = parts.headers.get(HOST).and_then(|host| host.to_str().ok());
    bucket_and_key(parts.uri.path(), host, base_domains).map(|(bucket, _)| bucket)
}

/// Extracts the bucket and the key. The bucket comes from the host if that is under a base domain, and otherwise from the path.
fn bucket_and_key(
    raw_path: &str,
    host: Option<&str>,
    base_domains: &[String],
) -> Result<(Option<BucketName>, Option<ObjectKey>), S3Error> {
    let Some(path) = raw_path.strip_prefix('/') else {
        return Err(S3Error::new(ErrorCode::InvalidURI).with_extra("URI", raw_path));
    };
    let (bucket, raw_key) =
        if let Some(label) = host.and_then(|host| bucket_label(host, base_domains)) {
            (BucketName::parse_addressed(&label)?, path)
        } else if path.is_empty() {
            return Ok((None, None));
        } else {
            let (raw_bucket, raw_key) = path.split_once('/').unwrap_or((path, ""));
            (names::decode_bucket(raw_bucket)?, raw_key)
        };
    let key = if raw_key.is_empty() {
        None
    } else {
        Some(names::decode_key(raw_key)?)
    };
    Ok((Some(bucket), key))
}

fn check_copy_header(method: &Method, has_key: bool, headers: &HeaderMap) -> Result<(), S3Error> {
    let Some(source) = headers.get(COPY_SOURCE) else {
        return Ok(());
    };
    let shown = String::from_utf8_lossy(source.as_bytes());
    if method != Method::PUT || !has_key {
        return Err(S3Error::invalid_argument(
            "You can only specify a copy source header for copy requests.",
            COPY_SOURCE,
            shown,
        ));
    }
    if source.is_empty() {
        return Err(S3Error::invalid_argument(
            "Copy Source must mention the source bucket and key: sourcebucket/sourcekey",
            COPY_SOURCE,
            "",
        ));
    }
    Ok(())
}

/// Returns the Get, Put or Delete operation for a setting that Ringfort does not support. Returns `None` if `name` is not such a
/// setting, or if the setting does not accept `method`. None of them accepts HEAD.
fn unsupported_setting_operation(
    method: &Method,
    of: SettingScope,
    name: &str,
) -> Option<Operation> {
    let configuration = Configuration::find(of, name)?;
    match method.as_str() {
        "GET" => Some(Operation::GetConfiguration(configuration)),
        "PUT" if configuration.put.is_some() => Some(Operation::PutConfiguration(configuration)),
        "DELETE" if configuration.delete.is_some() => {
            Some(Operation::DeleteConfiguration(configuration))
        }
        _ => None,
    }
}

fn method_not_allowed(method: &Method, resource: &'static str) -> S3Error {
    S3Error::new(ErrorCode::MethodNotAllowed)
        .with_extra("Method", method.as_str())
        .with_extra("ResourceType", resource)
        .with_header(ALLOW, allowed(resource))
}

/// Returns the methods that S3 allows on a type of resource. A 405 response must list them in `Allow` (RFC 9110, 15.5.6).
fn allowed(resource: &str) -> &'static str {
    match resource {
        "SERVICE" | "LOCATION" | "VERSIONS" | "ATTRIBUTES" => "GET",
        "MULTI_OBJECT_DELETE" => "POST",
        "ACL" | "LEGAL_HOLD" | "NOTIFICATION" | "OBJECT_LOCK" | "RETENTION" | "VERSIONING" => {
            "GET, PUT"
        }
        "POLICY_STATUS" => "GET",
        "TAGGING" | "LIFECYCLE" | "POLICY" | "OWNERSHIP_CONTROLS" => "GET, PUT, DELETE",
        _ if Setting::ALL
            .iter()
            .any(|it| it.spec().resource_type == resource) =>
        {
            "GET, PUT, DELETE"
        }
        "UPLOAD" => "GET, PUT, POST, DELETE",
        "OBJECT" => "GET, HEAD, PUT, DELETE",
        _ => "GET, HEAD, PUT, POST, DELETE",
    }
}

/// S3 supports five methods. Any other gets a 405, whatever the sub-resource.
fn require_known_method(method: &Method, resource: &'static str) -> Result<(), S3Error> {
    if [
        Method::GET,
        Method::HEAD,
        Method::PUT,
        Method::POST,
        Method::DELETE,
    ]
    .contains(method)
    {
        Ok(())
    } else {
        Err(method_not_allowed(method, resource))
    }
}

fn service_operation(method: &Method, query: &Query) -> Result<Operation, S3Error> {
    require_known_method(method, "SERVICE")?;
    match sub_resource(query)? {
        None if method == Method::GET => Ok(Operation::ListBuckets),
        None => Err(method_not_allowed(method, "SERVICE")),
        // `GET /?events` is MinIO's ListenNotification operation, which streams the events of all buckets.
        Some("events") if method == Method::GET => Ok(Operation::Unsupported {
            name: "listening to all buckets",
        }),
        Some(name) => not_served(name).ok_or_else(|| method_not_allowed(method, "SERVICE")),
    }
}

fn bucket_operation(method: &Method, query: &Query) -> Result<Operation, S3Error> {
    require_known_method(method, "BUCKET")?;
    let Some(name) = sub_resource(query)? else {
        return plain_bucket_operation(method, query);
    };

    if let Some(operation) = unsupported_setting_operation(method, SettingScope::Bucket, name)
        .or_else(|| not_served(name))
    {
        return Ok(operation);
    }
    if let Some(setting) = Setting::find(name) {
        return match method.as_str() {
            "GET" => Ok(Operation::GetSetting(setting)),
            "PUT" => Ok(Operation::PutSetting(setting)),
            "DELETE" => Ok(Operation::DeleteSetting(setting)),
            _ => Err(method_not_allowed(method, setting.spec().resource_type)),
        };
    }

    match (name, method.as_str()) {
        ("acl", "GET") => Ok(Operation::GetBucketAcl),
        ("acl", "PUT") => Ok(Operation::PutBucketAcl),
        ("policy", "GET") => Ok(Operation::GetBucketPolicy),
        ("policy", "PUT") => Ok(Operation::PutBucketPolicy),
        ("policy", "DELETE") => Ok(Operation::DeleteBucketPolicy),
        ("policyStatus", "GET") => Ok(Operation::GetBucketPolicyStatus),
        ("ownershipControls", "GET") => Ok(Operation::GetBucketOwnershipControls),
        ("ownershipControls", "PUT") => Ok(Operation::PutBucketOwnershipControls),
        ("ownershipControls", "DELETE") => Ok(Operation::DeleteBucketOwnershipControls),
        ("tagging", "GET") => Ok(Operation::GetBucketTagging),
        ("tagging", "PUT") => Ok(Operation::PutBucketTagging),
        ("tagging", "DELETE") => Ok(Operation::DeleteBucketTagging),
        ("lifecycle", "GET") => Ok(Operation::GetBucketLifecycleConfiguration),
        ("lifecycle", "PUT") => Ok(Operation::PutBucketLifecycleConfiguration),
        ("lifecycle", "DELETE") => Ok(Operation::DeleteBucketLifecycle),
        ("notification", "GET") => Ok(Operation::GetBucketNotificationConfiguration),
        ("notification", "PUT") => Ok(Operation::PutBucketNotificationConfiguration),
        ("versioning", "GET") => Ok(Operation::GetBucketVersioning),
        ("versioning", "PUT") => Ok(Operation::PutBucketVersioning),
        ("object-lock", "GET") => Ok(Operation::GetObjectLockConfiguration),
        ("object-lock", "PUT") => Ok(Operation::PutObjectLockConfiguration),
        ("versions", "GET") => Ok(Operation::ListObjectVersions),
        ("events", "GET") => Ok(Operation::ListenBucketNotification),
        ("location", "GET") => Ok(Operation::GetBucketLocation),
        ("uploads", "GET") => Ok(Operation::ListMultipartUploads),
        ("delete", "POST") => Ok(Operation::DeleteObjects),
        ("part" | "uploadId" | "partNumber" | "attributes", _) => {
            Err(S3Error::invalid_request("A key must be specified"))
        }
        (name, _) => Err(method_not_allowed(method, resource_type(name))),
    }
}

fn plain_bucket_operation(method: &Method, query: &Query) -> Result<Operation, S3Error> {
    match method.as_str() {
        "GET" => match query.get("list-type") {
            None | Some("") => Ok(Operation::ListObjects),
            Some("2") => Ok(Operation::ListObjectsV2),
            Some(other) => Err(S3Error::invalid_argument(
                "Invalid List Type specified in Request",
                "list-type",
                other,
            )),
        },
        "HEAD" => Ok(Operation::HeadBucket),
        "PUT" => Ok(Operation::CreateBucket),
        "DELETE" => Ok(Operation::DeleteBucket),
        // A browser's form upload.
        _ => Ok(Operation::PostObject),
    }
}

fn object_operation(method: &Method, query: &Query, is_copy: bool) -> Result<Operation, S3Error> {
    require_known_method(method, "OBJECT")?;
    let name = sub_resource(query)?;
    if let Some(operation) = name.and_then(|name| {
        unsupported_setting_operation(method, SettingScope::Object, name)
            .or_else(|| not_served(name))
    }) {
        return Ok(operation);
    }

    let has_part = query.has("partNumber");
    match (name, method.as_str()) {
        (None, "GET") | (Some("partNumber"), "GET") => Ok(Operation::GetObject),
        (None, "HEAD") | (Some("partNumber"), "HEAD") => Ok(Operation::HeadObject),
        (None, "PUT") if is_copy => Ok(Operation::CopyObject),
        (None, "PUT") => Ok(Operation::PutObject),
        (None, "DELETE") => Ok(Operation::DeleteObject),
        // A POST with `lambdaArn` is MinIO's PromptObject operation.
        (None, "POST") if query.has("lambdaArn") => {
            Ok(Operation::Unsupported { name: "lambdaArn" })
        }
        // `PUT ?encryption` on an object is S3's UpdateObjectEncryption operation.
        (Some(name @ "encryption"), "PUT") => Ok(Operation::Unsupported { name }),
        (Some("acl"), "GET") => Ok(Operation::GetObjectAcl),
        (Some("acl"), "PUT") => Ok(Operation::PutObjectAcl),
        (Some("attributes"), "GET") => Ok(Operation::GetObjectAttributes),
        (Some("part"), "GET") if has_part && query.has("uploadId") => Ok(Operation::GetPart),
        (Some("part"), "GET") => Err(S3Error::invalid_argument(
            "A part needs both uploadId and partNumber.",
            "ResourceType",
            "part",
        )),
        (Some("tagging"), "GET") => Ok(Operation::GetObjectTagging),
        (Some("tagging"), "PUT") => Ok(Operation::PutObjectTagging),
        (Some("tagging"), "DELETE") => Ok(Operation::DeleteObjectTagging),
        (Some("retention"), "GET") => Ok(Operation::GetObjectRetention),
        (Some("retention"), "PUT") => Ok(Operation::PutObjectRetention),
        (Some("legal-hold"), "GET") => Ok(Operation::GetObjectLegalHold),
        (Some("legal-hold"), "PUT") => Ok(Operation::PutObjectLegalHold),
        (Some(name @ REPLICA_PARAMETER), "POST") => {
            let known = query.get(name).and_then(ReplicaOperation::find);
            Ok(known.map_or(Operation::Unsupported { name }, Operation::Replica))
        }
        (Some("restore"), "POST") => Ok(Operation::RestoreObject),
        (Some("uploads"), "POST") => Ok(Operation::CreateMultipartUpload),
        (Some("uploadId"), "PUT") if has_part && is_copy => Ok(Operation::UploadPartCopy),
        (Some("uploadId"), "PUT") if has_part => Ok(Operation::UploadPart),
        (Some("uploadId"), "GET" | "POST" | "DELETE") if has_part => {
            Err(S3Error::invalid_argument(
                "Conflicting query string parameters: partNumber, uploadId",
                "ResourceType",
                "uploadId",
            ))
        }
        (Some("uploadId"), "GET") => Ok(Operation::ListParts),
        (Some("uploadId"), "POST") => Ok(Operation::CompleteMultipartUpload),
        (Some("uploadId"), "DELETE") => Ok(Operation::AbortMultipartUpload),
        (Some("partNumber"), _) => Err(S3Error::invalid_argument(
            "This operation does not accept partNumber without uploadId",
            "partNumber",
            query.get("partNumber").unwrap_or(""),
        )),
        (Some("uploads"), "GET") => Err(S3Error::invalid_request(
            "Key is not expected for the GET method ?uploads subresource",
        )),
        (Some("versions"), "GET") => Err(S3Error::invalid_request(
            "There is no such thing as the ?versions sub-resource for a key",
        )),
        (name, _) => Err(method_not_allowed(
            method,
            name.map_or("OBJECT", resource_type),
        )),
    }
}

fn resource_type(name: &str) -> &'static str {
    match name {
        "acl" => "ACL",
        "attributes" => "ATTRIBUTES",
        "delete" => "MULTI_OBJECT_DELETE",
        "legal-hold" => "LEGAL_HOLD",
        "notification" => "NOTIFICATION",
        "lifecycle" => "LIFECYCLE",
        "location" => "LOCATION",
        "object-lock" => "OBJECT_LOCK",
        "ownershipControls" => "OWNERSHIP_CONTROLS",
        "part" | "uploads" | "uploadId" => "UPLOAD",
        "policy" => "POLICY",
        "policyStatus" => "POLICY_STATUS",
        "restore" => "RESTORE",
        "retention" => "RETENTION",
        "tagging" => "TAGGING",
        "versioning" => "VERSIONING",
        "versions" => "VERSIONS",
        _ => Setting::find(name).map_or("OBJECT", |setting| setting.spec().resource_type),
    }
}

/// Parses the `versionId` parameter, and refuses it if the operation does not support it. If it were ignored, `PUT ?versionId=…`
/// would overwrite the current object instead of the version that the client named.
fn version_of(operation: Operation, query: &Query) -> Result<Option<VersionId>, S3Error> {
    let Some(text) = query.get("versionId") else {
        return Ok(None);
    };
    if operation.takes_version() {
        return VersionId::parse(text).map(Some);
    }
    if matches!(operation, Operation::Unsupported { .. }) {
        return Ok(None);
    }
    Err(S3Error::invalid_argument(
        "This operation does not accept a version-id.",
        "versionId",
        text,
    ))
}

#[cfg(test)]
mod tests;
