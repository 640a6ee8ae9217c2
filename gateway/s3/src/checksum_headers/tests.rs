//! Tests of which checksum headers are accepted, and which are refused.

use super::*;
use http::header::HeaderName;

fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        headers.append(HeaderName::from_static(name), value.parse().unwrap());
    }
    headers
}

fn parse(lines: &[(&'static str, &str)]) -> Result<RequestChecksums, S3Error> {
    RequestChecksums::parse(&headers(lines))
}

#[track_caller]
fn check_refused(lines: &[(&'static str, &str)]) {
    let error = parse(lines).unwrap_err();
    assert_eq!(
        (error.code, error.status()),
        (ErrorCode::InvalidRequest, 400),
        "{lines:?}"
    );
}

#[test]
fn a_request_may_promise_nothing_a_value_or_a_trailer() {
    assert!(!parse(&[]).unwrap().is_some());
    let declared = parse(&[
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
        ("x-amz-sdk-checksum-algorithm", "CRC32"),
        ("content-md5", "XrY7u+Ae7tCTyyK7j1rNww=="),
    ])
    .unwrap();
    assert_eq!(declared.declared().unwrap().to_base64(), "y/Q5Jg==");
    assert_eq!(
        hex::encode(declared.content_md5().unwrap()),
        "5eb63bbbe01eeed093cb22bb8f5acdc3"
    );
    let trailer = parse(&[
        ("x-amz-trailer", "x-amz-checksum-crc64nvme"),
        ("x-amz-sdk-checksum-algorithm", "crc64nvme"),
    ])
    .unwrap();
    assert_eq!(trailer.trailer(), Some(ChecksumAlgorithm::Crc64Nvme));
    assert_eq!(trailer.algorithm(), Some(ChecksumAlgorithm::Crc64Nvme));
}

#[test]
fn row_97_a_malformed_content_md5_is_an_invalid_digest() {
    for value in [
        "",
        "not base64",
        "XrY7u+Ae7tCTyyK7",
        "5eb63bbbe01eeed093cb22bb8f5acdc3",
        "XrY7u+Ae7tCTyyK7j1rNww",
    ] {
        let error = parse(&[("content-md5", value)]).unwrap_err();
        assert_eq!(
            (error.code, error.status()),
            (ErrorCode::InvalidDigest, 400),
            "{value}"
        );
    }
    let twice = ("content-md5", "XrY7u+Ae7tCTyyK7j1rNww==");
    assert_eq!(
        parse(&[twice, twice]).unwrap_err().code,
        ErrorCode::InvalidDigest
    );
}

#[test]
fn row_99_a_malformed_checksum_is_an_invalid_request() {
    for &algorithm in ChecksumAlgorithm::ALL {
        for value in [
            "",
            "AAAA",
            "?",
            "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
        ] {
            check_refused(&[(algorithm.header_name(), value)]);
        }
    }
    check_refused(&[("x-amz-checksum-md4", "AAAA")]);
}

#[test]
fn row_100_two_checksums_are_refused_even_if_both_are_right() {
    check_refused(&[
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
        ("x-amz-checksum-crc32c", "4waSgw=="),
    ]);
    check_refused(&[
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
    ]);
    check_refused(&[
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
        ("x-amz-trailer", "x-amz-checksum-crc32"),
    ]);
    check_refused(&[("x-amz-trailer", "x-amz-checksum-crc32,x-amz-checksum-sha1")]);
}

#[test]
fn row_101_an_sdk_algorithm_needs_its_value() {
    check_refused(&[("x-amz-sdk-checksum-algorithm", "CRC32")]);
    check_refused(&[
        ("x-amz-sdk-checksum-algorithm", "MD4"),
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
    ]);
    check_refused(&[
        ("x-amz-sdk-checksum-algorithm", "SHA1"),
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
    ]);
    check_refused(&[("x-amz-sdk-checksum-algorithm", "")]);
}

#[test]
fn only_checksums_may_be_announced_as_trailers() {
    for value in [
        "x-amz-meta-a",
        "",
        "x-amz-checksum-crc32,",
        "x-amz-checksum-type",
    ] {
        check_refused(&[("x-amz-trailer", value)]);
    }
}

#[test]
fn a_multipart_upload_settles_algorithm_and_type() {
    let check = |lines: &[(&'static str, &str)]| multipart_checksum(&headers(lines));
    assert_eq!(check(&[]).unwrap(), None);
    assert_eq!(
        check(&[(ALGORITHM, "crc32")]).unwrap(),
        Some((ChecksumAlgorithm::Crc32, ChecksumType::Composite))
    );
    assert_eq!(
        check(&[(ALGORITHM, "CRC64NVME")]).unwrap(),
        Some((ChecksumAlgorithm::Crc64Nvme, ChecksumType::FullObject))
    );
    assert_eq!(
        check(&[(ALGORITHM, "CRC32C"), (TYPE, "FULL_OBJECT")]).unwrap(),
        Some((ChecksumAlgorithm::Crc32c, ChecksumType::FullObject))
    );

    for lines in [
        &[(ALGORITHM, "MD4")][..],
        &[(TYPE, "FULL_OBJECT")],
        &[(ALGORITHM, "CRC32"), (TYPE, "HALF")],
        &[(ALGORITHM, "SHA1"), (TYPE, "FULL_OBJECT")],
        &[(ALGORITHM, "CRC64NVME"), (TYPE, "COMPOSITE")],
        &[(ALGORITHM, "CRC32"), (ALGORITHM, "CRC32C")],
    ] {
        assert_eq!(
            check(lines).unwrap_err().code,
            ErrorCode::InvalidRequest,
            "{lines:?}"
        );
    }
}
