//! Where a store is, and who signs for it.

use crate::RemoteError;
use http::Uri;
use std::sync::Arc;

/// Returns Unix time in milliseconds.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// How to reach a store.
#[derive(Clone, Debug)]
pub struct RemoteConfig {
    /// A URL without a path, such as `https://minio.example:9000`.
    pub endpoint: String,
    /// The region to sign for until the store names another. The default is `us-east-1`.
    pub region: Option<String>,
    /// The key that signs.
    pub credentials: Credentials,
}

/// An access key.
#[derive(Clone, derive_more::Debug)]
#[debug("Credentials({access_key})")]
pub struct Credentials {
    /// Its id.
    pub access_key: String,
    /// Its secret.
    pub secret_key: String,
    /// The token of a temporary key.
    pub session_token: Option<String>,
}

/// Where requests go, and the region that they are signed for.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) origin: String,
    pub(crate) region: String,
}

impl RemoteConfig {
    /// The settings for a key without a session token.
    pub fn new(endpoint: &str, region: Option<&str>, access_key: &str, secret_key: &str) -> Self {
        Self {
            endpoint: endpoint.to_owned(),
            region: region.map(str::to_owned),
            credentials: Credentials {
                access_key: access_key.to_owned(),
                secret_key: secret_key.to_owned(),
                session_token: None,
            },
        }
    }

    /// Checks the settings. The errors do not repeat them, because a misplaced value may be a secret.
    pub(crate) fn route(&self) -> Result<Route, RemoteError> {
        let invalid = |why: &str| RemoteError::Config(why.to_owned());
        let uri = self.endpoint.parse::<Uri>().ok();
        let origin = uri
            .filter(|uri| uri.path() == "/" && uri.query().is_none())
            .and_then(|uri| origin_of(&uri))
            .ok_or_else(|| invalid("the endpoint must be a URL without a path or a password, such as https://minio.example:9000"))?;
        let region = self.region.as_deref().unwrap_or("us-east-1");
        if !is_region(region) {
            return Err(invalid(
                "a region has up to 64 letters, digits, `-`, `_` and `.`, such as us-east-1",
            ));
        }
        let token = self
            .credentials
            .session_token
            .as_deref()
            .unwrap_or_default();
        if [self.credentials.access_key.as_str(), token]
            .iter()
            .any(|text| text.contains(char::is_control))
        {
            return Err(invalid(
                "the access key or the session token contains a control character",
            ));
        }
        Ok(Route {
            origin,
            region: region.to_owned(),
        })
    }
}

impl Route {
    /// The route to a region that the store has named, if that is news. At AWS, each region has its own host.
    pub(crate) fn to_region(&self, region: &str) -> Option<Self> {
        let (scheme, host) = self.origin.split_once("://")?;
        let is_label = |text: &str| !text.contains('.');
        let own_region = host
            .strip_prefix("s3.")
            .and_then(|it| it.strip_suffix(".amazonaws.com"));
        let is_aws = host == "s3.amazonaws.com" || own_region.is_some_and(is_label);
        let origin = if is_aws && is_aws_region(region) {
            format!("{scheme}://s3.{region}.amazonaws.com")
        } else {
            self.origin.clone()
        };
        let is_news = region != self.region || origin != self.origin;
        (is_region(region) && is_news).then(|| Self {
            origin,
            region: region.to_owned(),
        })
    }
}

fn is_region(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
}

/// Other names below `amazonaws.com` may belong to its customers.
fn is_aws_region(text: &str) -> bool {
    !text.contains('.') && !text.starts_with("s3") && text.ends_with(|it: char| it.is_ascii_digit())
}

/// Scheme, host and port. A default port is left out, as in the `Host` header.
pub(crate) fn origin_of(uri: &Uri) -> Option<String> {
    let (scheme, default_port) = match uri.scheme_str()? {
        "http" => ("http", 80),
        "https" => ("https", 443),
        _ => return None,
    };
    let host = uri.host().filter(|host| !host.is_empty())?;
    let port: u16 = match uri.authority()?.as_str().strip_prefix(host)? {
        "" => default_port,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    let origin = format!("{scheme}://{}", host.to_ascii_lowercase());
    Some(if port == default_port {
        origin
    } else {
        format!("{origin}:{port}")
    })
}
