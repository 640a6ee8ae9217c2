//! Builds and signs requests.

use crate::config::Route;
use crate::{Credentials, ObjectRef, Payload, RemoteError};
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
    UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use bytes::Bytes;
use http::header::ACCEPT_ENCODING;
use http::{Method, Request};
use ringfort_s3::form::encoded_key;
use ringfort_s3::percent::encode;
use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};

/// A request, which is signed anew for each attempt.
#[derive(Clone, Default)]
pub(crate) struct S3Request {
    pub(crate) method: Method,
    /// Empty if the request is for no bucket.
    pub(crate) bucket: String,
    /// Path and query, encoded.
    pub(crate) path_and_query: String,
    headers: Vec<(String, String)>,
    pub(crate) payload: Option<Payload>,
    /// The payload of a call to MinIO's admin API. Its signature covers the payload, and names no region.
    pub(crate) admin_body: Option<Vec<u8>>,
    accepts_gzip: bool,
}

impl S3Request {
    pub(crate) fn path(path: &str) -> Self {
        let path = path.strip_prefix('/').unwrap_or(path);
        Self {
            method: Method::GET,
            path_and_query: format!("/{}", encoded_key(path)),
            ..Self::default()
        }
    }

    pub(crate) fn bucket(bucket: &str) -> Self {
        let mut request = Self::path("/");
        encode(&mut request.path_and_query, bucket.as_bytes(), false);
        request.bucket.push_str(bucket);
        request
    }

    pub(crate) fn object(object: ObjectRef<'_>) -> Self {
        let mut request = Self::bucket(object.bucket);
        request.path_and_query.push('/');
        encode(&mut request.path_and_query, object.key.as_bytes(), true);
        request.query_if_set("versionId", object.version_id.unwrap_or_default())
    }

    pub(crate) fn query(mut self, name: &str, value: &str) -> Self {
        let separator = if self.path_and_query.contains('?') {
            '&'
        } else {
            '?'
        };
        self.path_and_query.push(separator);
        encode(&mut self.path_and_query, name.as_bytes(), false);
        self.path_and_query.push('=');
        encode(&mut self.path_and_query, value.as_bytes(), false);
        self
    }

    pub(crate) fn query_if_set(self, name: &str, value: &str) -> Self {
        if value.is_empty() {
            self
        } else {
            self.query(name, value)
        }
    }

    pub(crate) fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }

    /// Asks for MinIO's dialect, in which a bucket's policy has another text and another meaning.
    pub(crate) fn of_minio_client(self) -> Self {
        self.header(
            "user-agent",
            concat!("MinIO (compatible) ringfort/", env!("CARGO_PKG_VERSION")),
        )
    }

    /// Only for an object that is stored so: a proxy might compress any other.
    pub(crate) const fn accepting_gzip(mut self, accepts_gzip: bool) -> Self {
        self.accepts_gzip = accepts_gzip;
        self
    }

    /// Names the version as Google Cloud Storage wants it.
    pub(crate) fn use_generation(&mut self) {
        self.path_and_query = self
            .path_and_query
            .replacen("?versionId=", "?generation=", 1);
    }

    pub(crate) fn sign(
        &self,
        route: &Route,
        key: &Credentials,
        now_ms: u64,
    ) -> Result<Request<Bytes>, RemoteError> {
        let mut settings = SigningSettings::default();
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        let token = key.session_token.clone();
        let identity = aws_credential_types::Credentials::new(
            &key.access_key,
            &key.secret_key,
            token,
            None,
            "remote",
        )
        .into();
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region(
                self.admin_body
                    .as_ref()
                    .map_or(route.region.as_str(), |_| ""),
            )
            .name("s3")
            .time(UNIX_EPOCH + Duration::from_millis(now_ms))
            .settings(settings)
            .build()
            .map_err(unsendable)?;

        let url = format!("{}{}", route.origin, self.path_and_query);
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let encoding = if self.accepts_gzip {
            "gzip"
        } else {
            "identity"
        };
        // This header stays unsigned, because proxies change it.
        let mut builder = Request::builder()
            .method(&self.method)
            .uri(&url)
            .header(ACCEPT_ENCODING, encoding);
        for (name, value) in headers.clone() {
            builder = builder.header(name, value.as_bytes());
        }
        let mut request = builder.body(Bytes::new()).map_err(unsendable)?;
        let body = match &self.admin_body {
            None if self.payload.is_some() => SignableBody::UnsignedPayload,
            body => SignableBody::Bytes(body.as_deref().unwrap_or_default()),
        };
        let signed = SignableRequest::new(self.method.as_str(), url, headers, body)
            .and_then(|signable| sign(signable, &parameters.into()))
            .map_err(unsendable)?;
        signed.into_parts().0.apply_to_request_http1x(&mut request);
        Ok(request)
    }
}

fn unsendable(error: impl Display) -> RemoteError {
    RemoteError::Config(format!("cannot build the request: {error}"))
}
