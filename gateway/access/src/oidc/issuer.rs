//! The URL that names an OpenID Connect provider.

use http::Uri;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// A provider's URL. Invariants: it is `https://`, or `http://` on this machine; nothing follows the path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuer {
    /// Without a trailing slash.
    url: String,
}

impl FromStr for Issuer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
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
        match is_safe(&uri) {
            true => Ok(Self {
                url: url.to_owned(),
            }),
            false => Err(format!(
                "{text:?} must begin with https://: its keys decide who gets in (http:// is for providers on this machine)"
            )),
        }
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
    /// What policies call it: the URL without the scheme.
    #[must_use]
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
        let scheme = self.url.split(':').next().unwrap_or_default();
        is_safe(uri) && (uri.scheme_str() == Some("https") || scheme.eq_ignore_ascii_case("http"))
    }

    /// The URL of its discovery document.
    pub(crate) fn discovery(&self) -> String {
        format!("{}/.well-known/openid-configuration", self.url)
    }
}

impl fmt::Display for Issuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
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
