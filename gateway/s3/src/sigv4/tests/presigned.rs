//! Tests of valid and invalid presigned URLs. A test named `row_N_...` covers row N of the tables in
//! `compat-tests/hostile/README.md`.

use super::*;

#[test]
fn row_57_a_url_lives_a_week_at_most() {
    for expires in ["604801", "0", "-1", "+5", "1e3", "", "99999999999999999999"] {
        let mut client = get();
        client.expires = expires.to_owned();
        check_refused(
            &client.presign(),
            ErrorCode::AuthorizationQueryParametersError,
            400,
        );
    }
    let mut client = get();
    client.expires = "604800".to_owned();
    assert!(verify(&client.presign()).is_ok());
}

#[test]
fn row_59_an_expired_url_is_denied() {
    for method in ["GET", "PUT"] {
        let parts = Client::new(method, "/bucket/key").presign();
        assert!(verify_at(&parts, seconds_later(3600)).is_ok());
        let error = verify_at(&parts, seconds_later(3601)).err().unwrap();
        assert_eq!((error.code, error.status()), (ErrorCode::AccessDenied, 403));
        assert_eq!(error.message, "Request has expired");
        check_extra(&error, "Expires", "2013-05-24T01:00:00Z");
        check_extra(&error, "ServerTime", "2013-05-24T01:00:01Z");
    }
}

#[test]
fn row_60_a_url_from_the_future_is_denied() {
    check_refused(
        &get().at("20130524T010000Z").presign(),
        ErrorCode::AccessDenied,
        403,
    );
    assert!(verify(&get().at("20130524T001400Z").presign()).is_ok());
}

#[test]
fn row_61_all_six_parameters_are_required() {
    for name in [
        "X-Amz-Algorithm",
        "X-Amz-Credential",
        "X-Amz-Date",
        "X-Amz-Expires",
        "X-Amz-SignedHeaders",
        "X-Amz-Signature",
    ] {
        let remove = |uri: String| {
            let (path, query) = uri.split_once('?').unwrap();
            let kept: Vec<_> = query
                .split('&')
                .filter(|p| !p.starts_with(&format!("{name}=")))
                .collect();
            format!("{path}?{}", kept.join("&"))
        };
        let parts = with_uri(get().presign(), remove);
        check_refused(&parts, ErrorCode::AuthorizationQueryParametersError, 400);
    }
    let other = with_uri(get().presign(), |uri| {
        uri.replace("AWS4-HMAC-SHA256", "MD5")
    });
    check_refused(&other, ErrorCode::AuthorizationQueryParametersError, 400);
}

#[test]
fn row_63_a_second_parameter_does_not_revive_a_url() {
    for extra in [
        "X-Amz-Expires=604800",
        "X-Amz-Signature=00",
        "X-Amz-Credential=a",
        "x-amz-expires=604800",
    ] {
        let behind = with_uri(get().presign(), |uri| format!("{uri}&{extra}"));
        check_refused(&behind, ErrorCode::SignatureDoesNotMatch, 403);
        let before = with_uri(get().presign(), |uri| {
            uri.replacen('?', &format!("?{extra}&"), 1)
        });
        check_refused(&before, ErrorCode::SignatureDoesNotMatch, 403);
    }
}

#[test]
fn row_64_a_url_is_good_for_its_method_key_and_query_only() {
    let mut deleting = get().presign();
    deleting.method = http::Method::DELETE;
    check_refused(&deleting, ErrorCode::SignatureDoesNotMatch, 403);
    let other_key = with_uri(get().presign(), |uri| uri.replace("/key", "/other"));
    check_refused(&other_key, ErrorCode::SignatureDoesNotMatch, 403);
    for extra in [
        "versionId=1",
        "response-content-type=text%2Fhtml",
        "unknown",
        "uploads=",
    ] {
        let more = with_uri(get().presign(), |uri| format!("{uri}&{extra}"));
        check_refused(&more, ErrorCode::SignatureDoesNotMatch, 403);
    }
}

#[test]
fn row_65_a_url_gains_no_meaning_by_unsigned_headers() {
    for name in ["x-amz-copy-source", "x-amz-acl", "x-amz-meta-a"] {
        let parts = with_header(Client::new("PUT", "/bucket/key").presign(), name, "v");
        let error = check_refused(&parts, ErrorCode::AccessDenied, 403);
        check_extra(&error, "HeadersNotSigned", name);
    }
}

#[test]
fn a_url_must_sign_the_algorithm_of_sse_c_but_not_the_key() {
    const ALGORITHM: &str = "x-amz-server-side-encryption-customer-algorithm";
    let with_key = |parts| {
        let parts = with_header(parts, crate::encryption::CUSTOMER_KEY, "key");
        with_header(parts, crate::encryption::CUSTOMER_KEY_MD5, "md5")
    };
    let client = get().header(ALGORITHM, "AES256");
    assert!(verify(&with_key(client.clone().presign())).is_ok());
    check_refused(&with_key(client.sign()), ErrorCode::AccessDenied, 403);
    let parts = with_key(with_header(get().presign(), ALGORITHM, "AES256"));
    let error = check_refused(&parts, ErrorCode::AccessDenied, 403);
    check_extra(&error, "HeadersNotSigned", ALGORITHM);
}

#[test]
fn a_signed_header_may_stand_in_the_query_of_a_url_alone() {
    let client = Client::new("PUT", "/bucket/key?X-Amz-Acl=private&x-amz-meta-a=b%20%20c")
        .header("x-amz-acl", "private")
        .header("x-amz-meta-a", "b  c");
    let url = without_header(
        without_header(client.clone().presign(), "x-amz-acl"),
        "x-amz-meta-a",
    );
    assert!(verify(&url).is_ok());
    for other in [
        with_header(url.clone(), "x-amz-acl", "public-read"),
        with_uri(url, |uri| uri.replace("=private", "=public-read")),
        // Only in a presigned URL can a query parameter stand in for a signed header.
        without_header(client.payload("UNSIGNED-PAYLOAD").sign(), "x-amz-acl"),
    ] {
        check_refused(&other, ErrorCode::SignatureDoesNotMatch, 403);
    }
}

#[test]
fn a_presigned_body_is_unsigned_unless_it_says_otherwise() {
    let verified = verify(&Client::new("PUT", "/bucket/key").presign()).unwrap();
    assert!(matches!(verified.payload(), PayloadMode::Unsigned));
    let verified = verify(&get().presign()).unwrap();
    assert!(matches!(verified.payload(), PayloadMode::Hash(_)));
    let hoisted = Client::new("PUT", "/bucket/key?X-Amz-Content-Sha256=UNSIGNED-PAYLOAD").presign();
    assert!(matches!(
        verify(&hoisted).unwrap().payload(),
        PayloadMode::Unsigned
    ));
}

#[test]
fn row_67_the_key_id_is_known_before_anything_is_proven() {
    assert_eq!(
        parse(&get().presign()).unwrap().access_key_id(),
        Some(ACCESS_KEY_ID)
    );
}
