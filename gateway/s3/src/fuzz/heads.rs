//! Fuzzes the parsers of request lines, signatures, headers and query parameters.

use super::documents::CORS;
use super::{NOW_MS, checked};
use crate::error::{ErrorCode, S3Error};
use crate::etag::ETag;
use crate::meaning::ParsedRequest;
use crate::origin::{Origin, Peer};
use crate::sigv4::{self, Client, Verifier};
use crate::{
    access_list, checksum_headers, condition, copy_source, cors, form, headers, host, object_lock,
    ownership, paging, payload, range, storage_class, tags, time, token, unsupported, versioning,
    xml,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};
use ringfort_fuzz::{fuzz, fuzz_text};
use std::time::{Duration, UNIX_EPOCH};

/// Reads lines of `name:value`, and skips those that HTTP does not allow.
fn to_headers(input: &[u8]) -> HeaderMap {
    let header = |line: &[u8]| {
        let colon = memchr::memchr(b':', line)?;
        let name = HeaderName::from_bytes(&line[..colon]).ok()?;
        Some((
            name,
            HeaderValue::from_bytes(line[colon + 1..].trim_ascii()).ok()?,
        ))
    };
    input
        .split(|byte| *byte == b'\n')
        .filter_map(header)
        .collect()
}

/// Reads the method, the URI and the headers, each from its own line.
fn to_request(input: &[u8]) -> Result<Parts, S3Error> {
    let mut lines = input.splitn(3, |byte| *byte == b'\n');
    let mut next = || lines.next().unwrap_or_default();
    let request = http::Request::builder().method(next()).uri(next()).body(());
    let (mut parts, ()) = request.map_err(|_| ErrorCode::BadRequest)?.into_parts();
    parts.headers = to_headers(next());
    Ok(parts)
}

fn to_text(parts: &Parts) -> String {
    let mut lines = vec![parts.method.to_string(), parts.uri.to_string()];
    for (name, value) in &parts.headers {
        lines.push(format!("{name}:{}", value.to_str().unwrap()));
    }
    lines.join("\n")
}

/// Fuzzes signed requests. If a mutated request still passes verification, it must mean the same as the original.
fn check_signatures(name: &str, examples: &[String]) {
    let verifier = Verifier::new("us-east-1").allowing_version_2(Vec::new());
    let secret = Client::new("GET", "/").secret;
    let now = UNIX_EPOCH + Duration::from_millis(NOW_MS);
    let effect = |input: &[u8]| -> Result<_, S3Error> {
        let parts = to_request(input)?;
        if let Some(service) = sigv4::other_service(&parts) {
            sigv4::parse_for(service, &parts, [0; 32])?;
        }
        sigv4::session_token(&parts)?;
        verifier.verify(&sigv4::parse(&parts)?, &parts, secret, now)?;
        let ParsedRequest { routed, headers } = ParsedRequest::of(&parts, &[])?;
        routed.operation.require_supported()?;
        let acl = headers.unwrap_or(parts.headers).remove("x-amz-acl");
        Ok((
            routed.operation,
            routed.bucket,
            routed.key,
            routed.version,
            acl,
        ))
    };

    let signed = effect(examples[0].as_bytes()).unwrap();
    fuzz(name, examples, |input| {
        checked(effect(input)).map(|asked| assert_eq!(asked, signed))
    });
}

#[test]
fn fuzz_signature_version_4() {
    let client =
        Client::new("PUT", "/bucket/a%20b?acl&versionId=null").header("x-amz-acl", "private");
    let by_header = client.clone().payload("UNSIGNED-PAYLOAD").sign();
    let for_iam = to_text(&by_header).replace("/s3/", "/iam/");
    check_signatures("SigV4", &[to_text(&by_header), to_text(&client.presign())]);
    fuzz("SigV4 for IAM", &[for_iam], |input| {
        checked(sigv4::parse_for(
            sigv4::Service::Iam,
            &to_request(input)?,
            [0; 32],
        ))
    });
}

#[test]
fn fuzz_signature_version_2() {
    let examples = [
        "PUT\n/bucket/a%20b?acl\nx-amz-acl:private\ndate:Fri, 24 May 2013 00:00:00 +0000\nauthorization:AWS KEY:V+DH3jg5OhHU40cFmLVQgt7SBQM=",
        "PUT\n/bucket/a%20b?acl&x-amz-acl=private&AWSAccessKeyId=KEY&Expires=1369353700&Signature=5us1aVMSduT5grDnsM4pazT3kS0%3D",
    ];
    check_signatures("SigV2", &examples.map(str::to_owned));
}

#[test]
fn fuzz_routes_and_parameters() {
    let examples = [
        "GET\n/?list-type=2&prefix=a%2Fb&max-keys=10&encoding-type=url\nhost:bucket.s3.test:9000",
        "GET\n/bucket/a+%C3%A9?partNumber=1&versionId=null&response-content-type=a/b\nhost:[::1]:9000",
        "GET\n/bucket/a?uploadId=1&max-parts=5&part-number-marker=2\nhost:other.example.com",
        "GET\n/bucket?uploads&max-uploads=5\nhost:s3.test",
        "GET\n/?max-buckets=5\nhost:s3.test",
        "PUT\n/bucket/a?x-amz-meta-a=b\nhost:s3.test\nx-amz-copy-source:bucket/b",
        "POST\n/bucket?delete\nhost:s3.test",
    ];

    let domains = ["s3.test".to_owned()];
    let read = |input: &[u8]| {
        let parts = to_request(input)?;
        let name = parts.headers.get("host").and_then(|it| it.to_str().ok());
        let _ = checked(host::website_bucket(name.unwrap_or_default(), &domains));
        let query = ParsedRequest::of(&parts, &domains)?.routed.query;
        paging::ListSelection::of_objects(&query)?;
        paging::max_uploads(&query)?;
        paging::max_parts(&query)?;
        paging::max_buckets(&query)?;
        paging::part_number(&query)?;
        paging::part_number_marker(&query)?;
        paging::encodes_url(&query)?;
        headers::ResponseOverrides::from_query(&query).map(|it| it.apply(&mut HeaderMap::new()))
    };

    fuzz("routes and parameters", &examples, |input| {
        checked(read(input))
    });
}

#[test]
fn fuzz_headers() {
    let examples = [
        "content-type:text/plain\ncontent-encoding:aws-chunked, gzip\nx-amz-meta-a:b\nx-amz-website-redirect-location:/a",
        "content-md5:1B2M2Y8AsgTpgAmY7PhCfg==\nx-amz-checksum-crc32:AAAAAA==\nx-amz-sdk-checksum-algorithm:CRC32",
        "x-amz-checksum-algorithm:CRC32\nx-amz-checksum-type:FULL_OBJECT\nx-amz-trailer:x-amz-checksum-crc32",
        "x-amz-tagging:a=b%20c&d=\nx-amz-tagging-directive:REPLACE\nx-amz-storage-class:GLACIER",
        "x-amz-grant-read:id=\"guests\", uri=\"http://acs.amazonaws.com/groups/global/AllUsers\"",
        "x-amz-acl:private\nx-amz-object-ownership:ObjectWriter\nx-amz-object-attributes:ETag,ObjectSize",
        "x-amz-copy-source:/bucket/a%20b?versionId=null\nx-amz-metadata-directive:COPY",
        "x-amz-object-lock-mode:GOVERNANCE\nx-amz-object-lock-retain-until-date:2030-01-01T00:00:00Z",
        "if-match:\"a\", W/\"b\"",
        "if-none-match:\"a\"\nif-range:W/\"a\"\nif-modified-since:Fri, 24 May 2013 00:00:00 GMT",
        "content-type:multipart/form-data; boundary=\"a b\"\ncontent-length:10\nx-amz-decoded-content-length:5",
    ];

    let etag = ETag::from_text("a");
    let read = |sent: &HeaderMap| {
        let _ = condition::evaluate_read(
            &condition::ReadCondition::parse(sent),
            &etag,
            UNIX_EPOCH,
            UNIX_EPOCH,
        );
        let _ = condition::if_range_matches(sent, &etag);
        // These parsers reject some of the examples, so their errors are ignored.
        let _ = checked(condition::WriteCondition::parse(sent));
        let _ = form::boundary(sent);
        let _ = payload::body_length(sent, true);
        let _ = xml::write_object::RequestedAttributes::from_headers(sent);
        let _ =
            unsupported::refuse_unsupported_headers(crate::operation::Operation::PutObject, sent);
        headers::ObjectHeaders::from_request(sent)?;
        headers::MetadataDirective::from_headers(sent)?;
        checksum_headers::RequestChecksums::parse(sent)?;
        checksum_headers::multipart_checksum(sent)?;
        tags::from_headers(sent)?;
        tags::are_copied(sent)?;
        storage_class::from_headers(sent)?;
        access_list::RequestedAcl::from_headers(sent)?;
        ownership::ObjectOwnership::from_headers(sent)?;
        copy_source::CopySource::from_headers(sent)?;
        object_lock::from_headers(sent, NOW_MS)
    };

    fuzz("headers", &examples, |input| {
        checked(read(&to_headers(input)))
    });
}

#[test]
fn fuzz_ranges() {
    fuzz("ranges", &["bytes=0-9", "bytes=5-", "bytes=-5"], |input| {
        for size in [0, 1, 100] {
            let read = range::RangeSpec::parse(input).and_then(|it| it.within(size));
            let copied = range::CopyRange::parse(input).and_then(|it| it.within(size));
            for range in read.into_iter().chain(copied) {
                assert!(range.first() <= range.last() && range.last() < size);
            }
        }
        checked(range::resolve_range(Some(input), 100))
    });
}

#[test]
fn fuzz_dates() {
    let examples = ["Fri, 24 May 2013 00:00:00 GMT", "2030-12-31T23:59:59.123Z"];
    fuzz_text("dates", &examples, |text| {
        let parsers = [time::parse_http_date, time::parse_iso8601];
        let read = parsers.iter().find_map(|parse| parse(text)).ok_or(());
        read.map(|time_ms| {
            let _ = time::http_date(time_ms);
            assert_eq!(time::parse_iso8601(&time::iso8601(time_ms)), Some(time_ms));
        })
    });
}

#[test]
fn fuzz_preflights() {
    let rules = xml::cors::read_cors(CORS.as_bytes()).unwrap();
    let example = "origin:https://a.example.com\naccess-control-request-method:PUT\naccess-control-request-headers:x-a, X-B";
    fuzz("preflights", &[example], |input| {
        let asked = checked(cors::CorsRequest::of_preflight(&to_headers(input)))?;
        let mut answer = HeaderMap::new();
        checked(rules.allow(&asked, &mut answer)).map(|()| {
            let origin = answer["access-control-allow-origin"]
                .as_bytes()
                .to_ascii_lowercase();
            assert!(origin.starts_with(b"https://") && origin.ends_with(b".example.com"));
        })
    });
}

/// Checks that a client cannot forge its address. Whatever it puts into a forwarding header, the gateway must use the address
/// that the trusted proxy appends.
#[test]
fn fuzz_forwarded_headers() {
    let trusted = ["10.0.0.0/8".parse().unwrap()];
    let peer = Peer {
        address: "10.0.0.1:80".parse().ok(),
        tls_version: None,
    };
    let examples = [
        "for=10.1.1.1;proto=https, for=\"[2001:db8::1]:4711\"",
        "10.1.1.1:80, ::1",
    ];
    let appended = [
        ("x-forwarded-for", ", 192.0.2.7", "192.0.2.7"),
        ("forwarded", ", for=192.0.2.7;proto=http", "192.0.2.7"),
        (
            "forwarded",
            ", for=\"[2001:db8::7]\";host=\"a\\\",b\"",
            "2001:db8::7",
        ),
    ];

    fuzz("forwarded headers", &examples, |input| {
        for (name, added, client) in appended {
            let mut sent = HeaderMap::new();
            sent.insert(name, HeaderValue::from_bytes(input)?);
            Origin::of(peer, &sent, &trusted).unwrap();
            sent.insert(
                name,
                HeaderValue::from_bytes(&[input, added.as_bytes()].concat())?,
            );
            let origin = Origin::of(peer, &sent, &trusted).unwrap();
            assert_eq!(
                (origin.address, origin.is_secure),
                (client.parse().ok(), false)
            );
        }
        Ok::<_, http::header::InvalidHeaderValue>(())
    });
}

#[test]
fn fuzz_listing_tokens_and_version_ids() {
    let example = token::sign(b"key", "bucket", b"position");
    fuzz_text("listing tokens", &[example], |text| {
        checked(token::open(b"key", "bucket", text)).map(|payload| assert_eq!(payload, b"position"))
    });
    let example = versioning::id_text(ringfort_ring::ballot::Ballot::ZERO);
    fuzz_text("version ids", &[example], |text| {
        let _ = versioning::stored_id(text);
        checked(crate::names::VersionId::parse(text)).map(|id| id.is_foreign())
    });
}
