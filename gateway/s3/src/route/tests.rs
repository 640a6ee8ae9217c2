//! Tests of how requests map to operations, and of which requests are refused.

#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::sub_resource::{NOT_SERVED, SERVED};

fn routed(
    method: &str,
    uri: &str,
    host: &str,
    headers: &[(&'static str, &str)],
) -> Result<RoutedRequest, S3Error> {
    let (path, query) = uri
        .split_once('?')
        .map_or((uri, None), |(p, q)| (p, Some(q)));
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        map.append(*name, value.parse().unwrap());
    }
    let bases = [
        "s3.example.com".to_owned(),
        "example.com".to_owned(),
        "localhost".to_owned(),
    ];

    route(
        &method.parse().unwrap(),
        path,
        query,
        &map,
        Some(host),
        &bases,
    )
}

fn op(method: &str, uri: &str) -> Result<Operation, ErrorCode> {
    routed(method, uri, "10.0.0.1:9000", &[])
        .map(|r| r.operation)
        .map_err(|e| e.code)
}

fn at(host: &str, uri: &str) -> Result<(Option<String>, Option<String>), ErrorCode> {
    routed("GET", uri, host, &[])
        .map(|r| {
            (
                r.bucket.map(|b| b.to_string()),
                r.key.map(|k| k.to_string()),
            )
        })
        .map_err(|e| e.code)
}

fn is(bucket: &str, key: &str) -> Result<(Option<String>, Option<String>), ErrorCode> {
    let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    Ok((some(bucket), some(key)))
}

#[test]
fn every_operation_has_its_request() {
    use Operation::*;
    for (method, uri, operation) in [
        ("GET", "/", ListBuckets),
        ("GET", "/?x-id=ListBuckets&max-buckets=5", ListBuckets),
        ("PUT", "/bkt", CreateBucket),
        ("PUT", "/bkt/", CreateBucket),
        ("HEAD", "/bkt", HeadBucket),
        ("DELETE", "/bkt", DeleteBucket),
        ("GET", "/bkt?location", GetBucketLocation),
        ("GET", "/bkt?versioning", GetBucketVersioning),
        ("PUT", "/bkt?versioning", PutBucketVersioning),
        ("GET", "/bkt?object-lock", GetObjectLockConfiguration),
        ("PUT", "/bkt?object-lock", PutObjectLockConfiguration),
        ("GET", "/bkt/k?retention&versionId=null", GetObjectRetention),
        ("PUT", "/bkt/k?retention", PutObjectRetention),
        ("GET", "/bkt/k?legal-hold", GetObjectLegalHold),
        (
            "PUT",
            "/bkt/k?legal-hold&versionId=null",
            PutObjectLegalHold,
        ),
        ("GET", "/bkt?acl", GetBucketAcl),
        ("PUT", "/bkt?acl", PutBucketAcl),
        ("PUT", "/bkt/k?acl&versionId=null", PutObjectAcl),
        ("GET", "/bkt?versions&prefix=a", ListObjectVersions),
        ("GET", "/bkt", ListObjects),
        ("GET", "/bkt/?prefix=a&delimiter=/", ListObjects),
        ("GET", "/bkt?list-type=2&prefix=acl", ListObjectsV2),
        ("POST", "/bkt?delete", DeleteObjects),
        ("POST", "/bkt/?delete=", DeleteObjects),
        ("GET", "/bkt?uploads&prefix=x", ListMultipartUploads),
        ("PUT", "/bkt/k", PutObject),
        ("PUT", "/bkt/k?x-id=PutObject", PutObject),
        ("GET", "/bkt/k", GetObject),
        ("GET", "/bkt/k?partNumber=2", GetObject),
        (
            "GET",
            "/bkt/k?versionId=null&response-content-type=a",
            GetObject,
        ),
        ("HEAD", "/bkt/k", HeadObject),
        ("HEAD", "/bkt/k?partNumber=1", HeadObject),
        ("DELETE", "/bkt/k", DeleteObject),
        ("DELETE", "/bkt/k?versionId=null", DeleteObject),
        ("GET", "/bkt/k?attributes", GetObjectAttributes),
        ("GET", "/bkt/k?acl&versionId=null", GetObjectAcl),
        ("POST", "/bkt/k?uploads", CreateMultipartUpload),
        ("PUT", "/bkt/k?partNumber=1&uploadId=u", UploadPart),
        ("POST", "/bkt/k?uploadId=u", CompleteMultipartUpload),
        ("DELETE", "/bkt/k?uploadId=u", AbortMultipartUpload),
        ("GET", "/bkt/k?uploadId=u&max-parts=3", ListParts),
        ("GET", "/bkt/k?unknown=1", GetObject),
        ("GET", "/bkt/k?1790000000&v=1&v=2", GetObject),
        ("HEAD", "/bkt/k?v=", HeadObject),
        (
            "GET",
            "/bkt?prefix&delimiter=&encoding-type=&max-keys=",
            ListObjects,
        ),
        ("GET", "/bkt?list-type=", ListObjects),
        ("GET", "/bkt/k?partNumber=&response-expires=", GetObject),
        ("GET", "/bkt/k?part&uploadId=u&partNumber=1", GetPart),
    ] {
        assert_eq!(op(method, uri), Ok(operation), "{method} {uri}");
    }

    let copy = [("x-amz-copy-source", "bkt/a")];
    assert_eq!(
        routed("PUT", "/bkt/k", "h", &copy).unwrap().operation,
        CopyObject
    );
    assert_eq!(
        routed("PUT", "/bkt/k?partNumber=1&uploadId=u", "h", &copy)
            .unwrap()
            .operation,
        UploadPartCopy
    );
}

#[test]
fn row_179_a_sub_resource_that_is_not_served_never_means_the_base_operation() {
    for name in NOT_SERVED {
        for method in ["GET", "HEAD", "PUT", "POST", "DELETE"] {
            for path in ["/", "/bkt", "/bkt/", "/bkt/key"] {
                for suffix in ["", "=", "=x", "&versionId=zz"] {
                    let uri = format!("{path}?{name}{suffix}");
                    let of = if path == "/bkt/key" {
                        SettingScope::Object
                    } else {
                        SettingScope::Bucket
                    };
                    if path != "/"
                        && Configuration::find(of, name).is_some_and(|row| match method {
                            "GET" => true,
                            "PUT" => row.put.is_some(),
                            "DELETE" => row.delete.is_some(),
                            _ => false,
                        })
                    {
                        continue;
                    }
                    let operation = op(method, &uri).unwrap();
                    assert!(
                        matches!(operation, Operation::Unsupported { .. }),
                        "{method} {uri}"
                    );
                    assert_eq!(operation.require_supported().unwrap_err().status(), 501);
                }
            }
        }
    }
}

#[test]
fn row_179_a_served_sub_resource_with_another_method_never_means_the_base_operation() {
    let base = [
        Operation::ListBuckets,
        Operation::CreateBucket,
        Operation::HeadBucket,
        Operation::DeleteBucket,
        Operation::ListObjects,
        Operation::PutObject,
        Operation::DeleteObject,
    ];
    for name in SERVED {
        for method in ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "TRACE"] {
            for path in ["/", "/bkt", "/bkt/key"] {
                if let Ok(operation) = op(method, &format!("{path}?{name}")) {
                    assert!(
                        !base.contains(&operation),
                        "{method} {path}?{name} is {operation:?}"
                    );
                }
            }
        }
    }

    assert_eq!(
        op("DELETE", "/bkt?uploads"),
        Err(ErrorCode::MethodNotAllowed)
    );
    assert_eq!(
        op("DELETE", "/bkt/k?partNumber=1"),
        Err(ErrorCode::InvalidArgument)
    );
    assert_eq!(
        op("PUT", "/bkt/k?partNumber=1"),
        Err(ErrorCode::InvalidArgument)
    );
    assert_eq!(
        op("PUT", "/bkt/k?uploadId=u"),
        Err(ErrorCode::MethodNotAllowed)
    );
    for of_bucket in ["/bkt/k?uploads", "/bkt/k?versions"] {
        assert_eq!(op("GET", of_bucket), Err(ErrorCode::InvalidRequest));
    }
    assert_eq!(
        op("PUT", "/bkt?partNumber=1&uploadId=u"),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(op("POST", "/bkt"), Ok(Operation::PostObject));
    assert_eq!(op("POST", "/bkt/k"), Err(ErrorCode::MethodNotAllowed));
}

#[test]
fn a_setting_that_nothing_has_is_read_as_absent_removed_with_success_and_never_changed() {
    for (uri, get, put, delete) in [
        (
            "/bkt?requestPayment",
            "GetBucketRequestPayment",
            "PutBucketRequestPayment",
            "",
        ),
        (
            "/bkt/k?annotation&annotationName=a",
            "ListObjectAnnotations",
            "",
            "DeleteObjectAnnotation",
        ),
    ] {
        for (method, name) in [
            ("GET", get),
            ("PUT", put),
            ("DELETE", delete),
            ("HEAD", ""),
            ("POST", ""),
        ] {
            let operation = op(method, uri).unwrap();
            match operation.require_supported() {
                Ok(()) => assert_eq!(operation.name(), name, "{method} {uri}"),
                Err(error) => assert_eq!((error.status(), name), (501, ""), "{method} {uri}"),
            }
        }
    }

    // A request for a setting on the wrong kind of resource, such as a bucket setting on an object, is routed as `Unsupported`.
    for uri in ["/bkt/k?inventory", "/?inventory", "/bkt?annotation"] {
        assert!(
            matches!(op("GET", uri), Ok(Operation::Unsupported { .. })),
            "{uri}"
        );
    }

    for method in ["PUT", "POST", "DELETE", "HEAD"] {
        assert_eq!(
            op(method, "/bkt?versions"),
            Err(ErrorCode::MethodNotAllowed)
        );
        assert_eq!(
            op(method, "/bkt/k?versions"),
            Err(ErrorCode::MethodNotAllowed)
        );
    }
}

#[test]
fn buckets_and_objects_have_tags_each_with_a_read_a_write_and_a_removal() {
    for (method, of_bucket, of_object) in [
        (
            "GET",
            Operation::GetBucketTagging,
            Operation::GetObjectTagging,
        ),
        (
            "PUT",
            Operation::PutBucketTagging,
            Operation::PutObjectTagging,
        ),
        (
            "DELETE",
            Operation::DeleteBucketTagging,
            Operation::DeleteObjectTagging,
        ),
    ] {
        assert_eq!(op(method, "/bkt?tagging"), Ok(of_bucket));
        assert_eq!(op(method, "/bkt/k?tagging&versionId=null"), Ok(of_object));
        assert_eq!(
            op(method, "/bkt?tagging&versionId=null"),
            Err(ErrorCode::InvalidArgument)
        );
    }
    for uri in ["/bkt?tagging", "/bkt/k?tagging", "/?tagging"] {
        assert_eq!(op("POST", uri), Err(ErrorCode::MethodNotAllowed));
    }
}

#[test]
fn row_180_two_sub_resources_are_refused() {
    for uri in [
        "/bkt?acl&policy",
        "/bkt?tagging&website",
        "/bkt/k?uploads&uploadId=x",
        "/bkt?delete&versions",
        "/bkt/k?acl&torrent",
    ] {
        for method in ["GET", "PUT", "POST", "DELETE"] {
            let error = routed(method, uri, "h", &[]).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidArgument, "{method} {uri}");
            assert!(
                error
                    .message
                    .starts_with("Conflicting query string parameters")
            );
        }
    }
    for method in ["GET", "POST", "DELETE"] {
        assert_eq!(
            op(method, "/bkt/k?uploadId=u&partNumber=1"),
            Err(ErrorCode::InvalidArgument)
        );
    }

    let error = routed("GET", "/bkt?versioning&policy&acl", "h", &[]).unwrap_err();
    assert_eq!(
        error.message,
        "Conflicting query string parameters: acl, policy, versioning"
    );
    assert_eq!(
        op("GET", "/bkt?prefix=a&prefix=b"),
        Err(ErrorCode::InvalidArgument)
    );
}

#[test]
fn row_181_a_copy_source_is_only_for_copies() {
    let copy = [("x-amz-copy-source", "bkt/a")];
    for method in ["GET", "HEAD", "POST", "DELETE"] {
        for uri in ["/", "/bkt", "/bkt/k", "/bkt/k?uploads", "/bkt?delete"] {
            assert_eq!(
                routed(method, uri, "h", &copy).unwrap_err().code,
                ErrorCode::InvalidArgument,
                "{method} {uri}"
            );
        }
    }
    assert_eq!(
        routed("PUT", "/bkt", "h", &copy).unwrap_err().code,
        ErrorCode::InvalidArgument
    );
}

#[test]
fn row_119_an_empty_copy_source_is_no_plain_put() {
    let empty = [("x-amz-copy-source", "")];
    assert_eq!(
        routed("PUT", "/bkt/k", "h", &empty).unwrap_err().code,
        ErrorCode::InvalidArgument
    );
    assert_eq!(
        routed("PUT", "/bkt/k?partNumber=1&uploadId=u", "h", &empty)
            .unwrap_err()
            .code,
        ErrorCode::InvalidArgument
    );
}

#[test]
fn row_76_any_host_is_served_by_path() {
    for host in [
        "",
        "evil.test",
        "a.b.c.d.e.f",
        "..",
        ":",
        "127.0.0.1",
        "127.0.0.1:99999",
        "[::1]:9000",
        "[::1",
        "2130706433",
        "bucket.s3.amazonaws.com",
        "notexample.com",
        "bkt.example.com:port",
        "\u{e9}",
    ] {
        assert_eq!(at(host, "/path/key"), is("path", "key"), "{host}");
    }

    assert_eq!(
        at(".example.com", "/path/key"),
        Err(ErrorCode::InvalidBucketName)
    );
    assert_eq!(
        at("a_b.example.com", "/path/key"),
        Err(ErrorCode::InvalidBucketName)
    );
}

/// A client may put the bucket into a host name that the gateway does not recognise. The gateway then mistakes the key in the
/// path for the bucket, so uploading an empty object would create a bucket. Such requests must fail with advice about
/// `--base-domain`.
#[test]
fn a_request_that_makes_no_sense_in_path_style_is_told_of_the_base_domain() {
    let message = |method: &str, uri: &str, host: &str, headers: &[(&'static str, &str)]| {
        routed(method, uri, host, headers).map_err(|error| error.message.into_owned())
    };

    let checksum = [("x-amz-checksum-crc32", "AAAAAA==")];
    for (method, uri, headers) in [
        ("PUT", "/", &[][..]),
        ("HEAD", "/", &[]),
        ("GET", "/?list-type=2", &[]),
        ("GET", "/?prefix=a&encoding-type=url", &[]),
        ("GET", "/?location", &[]),
        ("PUT", "/key?x-id=PutObject", &[]),
        ("GET", "/key?x-id=GetObject", &[]),
        ("DELETE", "/key?x-id=DeleteObject", &[]),
        ("PUT", "/key", &checksum),
        ("PUT", "/A_File.txt", &[]),
        ("PUT", "/key", &[("x-amz-meta-a", "b")]),
    ] {
        let error = message(method, uri, "photos.store.lan", headers).unwrap_err();
        assert!(
            error.contains("--base-domain store.lan"),
            "{method} {uri}: {error}"
        );
        // An IP address cannot contain a bucket's name, so the error must not suggest `--base-domain`.
        let other = message(method, uri, "10.0.0.1:9000", headers);
        assert!(!other.is_err_and(|error| error.contains("--base-domain")));
    }

    for host in ["photos.store.lan", "s3.store.lan:9000", "localhost", "lb"] {
        for (method, uri) in [
            ("GET", "/"),
            ("GET", "/?prefix=a&max-buckets=5"),
            ("PUT", "/bkt"),
            ("PUT", "/bkt?x-id=CreateBucket"),
            ("DELETE", "/bkt"),
            ("GET", "/bkt?list-type=2&x-id=ListObjectsV2"),
            ("PUT", "/bkt/k?x-id=PutObject"),
        ] {
            let operation = routed(method, uri, host, &[]).unwrap().operation;
            assert!(
                operation.require_supported().is_ok(),
                "{host} {method} {uri}"
            );
        }
        // An unknown operation in `x-id` may just be new in S3. It must not be taken as a sign that the client put the bucket
        // into the host.
        let newer = routed("GET", "/bkt/k?new&x-id=GetNews", host, &[]).unwrap();
        assert_eq!(newer.operation.name(), "unknown sub-resource");
        let with_document = [
            ("content-length", "120"),
            ("x-amz-checksum-crc32", "AAAAAA=="),
        ];
        assert!(routed("PUT", "/bkt", host, &with_document).is_ok());
    }
}

#[test]
fn a_method_that_a_resource_has_not_is_told_which_it_has() {
    let error = routed("POST", "/bkt/k", "h", &[]).unwrap_err();
    assert_eq!(
        error.headers,
        [(ALLOW, "GET, HEAD, PUT, DELETE".to_owned())]
    );
}

#[test]
fn a_bucket_may_stand_in_the_host() {
    assert_eq!(at("bkt.s3.example.com", "/a/b"), is("bkt", "a/b"));
    assert_eq!(at("bkt.s3.example.com:9000", "/"), is("bkt", ""));
    assert_eq!(at("BKT.S3.Example.com.", "/a"), is("bkt", "a"));
    assert_eq!(at("my.bkt.s3.example.com", "//a"), is("my.bkt", "/a"));
    assert_eq!(at("bkt.localhost:9000", "/a%2Fb"), is("bkt", "a/b"));
    assert_eq!(at("s3.example.com", "/path/key"), is("path", "key"));
    assert_eq!(at("s3.example.com", "/"), is("", ""));
}

#[test]
fn row_80_the_path_is_split_once_and_never_normalised() {
    for (path, key) in [
        ("/bkt/a", "a"),
        ("/bkt/a/", "a/"),
        ("/bkt/a//b", "a//b"),
        ("/bkt//a", "/a"),
        ("/bkt/./a", "./a"),
        ("/bkt///", "//"),
        ("/bkt/../other/k", "../other/k"),
        ("/bkt/%2e%2e/k", "../k"),
        ("/bkt/%2F", "/"),
    ] {
        assert_eq!(at("h", path), is("bkt", key), "{path}");
    }
    assert_eq!(at("h", "/b%6Bt/k"), is("bkt", "k"));
    assert_eq!(at("h", "//bkt/k"), Err(ErrorCode::InvalidBucketName));
    assert_eq!(at("h", "/bkt%2Fk"), Err(ErrorCode::InvalidBucketName));
}

#[test]
fn bad_uris_are_refused() {
    assert_eq!(at("h", "*"), Err(ErrorCode::InvalidURI));
    assert_eq!(at("h", ""), Err(ErrorCode::InvalidURI));
    assert_eq!(at("h", "/bkt/a%ZZ"), Err(ErrorCode::InvalidURI));
    assert_eq!(at("h", "/bkt/%ff"), Err(ErrorCode::InvalidURI));
    assert_eq!(
        at("h", &format!("/bkt/{}", "a".repeat(1025))),
        Err(ErrorCode::KeyTooLongError)
    );
    assert_eq!(
        at("h", &format!("/bkt/{}", "a".repeat(64 * 1024))),
        Err(ErrorCode::URITooLong)
    );
    assert!(at("h", &format!("/bkt/{}", "%E2%82%AC".repeat(341))).is_ok());
}

#[test]
fn other_methods_are_not_allowed() {
    for method in ["PATCH", "TRACE", "CONNECT", "PROPFIND", "OPTIONS", "get"] {
        for uri in ["/", "/bkt", "/bkt/k", "/bkt?policy"] {
            assert_eq!(
                op(method, uri),
                Err(ErrorCode::MethodNotAllowed),
                "{method} {uri}"
            );
        }
    }
    assert_eq!(op("HEAD", "/"), Err(ErrorCode::MethodNotAllowed));
    assert_eq!(op("POST", "/"), Err(ErrorCode::MethodNotAllowed));
}

#[test]
fn a_version_is_taken_only_where_it_means_something() {
    assert_eq!(
        routed("GET", "/bkt/k?versionId=null", "h", &[])
            .unwrap()
            .version,
        Some(VersionId::Null)
    );
    for uri in ["/bkt/k?versionId=z%20z", "/bkt/k?versionId="] {
        assert_eq!(op("GET", uri), Err(ErrorCode::InvalidArgument));
        assert_eq!(op("DELETE", uri), Err(ErrorCode::InvalidArgument));
    }
    assert_eq!(
        op("PUT", "/bkt/k?versionId=null"),
        Err(ErrorCode::InvalidArgument)
    );
    assert_eq!(
        op("DELETE", "/bkt?versionId=null"),
        Err(ErrorCode::InvalidArgument)
    );
    assert_eq!(
        op("PUT", "/bkt/k?uploadId=u&partNumber=1&versionId=null"),
        Err(ErrorCode::InvalidArgument)
    );
}

#[test]
fn an_operation_that_a_client_means_is_never_taken_for_another() {
    for (method, uri) in [
        ("PUT", "/bkt/k?annotation&annotationName=note"),
        ("PUT", "/bkt?metadataAnnotationTable"),
        ("PUT", "/bkt/k?not-there-yet&x-id=PutObjectSomething"),
        ("DELETE", "/bkt/k?not-there-yet&x-id=DeleteObjectSomething"),
        ("DELETE", "/bkt?not-there-yet&x-id=DeleteBucketSomething"),
        ("PUT", "/bkt/k?not-there-yet"),
        ("DELETE", "/bkt/k?not-there-yet="),
        ("PUT", "/bkt?not-there-yet"),
        ("DELETE", "/bkt?not-there-yet&name=a"),
        ("POST", "/bkt/k?uploads&not-there-yet"),
        ("GET", "/bkt?not-there-yet"),
        ("GET", "/bkt/k?tagging&not-there-yet="),
        ("GET", "/bkt/k?lambdaArn=a"),
        ("GET", "/bkt?x-id=GetBucketSomething"),
    ] {
        let found = op(method, uri);
        assert!(
            matches!(found, Ok(Operation::Unsupported { .. })),
            "{method} {uri}: {found:?}"
        );
    }

    let copy = [("x-amz-copy-source", "/bkt/other")];
    let routed = routed("PUT", "/bkt/k?x-id=CopyObject", "10.0.0.1:9000", &copy);
    assert_eq!(routed.unwrap().operation, Operation::CopyObject);
}

#[test]
fn an_unknown_list_type_is_refused() {
    for value in ["1", "3", "two"] {
        assert_eq!(
            op("GET", &format!("/bkt?list-type={value}")),
            Err(ErrorCode::InvalidArgument)
        );
    }
}

proptest::proptest! {
    #[test]
    fn nothing_panics(method in "[A-Z]{1,8}", path in "/?.{0,40}", query in ".{0,40}", host in ".{0,20}") {
        let bases = ["a".to_owned(), String::new()];
        let method: Method = method.parse().unwrap();
        let _ = route(&method, &path, Some(&query), &HeaderMap::new(), Some(&host), &bases);
    }
}
