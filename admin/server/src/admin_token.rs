//! The admin token: known to processes only as its hash, compared in constant time. A token that the cluster's authority has signed
//! stands in for it, so that the cluster can be managed after the machine with the token is lost.

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use ringfort_wire::authority::is_signed_admin_token;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// The stored form of an admin token.
pub fn hash_token(token: &str) -> [u8; 32] {
    Sha256::digest(token.as_bytes()).into()
}

/// Verifies the admin token.
#[derive(Clone)]
pub struct AdminAccess {
    /// See [`hash_token`].
    pub token_hash: [u8; 32],
    /// The certificate of the cluster's authority (DER). A server that nobody can join has none.
    pub authority: Option<Arc<[u8]>>,
}

impl AdminAccess {
    pub(crate) fn accepts(&self, token: &str) -> bool {
        let is_the_token = |token: &str| bool::from(hash_token(token).ct_eq(&self.token_hash));
        // Env files leave quotes around a value. A client cannot drop them, because older releases stored them with the token.
        let unquoted = ['"', '\'']
            .into_iter()
            .find_map(|quote| token.strip_prefix(quote)?.strip_suffix(quote));
        let is_signed_by =
            |authority: &[u8]| is_signed_admin_token(token, authority, &self.token_hash);
        !token.is_empty()
            && (is_the_token(token)
                || unquoted.map(str::trim).is_some_and(is_the_token)
                || self.authority.as_deref().is_some_and(is_signed_by))
    }
}

/// The bearer token. Two headers count as none, so that nobody has to guess which one applies.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let value = values.next().filter(|_| values.next().is_none())?;
    let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::id::ClusterId;
    use ringfort_wire::authority::Authority;

    fn by_token(token: &str) -> AdminAccess {
        AdminAccess {
            token_hash: hash_token(token),
            authority: None,
        }
    }

    fn is_authorised(values: &[&str], access: &AdminAccess) -> bool {
        let headers = values
            .iter()
            .map(|value| (AUTHORIZATION, value.parse().unwrap()));
        bearer(&headers.collect()).is_some_and(|token| access.accepts(token))
    }

    #[test]
    fn only_the_one_token_opens() {
        let access = by_token("s3cret");
        for good in [
            "Bearer s3cret",
            "bearer s3cret",
            "Bearer  s3cret ",
            "Bearer 's3cret'",
        ] {
            assert!(is_authorised(&[good], &access), "{good}");
        }
        for bad in [
            "",
            "Bearer",
            "Bearer ",
            "s3cret",
            "Basic s3cret",
            "Bearer s3cre",
            "Bearer s3cret2",
        ] {
            assert!(!is_authorised(&[bad], &access), "{bad}");
        }
        assert!(!is_authorised(&[], &access));
        assert!(!is_authorised(&["Bearer s3cret", "Bearer s3cret"], &access));
        // An empty token is refused even if its hash matches.
        assert!(!is_authorised(&["Bearer "], &by_token("")));
    }

    #[test]
    fn a_signed_token_needs_this_authority_and_ends_with_the_admin_token() {
        let [own, other] = [(); 2].map(|()| Authority::create(ClusterId::from_u128(1)).unwrap());
        let access = AdminAccess {
            authority: Some(own.certificate().as_ref().into()),
            ..by_token("new")
        };
        let signed = |by: &Authority, token| by.sign_admin_token(&hash_token(token)).unwrap();
        assert!(access.accepts(&signed(&own, "new")));
        assert!(!access.accepts(&signed(&own, "old")));
        assert!(!access.accepts(&signed(&other, "new")));
        assert!(!access.accepts("rfadmin1-"));
        assert!(!by_token("new").accepts(&signed(&own, "new")));
    }
}
