//! The OpenID Connect providers whose tokens gateways exchange for credentials.

use crate::failure::Failure;
use ringfort_access::oidc::Issuer;

/// Reads `--oidc-issuer`, and refuses settings that would have no effect.
pub(crate) fn issuers(given: &[String], audiences: &[String]) -> Result<Vec<Issuer>, Failure> {
    let issuers = given.iter().map(|text| text.trim().parse());
    let issuers: Result<Vec<Issuer>, String> = issuers.collect();
    let issuers = issuers.map_err(|why| Failure::usage(format!("--oidc-issuer: {why}")))?;
    match (issuers.is_empty(), audiences.is_empty()) {
        (false, true) => Err(Failure::usage(
            "--oidc-issuer needs --oidc-audience, the client id that the provider has for this cluster",
        )),
        (true, false) => Err(Failure::usage(
            "--oidc-audience needs --oidc-issuer, the URL of the provider",
        )),
        _ => Ok(issuers),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_provider_needs_an_audience() {
        let read = |issuer: &[&str], audience: &[&str]| {
            let owned = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
            issuers(&owned(issuer), &owned(audience)).map_err(|failure| failure.message)
        };
        assert!(read(&[], &[]).unwrap().is_empty());
        assert_eq!(read(&["https://idp.example"], &["store"]).unwrap().len(), 1);
        let refused = read(&["https://idp.example"], &[]).unwrap_err();
        assert!(refused.contains("--oidc-audience"));
        assert!(read(&[], &["store"]).unwrap_err().contains("--oidc-issuer"));
        let plain = read(&["http://idp.example"], &["store"]).unwrap_err();
        assert!(plain.contains("https://"), "{plain}");
    }
}
