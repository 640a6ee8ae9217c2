//! The admin token: known to processes only as its hash, compared in constant time. A token that the cluster's authority has signed
//! stands in for it, so that the cluster can be managed after the machine with the token is lost.

use super::problem::ProblemAnswer;
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use ringfort_tls::slots::Slot;
use ringfort_wire::authority::is_signed_admin_token;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// The stored form of an admin token.
#[must_use]
pub fn hash_token(token: &str) -> [u8; 32] {
    Sha256::digest(token.as_bytes()).into()
}

/// Who may use the admin API.
#[derive(Clone)]
pub struct AdminAccess {
    /// See [`hash_token`].
    pub token_hash: [u8; 32],
    /// The certificate of the cluster's authority (DER). A server that nobody can join has none.
    pub authority: Option<Arc<[u8]>>,
}

impl AdminAccess {
    fn accepts(&self, token: &str) -> bool {
        let is_the_token = |token: &str| bool::from(hash_token(token).ct_eq(&self.token_hash));
        // Env files leave quotes around a value. A client cannot drop them, because older releases stored them with the token.
        let unquoted = ['"', '\'']
            .into_iter()
            .find_map(|quote| token.strip_prefix(quote)?.strip_suffix(quote));
        let is_signed_by =
            |authority: &[u8]| is_signed_admin_token(token, authority, &self.token_hash);
        is_the_token(token)
            || unquoted.map(str::trim).is_some_and(is_the_token)
            || self.authority.as_deref().is_some_and(is_signed_by)
    }
}

pub(super) async fn check_token(
    State(access): State<AdminAccess>,
    request: Request,
    next: Next,
) -> Response {
    if is_authorised(&request, &access) {
        if let Some(slot) = request.extensions().get::<Arc<Slot>>() {
            slot.prove();
        }
        next.run(request).await
    } else {
        ProblemAnswer::unauthorised().into_response()
    }
}

/// Two headers count as none, so that nobody has to guess which one applies.
fn is_authorised(request: &Request, access: &AdminAccess) -> bool {
    let mut values = request.headers().get_all(AUTHORIZATION).iter();
    let (Some(value), None) = (values.next(), values.next()) else {
        return false;
    };
    let token = value
        .to_str()
        .ok()
        .and_then(|value| value.split_once(' '))
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        .map(|(_, token)| token.trim());
    match token {
        Some(token) if !token.is_empty() => access.accepts(token),
        _ => false,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use axum::body::Body;
    use ringfort_ring::id::ClusterId;
    use ringfort_wire::authority::Authority;

    fn by_token(token: &str) -> AdminAccess {
        AdminAccess {
            token_hash: hash_token(token),
            authority: None,
        }
    }

    fn request(values: &[&str]) -> Request {
        let mut request = Request::builder();
        for value in values {
            request = request.header(AUTHORIZATION, *value);
        }
        request.body(Body::empty()).unwrap()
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
            assert!(is_authorised(&request(&[good]), &access), "{good}");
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
            assert!(!is_authorised(&request(&[bad]), &access), "{bad}");
        }
        assert!(!is_authorised(&request(&[]), &access));
        assert!(!is_authorised(
            &request(&["Bearer s3cret", "Bearer s3cret"]),
            &access
        ));
        // An empty token is refused even if its hash matches.
        assert!(!is_authorised(&request(&["Bearer "]), &by_token("")));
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
