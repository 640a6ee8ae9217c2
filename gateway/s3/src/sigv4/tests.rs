//! Tests of valid and invalid signed requests. A test named `row_N_...` covers row N of the tables in
//! `compat-tests/hostile/README.md`.

mod oracle;
mod payloads;
mod presigned;
mod proxies;

use super::test_signer::{
    ACCESS_KEY_ID, Client, REGION, SECRET, now, seconds_later, verify, verify_at,
    with_authorization, with_uri,
};
use super::{AuthRequest, PayloadMode, Verifier, admit_anonymous, parse};
use crate::error::{ErrorCode, S3Error};
use http::request::Parts;
use proptest::prelude::*;

const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

fn get() -> Client {
    Client::new("GET", "/bucket/key").payload(EMPTY_SHA256)
}

fn put() -> Client {
    Client::new("PUT", "/bucket/key").payload("UNSIGNED-PAYLOAD")
}

#[track_caller]
fn check_refused(parts: &Parts, code: ErrorCode, status: u16) -> S3Error {
    let error = verify(parts).err().expect("the request is bad");
    assert_eq!(
        (error.code, error.status()),
        (code, status),
        "{}",
        error.message
    );
    error
}

#[track_caller]
fn check_extra(error: &S3Error, name: &str, value: &str) {
    assert!(
        error.extra.iter().any(|(n, v)| *n == name && v == value),
        "{:?}",
        error.extra
    );
}

fn without_header(mut parts: Parts, name: &str) -> Parts {
    parts.headers.remove(name);
    parts
}

fn with_header(mut parts: Parts, name: &'static str, value: &str) -> Parts {
    parts.headers.append(name, value.parse().unwrap());
    parts
}

#[test]
fn a_signed_request_tells_who_and_what() {
    let verified = verify(&get().sign()).unwrap();
    assert_eq!(verified.access_key_id(), Some(ACCESS_KEY_ID));
    assert!(!verified.is_presigned());
    assert!(
        matches!(verified.payload(), PayloadMode::Hash(hash) if hex::encode(hash) == EMPTY_SHA256)
    );
    let signed: Vec<_> = verified
        .signed_headers()
        .iter()
        .map(|n| n.as_str())
        .collect();
    assert_eq!(signed, ["host", "x-amz-content-sha256", "x-amz-date"]);
    let verified = verify(&get().presign()).unwrap();
    assert!(verified.is_presigned());
}

/// Verifies AWS's "GET Object" example (<https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html>).
#[test]
fn the_documented_get_is_accepted() {
    let parts = http::Request::get("/test.txt")
        .header("host", "examplebucket.s3.amazonaws.com")
        .header("range", "bytes=0-9")
        .header("x-amz-content-sha256", EMPTY_SHA256)
        .header("x-amz-date", "20130524T000000Z")
        .header(
            "authorization",
            "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
             SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,\
             Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
        )
        .body(())
        .unwrap()
        .into_parts()
        .0;
    assert!(verify(&parts).is_ok());
}

/// Verifies AWS's example of a presigned URL (<https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-query-string-auth.html>).
#[test]
fn the_documented_presigned_url_is_accepted() {
    let uri = "/test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1\
               %2Fs3%2Faws4_request&X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host&\
               X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
    let request = http::Request::get(uri).header("host", "examplebucket.s3.amazonaws.com");
    assert!(verify(&request.body(()).unwrap().into_parts().0).is_ok());
}

#[test]
fn row_1_a_request_without_credentials_is_anonymous() {
    let parts = Client::new("GET", "/bucket/key?list-type=2").unsigned();
    let auth = parse(&parts).unwrap();
    assert!(matches!(auth, AuthRequest::Anonymous) && auth.access_key_id().is_none());
    check_refused(&parts, ErrorCode::AccessDenied, 403);
    assert_eq!(admit_anonymous(&parts).unwrap().access_key_id(), None);
}

#[test]
fn row_3_a_wrong_secret_is_refused() {
    let mut client = get();
    client.secret = "another";
    let error = check_refused(
        &client.clone().sign(),
        ErrorCode::SignatureDoesNotMatch,
        403,
    );
    check_extra(&error, "AWSAccessKeyId", ACCESS_KEY_ID);
    assert!(error.extra.iter().all(|(_, value)| !value.contains(SECRET)));
    check_refused(&client.presign(), ErrorCode::SignatureDoesNotMatch, 403);
}

#[test]
fn row_4_sixteen_minutes_off_is_too_skewed() {
    for time in ["20130524T001600Z", "20130523T234400Z"] {
        let error = check_refused(&get().at(time).sign(), ErrorCode::RequestTimeTooSkewed, 403);
        check_extra(&error, "RequestTime", time);
        check_extra(&error, "ServerTime", "2013-05-24T00:00:00Z");
        check_extra(&error, "MaxAllowedSkewMilliseconds", "900000");
    }
    for time in ["20130524T001500Z", "20130523T234500Z"] {
        assert!(verify(&get().at(time).sign()).is_ok());
    }
}

#[test]
fn row_5_a_request_without_a_date_is_denied() {
    check_refused(
        &without_header(get().sign(), "x-amz-date"),
        ErrorCode::AccessDenied,
        403,
    );
    check_refused(
        &get().header("x-amz-date", "yesterday").sign(),
        ErrorCode::AccessDenied,
        403,
    );
}

#[test]
fn the_date_header_will_do() {
    assert!(verify(&get().header("date", "Fri, 24 May 2013 00:00:00 GMT").sign()).is_ok());
}

#[test]
fn row_7_the_scopes_day_is_that_of_the_request() {
    let mut client = get();
    client.credential = format!("{ACCESS_KEY_ID}/20130523/{REGION}/s3/aws4_request");
    check_refused(
        &client.clone().sign(),
        ErrorCode::AuthorizationHeaderMalformed,
        400,
    );
    check_refused(
        &client.presign(),
        ErrorCode::AuthorizationQueryParametersError,
        400,
    );
}

#[test]
fn row_8_a_wrong_region_names_the_right_one() {
    let mut client = get();
    client.credential = format!("{ACCESS_KEY_ID}/20130524/eu-west-9/s3/aws4_request");
    let error = check_refused(
        &client.clone().sign(),
        ErrorCode::AuthorizationHeaderMalformed,
        400,
    );
    check_extra(&error, "Region", REGION);
    let error = check_refused(
        &client.presign(),
        ErrorCode::AuthorizationQueryParametersError,
        400,
    );
    check_extra(&error, "Region", REGION);
}

#[test]
fn row_9_a_wrong_service_is_malformed() {
    let mut client = get();
    client.credential = format!("{ACCESS_KEY_ID}/20130524/{REGION}/ec2/aws4_request");
    check_refused(
        &client.clone().sign(),
        ErrorCode::AuthorizationHeaderMalformed,
        400,
    );
    check_refused(
        &client.presign(),
        ErrorCode::AuthorizationQueryParametersError,
        400,
    );
}

#[test]
fn row_11_an_authorization_that_is_no_scheme_is_an_invalid_argument() {
    for value in [
        "",
        "AWS4-HMAC-SHA256",
        "word",
        "Basic dXNlcjpwYXNz",
        "Bearer x",
        "aws4-hmac-sha256 a=b",
    ] {
        let parts = with_authorization(get().sign(), |_| value.to_owned());
        check_refused(&parts, ErrorCode::InvalidArgument, 400);
    }
    let mut parts = get().sign();
    parts.headers.insert(
        "authorization",
        http::HeaderValue::from_bytes(b"\xff x").unwrap(),
    );
    check_refused(&parts, ErrorCode::InvalidArgument, 400);
}

#[test]
fn row_12_version_2_is_refused() {
    let parts = with_authorization(get().sign(), |_| "AWS key:c2lnbmF0dXJl".to_owned());
    check_refused(&parts, ErrorCode::InvalidRequest, 400);
    let parts = Client::new("GET", "/b/k?AWSAccessKeyId=key&Signature=a&Expires=1").unsigned();
    check_refused(&parts, ErrorCode::InvalidRequest, 400);
}

#[test]
fn row_13_each_field_of_the_header_is_required_once() {
    for field in ["Credential", "SignedHeaders", "Signature"] {
        let remove = |value: String| {
            let (scheme, fields) = value.split_once(' ').unwrap();
            let kept: Vec<_> = fields
                .split(", ")
                .filter(|f| !f.starts_with(&format!("{field}=")))
                .collect();
            format!("{scheme} {}", kept.join(", "))
        };
        check_refused(
            &with_authorization(get().sign(), remove),
            ErrorCode::AuthorizationHeaderMalformed,
            400,
        );
        let twice = |value: String| format!("{value}, {field}=x");
        check_refused(
            &with_authorization(get().sign(), twice),
            ErrorCode::AuthorizationHeaderMalformed,
            400,
        );
    }
    let odd = with_authorization(get().sign(), |value| format!("{value}, Other=x"));
    check_refused(&odd, ErrorCode::AuthorizationHeaderMalformed, 400);
}

#[test]
fn fields_may_stand_in_any_order_and_without_blanks() {
    let reorder = |value: String| {
        let (scheme, fields) = value.split_once(' ').unwrap();
        let mut fields: Vec<_> = fields.split(", ").collect();
        fields.reverse();
        format!("{scheme} {}", fields.join(","))
    };
    assert!(verify(&with_authorization(get().sign(), reorder)).is_ok());
}

#[test]
fn row_15_two_mechanisms_are_one_too_many() {
    let header = get().sign();
    let mut both = get().presign();
    both.headers = header.headers.clone();
    check_refused(&both, ErrorCode::InvalidArgument, 400);
    let v2 = with_uri(header.clone(), |uri| format!("{uri}?AWSAccessKeyId=a"));
    check_refused(&v2, ErrorCode::InvalidArgument, 400);
    let twice = with_header(
        header.clone(),
        "authorization",
        header.headers["authorization"].to_str().unwrap(),
    );
    check_refused(&twice, ErrorCode::InvalidArgument, 400);
}

#[test]
fn row_16_the_host_has_to_be_signed() {
    let mut client = get();
    client.signed_headers = Some("x-amz-content-sha256;x-amz-date".to_owned());
    let error = check_refused(&client.sign(), ErrorCode::AccessDenied, 403);
    check_extra(&error, "HeadersNotSigned", "host");
}

#[test]
fn row_17_an_unsigned_amz_header_is_denied_by_name() {
    for name in [
        "x-amz-meta-a",
        "x-amz-acl",
        "x-amz-tagging",
        "x-amz-storage-class",
        "x-amz-server-side-encryption",
        "x-amz-object-lock-mode",
        "x-amz-website-redirect-location",
        "x-amz-copy-source",
    ] {
        let error = check_refused(
            &with_header(put().sign(), name, "v"),
            ErrorCode::AccessDenied,
            403,
        );
        check_extra(&error, "HeadersNotSigned", name);
        assert!(verify(&put().header(name, "v").sign()).is_ok());
    }

    let two = with_header(
        with_header(put().sign(), "x-amz-meta-b", "v"),
        "x-amz-acl",
        "v",
    );
    check_extra(
        &check_refused(&two, ErrorCode::AccessDenied, 403),
        "HeadersNotSigned",
        "x-amz-acl, x-amz-meta-b",
    );
}

/// The value of `x-amz-content-sha256` is part of the canonical request, even if `SignedHeaders` does not list it.
#[test]
fn an_unsigned_payload_header_is_covered_all_the_same() {
    let mut client = put();
    client.signed_headers = Some("host;x-amz-date".to_owned());
    let mut parts = client.sign();
    assert!(verify(&parts).is_ok());
    parts
        .headers
        .insert("x-amz-content-sha256", EMPTY_SHA256.parse().unwrap());
    check_refused(&parts, ErrorCode::SignatureDoesNotMatch, 403);
}

#[test]
fn row_19_unsigned_ordinary_headers_are_accepted() {
    for name in [
        "range",
        "if-match",
        "content-type",
        "x-amzn-trace-id",
        "x-amz-cf-id",
    ] {
        assert!(
            verify(&with_header(get().sign(), name, "v")).is_ok(),
            "{name}"
        );
        assert!(
            verify(&with_header(get().presign(), name, "v")).is_ok(),
            "{name}"
        );
    }
}

#[test]
fn a_tab_in_a_value_is_signed_as_a_tab_or_as_a_blank() {
    let sent = "a \t b";
    for (signed, is_right) in [(sent, true), ("a b", true), ("a  b", true), ("ab", false)] {
        let mut parts = put().header("x-amz-meta-a", signed).sign();
        parts.headers.insert("x-amz-meta-a", sent.parse().unwrap());
        assert_eq!(verify(&parts).is_ok(), is_right, "{signed:?}");
    }
}

#[test]
fn row_20_a_signed_header_that_is_absent_does_not_match() {
    let parts = without_header(get().header("range", "bytes=0-1").sign(), "range");
    check_refused(&parts, ErrorCode::SignatureDoesNotMatch, 403);
}

#[test]
fn row_21_a_list_of_signed_headers_has_one_spelling() {
    let thousand: Vec<_> = (1000..2000).map(|i| format!("h{i}")).collect();
    for list in [
        "x-amz-date;x-amz-content-sha256;host",
        "host;host;x-amz-content-sha256;x-amz-date",
        "Host;x-amz-content-sha256;x-amz-date",
        "",
        ";",
        "host;;x-amz-date",
        "h\u{f6}st",
        &thousand.join(";"),
    ] {
        let swap = |value: String| {
            value.replace(
                "SignedHeaders=host;x-amz-content-sha256;x-amz-date",
                &format!("SignedHeaders={list}"),
            )
        };
        let mut parts = get().sign();
        let value = swap(parts.headers["authorization"].to_str().unwrap().to_owned());
        let value = http::HeaderValue::from_bytes(value.as_bytes()).unwrap();
        let expected = if value.to_str().is_ok() {
            ErrorCode::AuthorizationHeaderMalformed
        } else {
            ErrorCode::InvalidArgument
        };
        parts.headers.insert("authorization", value);
        check_refused(&parts, expected, 400);
    }
}

#[test]
fn row_23_the_host_is_signed_as_sent() {
    let mut client = get();
    client.headers[0].1 = "s3.example.com".to_owned();
    let mut parts = client.sign();
    assert!(verify(&parts).is_ok());
    parts
        .headers
        .insert("host", "other.example.com".parse().unwrap());
    check_refused(&parts, ErrorCode::SignatureDoesNotMatch, 403);
}

#[test]
fn row_25_a_wrong_secret_outranks_headers_that_claim_trust() {
    let mut client = get();
    client.secret = "another";
    let mut parts = client.sign();
    for name in [
        "x-amz-security-token",
        "x-amz-user",
        "x-internal-token",
        "aws-principalarn",
    ] {
        parts = with_header(parts, name, "root");
    }
    check_refused(&parts, ErrorCode::SignatureDoesNotMatch, 403);
}

#[test]
fn row_28_a_signature_is_64_hex_digits() {
    let long = "a".repeat(10_240);
    for make in [
        |s: &str| s[1..].to_owned(),
        |s: &str| format!("{s}ab"),
        |_: &str| String::new(),
        |_: &str| "z".repeat(64),
    ] {
        let change = |value: String| {
            let (head, signature) = value.split_once("Signature=").unwrap();
            format!("{head}Signature={}", make(signature))
        };
        check_refused(
            &with_authorization(get().sign(), change),
            ErrorCode::SignatureDoesNotMatch,
            403,
        );
    }

    let change = |value: String| {
        format!(
            "{}Signature={long}",
            value.split_once("Signature=").unwrap().0
        )
    };
    check_refused(
        &with_authorization(get().sign(), change),
        ErrorCode::SignatureDoesNotMatch,
        403,
    );

    let upper = |value: String| {
        let (head, signature) = value.split_once("Signature=").unwrap();
        format!("{head}Signature={}", signature.to_ascii_uppercase())
    };
    assert!(verify(&with_authorization(get().sign(), upper)).is_ok());
}

#[test]
fn row_88_broken_percent_encoding_is_an_invalid_uri() {
    let broken = |parts| with_uri(parts, |_| "/bucket/a%ZZ".to_owned());
    check_refused(&broken(get().sign()), ErrorCode::InvalidURI, 400);
}

#[test]
fn a_signing_key_is_remembered_per_secret_day_and_region() {
    let verifier = Verifier::new(REGION);
    let parts = get().sign();
    let auth = parse(&parts).unwrap();
    for _ in 0..2 {
        assert!(verifier.verify(&auth, &parts, SECRET, now()).is_ok());
        assert!(verifier.verify(&auth, &parts, "another", now()).is_err());
    }
    let later = get().at("20130525T000000Z").sign();
    let auth = parse(&later).unwrap();
    assert!(
        verifier
            .verify(&auth, &later, SECRET, seconds_later(86_400))
            .is_ok()
    );
}

proptest! {
    #[test]
    fn any_authorization_is_judged(value in proptest::collection::vec(any::<u8>(), 0..200)) {
        if let Ok(value) = http::HeaderValue::from_bytes(&value) {
            let mut parts = get().sign();
            parts.headers.insert("authorization", value);
            prop_assert!(verify(&parts).is_err());
        }
    }

    #[test]
    fn any_fields_are_judged(credential in ".{0,40}", signed in ".{0,40}", signature in ".{0,70}") {
        let value = format!("AWS4-HMAC-SHA256 Credential={credential},SignedHeaders={signed},Signature={signature}");
        if let Ok(value) = http::HeaderValue::from_bytes(value.as_bytes()) {
            let mut parts = get().sign();
            parts.headers.insert("authorization", value);
            prop_assert!(verify(&parts).is_err());
        }
    }

    #[test]
    fn any_query_is_judged(query in "(X-Amz-(Algorithm|Credential|Date|Expires|Signature|SignedHeaders)=[a-zA-Z0-9%/;-]{0,30}&){0,7}") {
        if let Ok(uri) = format!("/b/k?{query}").parse() {
            let mut parts = Client::new("GET", "/").unsigned();
            parts.uri = uri;
            prop_assert!(verify(&parts).is_err());
        }
    }
}

#[test]
fn a_request_to_iam_is_signed_for_it_with_the_hash_of_its_body() {
    use sha2::{Digest as _, Sha256};
    let body = b"Action=ListUsers&Version=2010-05-08";
    let hash: [u8; 32] = Sha256::digest(body).into();
    let mut client = Client::new("POST", "/").payload(&hex::encode(hash));
    // IAM is global, so any region is accepted.
    client.credential = client.credential.replace("us-east-1/s3", "aws-global/iam");
    let mut parts = client.sign();
    let service = super::other_service(&parts);
    assert_eq!(service, Some(super::Service::Iam));

    let verify = |parts: &http::request::Parts, service, hash| {
        let auth = super::parse_for(service, parts, hash)?;
        let verifier = super::Verifier::new("us-east-1");
        verifier.verify(
            &auth,
            parts,
            super::test_signer::SECRET,
            super::test_signer::now(),
        )
    };
    assert!(verify(&parts, super::Service::Iam, hash).is_ok());
    assert!(verify(&parts, super::Service::Iam, [0; 32]).is_err());
    assert!(verify(&parts, super::Service::Sts, hash).is_err());

    // A request that is signed for IAM is not valid for S3.
    assert!(super::parse(&parts).is_err());
    parts.headers.remove("authorization");
    assert!(verify(&parts, super::Service::Iam, hash).is_err());
}
