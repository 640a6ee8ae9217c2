//! Tests of Signature Version 2, based on AWS's example requests and their published signatures
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/RESTAuthentication.html>).

use super::super::parse::parse;
use super::super::verify::{VerifiedRequest, Verifier};
use super::*;
use std::time::{Duration, UNIX_EPOCH};

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
/// Tue, 27 Mar 2007 19:36:42 +0000.
const NOW_S: u64 = 1_175_024_202;

fn request(method: &str, uri: &str, headers: &[(&'static str, &str)]) -> Parts {
    let mut request = http::Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(()).unwrap().into_parts().0
}

fn verify_at(parts: &Parts, now_s: u64) -> Result<VerifiedRequest, ErrorCode> {
    let verifier = Verifier::new("us-east-1")
        .allowing_version_2(vec!["s3.us-west-1.amazonaws.com".to_owned()]);
    let now = UNIX_EPOCH + Duration::from_secs(now_s);
    let verified = parse(parts).and_then(|auth| verifier.verify(&auth, parts, SECRET, now));
    verified.map_err(|error| error.code)
}

fn code(parts: &Parts, now_s: u64) -> Option<ErrorCode> {
    verify_at(parts, now_s).err()
}

const HOST_OF_BUCKET: (&str, &str) = ("host", "awsexamplebucket1.s3.us-west-1.amazonaws.com");

fn get(uri: &str, signature: &str) -> Parts {
    let authorization = format!("AWS AKIAIOSFODNN7EXAMPLE:{signature}");
    let date = ("date", "Tue, 27 Mar 2007 19:36:42 +0000");
    request(
        "GET",
        uri,
        &[HOST_OF_BUCKET, date, ("authorization", &authorization)],
    )
}

#[test]
fn the_documented_requests_are_signed() {
    let object = get("/photos/puppy.jpg", "qgk2+6Sv9/oM7G3qLEjTH1a1l1g=");
    let verified = verify_at(&object, NOW_S).unwrap();
    assert_eq!(verified.access_key_id(), Some("AKIAIOSFODNN7EXAMPLE"));
    assert!(!verified.is_presigned());
    // Version 2 does not sign the parameters of a listing.
    let list = get(
        "/?prefix=photos&max-keys=50",
        &sign("GET\n\n\nTue, 27 Mar 2007 19:36:42 +0000\n/awsexamplebucket1/"),
    );
    assert_eq!(code(&list, NOW_S), None);
    assert_eq!(
        code(&object, NOW_S + 1000),
        Some(ErrorCode::RequestTimeTooSkewed)
    );
    let other = get("/photos/kitten.jpg", "qgk2+6Sv9/oM7G3qLEjTH1a1l1g=");
    assert_eq!(code(&other, NOW_S), Some(ErrorCode::SignatureDoesNotMatch));
    let sub_resource = get("/photos/puppy.jpg?acl", "qgk2+6Sv9/oM7G3qLEjTH1a1l1g=");
    assert_eq!(
        code(&sub_resource, NOW_S),
        Some(ErrorCode::SignatureDoesNotMatch)
    );
}

fn sign(text: &str) -> String {
    let mut mac = Hmac::<Sha1>::new_from_slice(SECRET.as_bytes()).unwrap();
    mac.update(text.as_bytes());
    BASE64.encode(mac.finalize().into_bytes())
}

fn presigned(method: &str, uri: &str, text: &str, expires: &str) -> Parts {
    let sign = sign(text)
        .replace('+', "%2B")
        .replace('/', "%2F")
        .replace('=', "%3D");
    let join = if uri.contains('?') { '&' } else { '?' };
    let uri = format!("{uri}{join}AWSAccessKeyId=AK&Expires={expires}&Signature={sign}");
    request(method, &uri, &[("host", "localhost:9000")])
}

#[test]
fn a_presigned_url_means_one_thing_until_it_ends() {
    let expires = "1175024300";
    let text = format!("PUT\n\n\n{expires}\nx-amz-meta-a:b\n/bkt/k");
    let url = |uri: &str| presigned("PUT", uri, &text, expires);
    let good = url("/bkt/k?x-amz-meta-a=b");
    assert!(verify_at(&good, NOW_S).unwrap().is_presigned());
    assert_eq!(code(&good, 1_175_024_301), Some(ErrorCode::AccessDenied));

    for (uri, owed) in [
        ("/bkt/k", ErrorCode::SignatureDoesNotMatch),
        ("/bkt/k?x-amz-meta-a=c", ErrorCode::SignatureDoesNotMatch),
        (
            "/bkt/k?x-amz-meta-a=b&x-amz-acl=private",
            ErrorCode::SignatureDoesNotMatch,
        ),
        (
            "/bkt/k?x-amz-meta-a=b&tagging",
            ErrorCode::SignatureDoesNotMatch,
        ),
        ("/bkt/k?x-amz-meta-a=b&retention", ErrorCode::AccessDenied),
        ("/bkt/k?x-amz-meta-a=b&legal-hold=", ErrorCode::AccessDenied),
    ] {
        assert_eq!(code(&url(uri), NOW_S), Some(owed), "{uri}");
    }

    let never = presigned("PUT", "/bkt/k", "PUT\n\n\nsoon\n/bkt/k", "soon");
    assert_eq!(code(&never, NOW_S), Some(ErrorCode::AccessDenied));
}

/// boto3 signs the session token as a header, and then moves it into the query.
#[test]
fn a_presigned_url_has_its_session_token_signed() {
    let expires = "1175024300";
    let text = format!("GET\n\n\n{expires}\nx-amz-security-token:a/b=\n/bkt/k");
    let url = |uri: &str| code(&presigned("GET", uri, &text, expires), NOW_S);
    assert_eq!(url("/bkt/k?x-amz-security-token=a%2Fb%3D"), None);
    let refused = Some(ErrorCode::SignatureDoesNotMatch);
    assert_eq!(url("/bkt/k?x-amz-security-token=other"), refused);
    assert_eq!(url("/bkt/k"), refused);
}

#[test]
fn a_bucket_is_signed_with_a_slash_behind_it() {
    let text = "GET\n\n\n1175024300\n/bkt/?uploads";
    let parts = presigned("GET", "/bkt?uploads", text, "1175024300");
    assert_eq!(code(&parts, NOW_S), None);
}

#[test]
fn row_12_it_has_to_be_allowed() {
    let parts = presigned("GET", "/bkt/k", "GET\n\n\n1175024300\n/bkt/k", "1175024300");
    let now = UNIX_EPOCH + Duration::from_secs(NOW_S);
    let refused = Verifier::new("us-east-1").verify(&parse(&parts).unwrap(), &parts, SECRET, now);
    let refused = refused.err().unwrap();
    assert_eq!(refused.code, ErrorCode::InvalidRequest);
    assert!(refused.message.contains("--allow-signature-v2"));
}

#[test]
fn parameters_may_be_signed_as_real_clients_spell_them() {
    for (sent, signed, is_accepted) in [
        ("location=", "?location", true),
        ("location=", "?location=", true),
        ("location=", "", false),
        ("object-lock=", "?object-lock", true),
        ("object-lock=", "", true),
        ("encryption=", "?encryption", true),
        ("retention=&versionId=1", "?retention&versionId=1", true),
        ("legal-hold=", "?retention", false),
        ("versionId=1", "?versionId", false),
    ] {
        let text = format!("GET\n\n\nTue, 27 Mar 2007 19:36:42 +0000\n/awsexamplebucket1/{signed}");
        let refusal = code(&get(&format!("/?{sent}"), &sign(&text)), NOW_S);
        assert_eq!(refusal.is_none(), is_accepted, "{sent} as {signed}");
    }
    let text = "GET\n\n\n1175024300\n/bkt/";
    let url = presigned("GET", "/bkt/?object-lock", text, "1175024300");
    assert_eq!(code(&url, NOW_S), Some(ErrorCode::SignatureDoesNotMatch));
}

#[test]
fn a_lock_configuration_needs_its_parameter_or_its_body_signed() {
    let date = "Tue, 27 Mar 2007 19:36:42 +0000";
    for (md5, refusal) in [
        ("", Some(ErrorCode::SignatureDoesNotMatch)),
        ("1B2M2Y8AsgTpgAmY7PhCfg==", None),
    ] {
        let signature = sign(&format!("PUT\n{md5}\n\n{date}\n/bkt/"));
        let authorization = format!("AWS AKIAIOSFODNN7EXAMPLE:{signature}");
        let headers = [
            ("date", date),
            ("content-md5", md5),
            ("authorization", authorization.as_str()),
        ];
        let sent = request("PUT", "/bkt/?object-lock=", &headers);
        assert_eq!(code(&sent, NOW_S), refusal);
    }
}
