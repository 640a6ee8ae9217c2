//! Checks that the verifier accepts every request that the AWS SDK's signer produces.

use super::*;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation,
    SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use std::time::Duration;

fn signed(
    method: &str,
    uri: &str,
    headers: &[(String, String)],
    location: SignatureLocation,
) -> Parts {
    let mut settings = SigningSettings::default();
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    settings.payload_checksum_kind = match location {
        SignatureLocation::QueryParams => PayloadChecksumKind::NoHeader,
        _ => PayloadChecksumKind::XAmzSha256,
    };
    settings.expires_in =
        matches!(location, SignatureLocation::QueryParams).then_some(Duration::from_secs(600));
    settings.signature_location = location;
    let identity = Credentials::new(ACCESS_KEY_ID, SECRET, None, None, "test").into();
    let params = SigningParams::builder()
        .identity(&identity)
        .region(REGION)
        .name("s3")
        .time(now())
        .settings(settings)
        .build()
        .unwrap()
        .into();

    let mut builder = http::Request::builder()
        .method(method)
        .uri(format!("http://s3.example.com{uri}"));
    for (name, value) in headers {
        builder = builder.header(name, value);
    }
    let mut request = builder.body(()).unwrap();

    let lines = headers
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let signable = SignableRequest::new(
        method,
        request.uri().to_string(),
        lines,
        SignableBody::UnsignedPayload,
    )
    .unwrap();
    let (instructions, _) = sign(signable, &params).unwrap().into_parts();
    instructions.apply_to_request_http1x(&mut request);

    // On the wire, the URI has only the path and the query, and the host is a header.
    let mut parts = request.into_parts().0;
    parts
        .headers
        .insert("host", "s3.example.com".parse().unwrap());
    with_uri(parts, |uri| {
        uri.trim_start_matches("http://s3.example.com").to_owned()
    })
}

fn encoded(bytes: &[u8], keep_slash: bool) -> String {
    let mut out = String::new();
    crate::percent::encode(&mut out, bytes, keep_slash);
    out
}

fn requests() -> impl Strategy<Value = (String, String, Vec<(String, String)>)> {
    let text = proptest::collection::vec(any::<u8>(), 0..12);
    let queries = proptest::collection::vec(("[a-z][a-zA-Z0-9.\u{e9} -]{0,8}", ".{0,8}"), 0..4);
    let headers =
        proptest::collection::btree_map("x-amz-meta-[a-z]{1,4}", "[!-~]([ -~]{0,12}[!-~])?", 0..4);
    ("GET|PUT|DELETE|HEAD|POST", text, queries, headers).prop_map(
        |(method, key, query, headers)| {
            let query: Vec<String> = query
                .iter()
                .map(|(n, v)| {
                    format!(
                        "{}={}",
                        encoded(n.as_bytes(), false),
                        encoded(v.as_bytes(), false)
                    )
                })
                .collect();
            let mut uri = format!("/bucket/k{}", encoded(&key, true));
            if !query.is_empty() {
                uri = format!("{uri}?{}", query.join("&"));
            }
            (method, uri, headers.into_iter().collect())
        },
    )
}

proptest! {
    #[test]
    fn header_signatures_are_accepted((method, uri, headers) in requests()) {
        let parts = signed(&method, &uri, &headers, SignatureLocation::Headers);
        let verified = verify(&parts);
        prop_assert!(verified.is_ok(), "{:?}\n{:?}", parts, verified.err());
    }

    #[test]
    fn presigned_urls_are_accepted((method, uri, headers) in requests()) {
        let parts = signed(&method, &uri, &headers, SignatureLocation::QueryParams);
        let verified = verify(&parts);
        prop_assert!(verified.is_ok(), "{:?}\n{:?}", parts, verified.err());
    }
}
