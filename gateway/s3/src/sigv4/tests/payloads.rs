//! Tests of `x-amz-content-sha256`, which says how a request's body is encoded and signed. A test named `row_N_...` covers row N
//! of the tables in `compat-tests/hostile/README.md`.

use super::*;

#[test]
fn row_29_the_payload_header_is_required() {
    let parts = Client::new("GET", "/bucket/key").sign();
    let error = check_refused(&parts, ErrorCode::InvalidRequest, 400);
    assert_eq!(
        error.message,
        "Missing required header for this request: x-amz-content-sha256"
    );
}

#[test]
fn rows_32_and_33_an_unsigned_payload_is_a_signed_request() {
    for payload in ["UNSIGNED-PAYLOAD", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"] {
        let mut client = Client::new("PUT", "/bucket/key").payload(payload);
        assert!(verify(&client.clone().sign()).is_ok());
        client.secret = "another";
        check_refused(&client.sign(), ErrorCode::SignatureDoesNotMatch, 403);
    }
}

#[test]
fn row_35_streaming_is_for_uploads_only() {
    for payload in [
        "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
        "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
        "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
    ] {
        for method in ["GET", "DELETE", "POST", "HEAD"] {
            let parts = Client::new(method, "/bucket/key").payload(payload).sign();
            check_refused(&parts, ErrorCode::InvalidRequest, 400);
        }
        let verified = verify(&Client::new("PUT", "/bucket").payload(payload).sign()).unwrap();
        assert_eq!(
            verified.refuse_streaming().unwrap_err().code,
            ErrorCode::InvalidRequest
        );
    }
    assert!(verify(&put().sign()).unwrap().refuse_streaming().is_ok());
}

#[test]
fn row_36_signed_chunks_need_a_seed() {
    for payload in [
        "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
        "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
    ] {
        let client = Client::new("PUT", "/bucket/key").payload(payload);
        let error = admit_anonymous(&client.unsigned()).err().unwrap();
        assert_eq!(
            (error.code, error.status()),
            (ErrorCode::InvalidRequest, 400)
        );
        check_refused(&client.presign(), ErrorCode::InvalidRequest, 400);
    }
}

#[test]
fn row_37_version_4a_is_not_implemented() {
    for payload in [
        "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD",
        "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD-TRAILER",
    ] {
        check_refused(
            &Client::new("PUT", "/b/k").payload(payload).sign(),
            ErrorCode::NotImplemented,
            501,
        );
    }
    let parts = with_authorization(get().sign(), |v| {
        v.replace("AWS4-HMAC-SHA256", "AWS4-ECDSA-P256-SHA256")
    });
    check_refused(&parts, ErrorCode::NotImplemented, 501);
}

#[test]
fn other_payload_words_are_invalid() {
    for payload in [
        "",
        "unsigned-payload",
        "STREAMING-OTHER",
        &EMPTY_SHA256[1..],
    ] {
        check_refused(
            &Client::new("PUT", "/b/k").payload(payload).sign(),
            ErrorCode::InvalidArgument,
            400,
        );
    }
}
