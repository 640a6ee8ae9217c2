//! Signs requests with Signature Version 4.

use crate::error::ApiError;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation,
    SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use axum::http::Request;
use ringfort_catalog::AccessKey;
use ringfort_s3::percent::encoded;
use std::time::{Duration, UNIX_EPOCH};

/// The canonical path of an object.
pub(super) fn object_path(bucket: &str, key: impl AsRef<[u8]>) -> String {
    format!("/{}/{}", encoded(bucket), encoded(key).replace("%2F", "/"))
}

/// What to sign.
#[derive(Clone, Copy)]
pub(super) enum Mode<'a> {
    /// An S3 request, without its body.
    S3,
    /// An IAM request with this form.
    Iam(&'a [u8]),
    /// An S3 URL.
    Presigned {
        lifetime: Duration,
        sts_token: Option<&'a str>,
    },
}

pub(super) fn sign_request<B>(
    request: &mut Request<B>,
    mode: Mode<'_>,
    key: &AccessKey,
    region: &str,
    now_ms: u64,
) -> Result<(), ApiError> {
    let mut settings = SigningSettings::default();
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    let (service, body, token) = match mode {
        Mode::S3 => {
            settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
            ("s3", SignableBody::UnsignedPayload, None)
        }
        Mode::Iam(form) => ("iam", SignableBody::Bytes(form), None),
        Mode::Presigned {
            lifetime,
            sts_token,
        } => {
            settings.signature_location = SignatureLocation::QueryParams;
            settings.expires_in = Some(lifetime);
            (
                "s3",
                SignableBody::UnsignedPayload,
                sts_token.map(str::to_owned),
            )
        }
    };
    let identity = Credentials::new(&key.id, &key.secret, token, None, "ringfort").into();
    let parameters = SigningParams::builder()
        .identity(&identity)
        .region(region)
        .name(service)
        .time(UNIX_EPOCH + Duration::from_millis(now_ms))
        .settings(settings)
        .build()
        .expect("every parameter is set");
    let mut headers = Vec::new();
    for (name, value) in request.headers() {
        let value = str::from_utf8(value.as_bytes())
            .map_err(|_| ApiError::invalid(format!("the header {name} is not UTF-8")))?;
        headers.push((name.as_str(), value));
    }
    let signed = SignableRequest::new(
        request.method().as_str(),
        request.uri().to_string(),
        headers.into_iter(),
        body,
    )
    .and_then(|signable| sign(signable, &parameters.into()))
    .map_err(|error| ApiError::invalid(format!("cannot sign the request: {error}")))?;
    signed.into_parts().0.apply_to_request_http1x(request);
    Ok(())
}
