//! Tests of signed requests that a proxy has changed. Harmless changes must be accepted, and other changes must give a helpful
//! error.

use super::*;
use crate::operation::Operation;

#[test]
fn headers_about_the_connection_may_be_removed() {
    let headers = [
        ("accept-encoding", "identity"),
        ("connection", "Keep-Alive"),
        ("content-length", "0"),
        ("expect", "100-continue"),
        ("transfer-encoding", "chunked"),
    ];
    for subset in 0..1 << headers.len() {
        let chosen = (0..headers.len()).filter(|i| subset & (1 << i) != 0);
        let chosen: Vec<_> = chosen.map(|i| headers[i]).collect();
        let client = chosen
            .iter()
            .fold(put(), |it, (name, value)| it.header(name, value));
        for parts in [client.clone().sign(), client.presign()] {
            let parts = chosen
                .iter()
                .fold(parts, |it, (name, _)| without_header(it, name));
            assert!(verify(&parts).is_ok(), "{chosen:?}");
        }
    }
}

#[test]
fn only_changes_without_meaning_keep_a_signature() {
    for (name, signed, arrived, is_accepted) in [
        ("accept-encoding", "identity", "gzip, br", true),
        ("connection", "keep-alive", "close", true),
        ("host", "a.lan", "a.lan:443", true),
        ("host", "a.lan:80", "a.lan", true),
        ("host", "[::1]:443", "[::1]", true),
        ("host", "a.lan:9000", "a.lan", false),
        ("host", "a.lan:80", "a.lan:443", false),
        ("host", "a.lan", "b.a.lan", false),
        ("content-length", "0", "5", false),
        ("x-amz-meta-a", "1,2", "1, 2", false),
    ] {
        let mut client = put();
        client.headers.retain(|(known, _)| *known != name);
        let parts = without_header(client.header(name, signed).sign(), name);
        let parts = with_header(
            with_header(parts, name, arrived),
            "x-forwarded-host",
            signed,
        );
        assert_eq!(verify(&parts).is_ok(), is_accepted, "{signed} {arrived}");
    }
}

#[test]
fn a_signed_length_still_limits_the_body() {
    let lost = |length| {
        without_header(
            put().header("content-length", length).presign(),
            "content-length",
        )
    };
    check_refused(&lost("5"), ErrorCode::SignatureDoesNotMatch, 403);
    let chunked = with_header(lost("0"), "transfer-encoding", "chunked");
    check_refused(&chunked, ErrorCode::SignatureDoesNotMatch, 403);
}

#[test]
fn a_header_that_was_signed_as_empty_may_be_absent() {
    for name in ["content-md5", "content-type", "x-amz-acl"] {
        let lost = |value| without_header(put().header(name, value).sign(), name);
        assert!(verify(&lost("")).is_ok(), "{name}");
        check_refused(&lost("a"), ErrorCode::SignatureDoesNotMatch, 403);
    }
}

#[test]
fn the_error_names_every_missing_header() {
    let parts = put()
        .header("if-match", "a")
        .header("x-amz-meta-a_b", "c")
        .sign();
    let parts = without_header(without_header(parts, "if-match"), "x-amz-meta-a_b");
    let error = check_refused(&parts, ErrorCode::SignatureDoesNotMatch, 403);
    assert!(error.message.contains("if-match, x-amz-meta-a_b. nginx"));
    assert!(error.to_xml("", "", "").contains("x-amz-meta-a_b:"));
}

#[test]
fn the_error_repeats_no_secret() {
    let mut client = Client::new("GET", "/bucket/key?a=visible&X-Amz-Security-Token=hidden")
        .header("cookie", "a=hidden&b=hidden")
        .header("x-amz-security-token", "hidden")
        .header(crate::encryption::CUSTOMER_KEY, "hidden");
    client.secret = "another";
    let error = check_refused(&client.presign(), ErrorCode::SignatureDoesNotMatch, 403);
    let xml = error.to_xml("", "", "");
    assert!(
        xml.contains("a=visible") && !xml.contains("hidden"),
        "{xml}"
    );
}

#[test]
fn a_client_need_not_know_the_region_to_ask_for_it() {
    for (region, operation, is_accepted) in [
        ("us-east-1", Operation::GetBucketLocation, true),
        ("auto", Operation::GetBucketLocation, true),
        ("us-east-1", Operation::ListBuckets, true),
        ("us-east-1", Operation::CreateBucket, true),
        ("auto", Operation::CreateBucket, false),
        ("us-east-1", Operation::HeadBucket, false),
        ("", Operation::GetObject, false),
    ] {
        let mut client = get();
        client.credential = client.credential.replace(REGION, region);
        let parts = client.sign();
        let auth = parse(&parts).unwrap();
        let verifier = Verifier::new("eu-west-1");
        let verified = verifier.verify_for(Some(operation), &auth, &parts, SECRET, now());
        assert_eq!(verified.is_ok(), is_accepted, "{region} {operation:?}");
        if let Err(error) = verified {
            check_extra(&error, "Region", "eu-west-1");
        }
        let lenient = verifier.allowing_any_region();
        assert!(lenient.verify(&auth, &parts, SECRET, now()).is_ok());
    }
}
