//! The URL that names an OpenID Connect provider.

use http::Uri;
use std::net::IpAddr;
use std::str::FromStr;

/// Why a provider's URL is refused, after that URL.
pub(super) const NEEDS_HTTPS: &str = "must begin with https://, because the provider's keys decide who gets in. If you trust the network \
    to it, set RINGFORT_OIDC_ALLOW_HTTP=true or --oidc-allow-http";
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// A provider's URL. Invariants: nothing follows the path; it is `https://`, unless it is on this machine or plain HTTP is allowed.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{url}")]
pub struct Issuer {
    /// Without a trailing slash.
    url: String,
    /// The URL of its discovery document, if `url` only locates that. The document then says which issuer its tokens name.
    located_by: Option<String>,
    /// Whether the operator trusts the network between here and the provider.
    allows_http: bool,
}

impl FromStr for Issuer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text, false)
    }
}

/// Whether responses from this URL are safe from tampering in transit.
fn is_safe(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default();
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let is_here = bare == "localhost" || bare.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match uri.scheme_str() {
        Some("https") => !host.is_empty(),
        Some("http") => is_here,
        _ => false,
    }
}

impl Issuer {
    /// Reads a provider's URL.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn parse(text: &str, allows_http: bool) -> Result<Self, String> {
        let wrong = || {
            format!(
                "{text:?} is not a valid issuer: give the provider's URL, such as https://idp.example.com/realm"
            )
        };
        let url = text.trim_end_matches('/');
        if url.contains('#') {
            return Err(wrong());
        }
        let uri: Uri = url.parse().map_err(|_| wrong())?;
        let authority = uri.authority().ok_or_else(wrong)?;
        if uri.query().is_some() || authority.as_str().contains('@') {
            return Err(wrong());
        }
        let issuer = Self {
            url: url.to_owned(),
            located_by: None,
            allows_http,
        };
        match issuer.may_have_keys_at(&uri) {
            true => Ok(issuer),
            false => Err(format!("{text:?} {NEEDS_HTTPS}")),
        }
    }

    /// The provider's URL within that of its discovery document.
    pub fn url_in(discovery: &str) -> &str {
        let url = discovery.split('?').next().unwrap_or(discovery);
        let url = url.trim_end_matches('/');
        url.strip_suffix(DISCOVERY_PATH).unwrap_or(url)
    }

    /// Reads the discovery document from this URL, and believes the issuer that it names, as MinIO does.
    pub fn locate_by(&mut self, discovery: String) {
        self.located_by = Some(discovery);
    }

    /// Whether its tokens may name another URL than this one: see [`Issuer::locate_by`].
    pub const fn is_located(&self) -> bool {
        self.located_by.is_some()
    }

    /// The issuer of its tokens, given the one in its discovery document.
    pub(crate) fn accept(&self, named: &str) -> Result<Self, String> {
        match self.is(named) {
            true => Ok(self.clone()),
            // Nothing is fetched from that URL.
            false if self.is_located() => Self::parse(named, true),
            false => Err(format!(
                "its discovery document names another issuer, {named:?}"
            )),
        }
    }

    /// What policies call it: the URL without the scheme.
    pub fn name(&self) -> &str {
        self.url.split_once("://").map_or("", |(_, name)| name)
    }

    /// Whether a URL from a token or a document names this issuer.
    pub fn is(&self, url: &str) -> bool {
        url.strip_suffix('/').unwrap_or(url) == self.url
    }

    /// Whether its documents may come from there. Only a provider on this machine can send the gateway to something on this
    /// machine that has no certificate.
    pub(crate) fn may_have_keys_at(&self, uri: &Uri) -> bool {
        if self.allows_http && uri.scheme_str() == Some("http") {
            return true;
        }
        let scheme = self.url.split(':').next().unwrap_or_default();
        is_safe(uri) && (uri.scheme_str() == Some("https") || scheme.eq_ignore_ascii_case("http"))
    }

    /// The URL of its discovery document.
    pub(crate) fn discovery(&self) -> String {
        let usual = || format!("{}{DISCOVERY_PATH}", self.url);
        self.located_by.clone().unwrap_or_else(usual)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_a_url_that_can_be_trusted() {
        for (good, name) in [
            ("https://idp.example", "idp.example"),
            (
                "https://idp.example:8443/realms/a/",
                "idp.example:8443/realms/a",
            ),
            ("http://127.0.0.1:9601", "127.0.0.1:9601"),
            ("http://[::1]:9601", "[::1]:9601"),
            ("http://localhost:1/x", "localhost:1/x"),
        ] {
            assert_eq!(good.parse::<Issuer>().unwrap().name(), name);
        }
        for bad in [
            "",
            "idp.example",
            "http://idp.example",
            "http://10.0.0.1",
            "ftp://localhost",
            "https://u:p@idp.example",
            "https://idp.example?a=b",
            "https://idp.example/#a",
        ] {
            assert!(bad.parse::<Issuer>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_provider_elsewhere_does_not_send_the_gateway_to_this_machine() {
        let may = |issuer: &str, url: &str| {
            let issuer: Issuer = issuer.parse().unwrap();
            issuer.may_have_keys_at(&url.parse().unwrap())
        };
        assert!(may("https://idp.example", "https://keys.example/a"));
        assert!(!may("https://idp.example", "http://127.0.0.1:9000/a"));
        assert!(!may("https://idp.example", "http://localhost/a"));
        assert!(may("http://localhost:1", "http://127.0.0.1:2/a"));
        assert!(may("http://localhost:1", "https://keys.example/a"));
        assert!(!may("http://localhost:1", "http://keys.example/a"));
    }

    #[test]
    fn plain_http_elsewhere_needs_the_setting_that_the_refusal_names() {
        let refusal = "http://keycloak:8080/a".parse::<Issuer>().unwrap_err();
        assert!(refusal.contains("--oidc-allow-http"), "{refusal}");
        let issuer = Issuer::parse("http://keycloak:8080/a", true).unwrap();
        assert!(issuer.may_have_keys_at(&"http://keycloak:8080/keys".parse().unwrap()));
        assert!(Issuer::parse("ftp://keycloak", true).is_err());
    }

    #[test]
    fn only_a_located_provider_may_name_another_issuer() {
        let discovery = format!("https://inner/a{DISCOVERY_PATH}?appid=1");
        let mut issuer: Issuer = Issuer::url_in(&discovery).parse().unwrap();
        assert_eq!(issuer.accept("https://inner/a/").unwrap().name(), "inner/a");
        assert!(issuer.accept("https://outer/a").is_err());
        issuer.locate_by(discovery.clone());
        assert_eq!(issuer.accept("https://outer/a").unwrap().name(), "outer/a");
        assert_eq!(issuer.discovery(), discovery);
    }

    #[test]
    fn a_slash_at_the_end_makes_no_other_issuer() {
        let issuer: Issuer = "https://idp.example/a/".parse().unwrap();
        assert!(issuer.is("https://idp.example/a") && issuer.is("https://idp.example/a/"));
        assert!(!issuer.is("https://idp.example/a//") && !issuer.is("https://idp.example"));
        assert_eq!(
            issuer.discovery(),
            "https://idp.example/a/.well-known/openid-configuration"
        );
    }
}
