//! Issues and revokes join tokens, and records their use in the catalog.

use ringfort_admin_api::message::TokenRole;
use ringfort_admin_server::JoinTokens;
use ringfort_catalog::Catalog;
use ringfort_control::admission::{Admission, ClaimToken, IsClaimed};
use ringfort_control::authority::{Authority, TOKEN_VALID_FOR};
use ringfort_control::token::JoinToken;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::message::Role;
use ringfort_wire::transport::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// The bootstrap node issues join tokens until the cluster has formed. After that, any process that holds the authority does.
pub(crate) fn join_tokens(
    authority: Option<Arc<Authority>>,
    admission: Arc<Admission>,
) -> JoinTokens {
    let drawn_here = authority.clone();
    let holder = Arc::clone(&admission);
    let issue = move |role, valid_for: Option<Duration>, replace: Option<String>| {
        let role = match role {
            TokenRole::Node => Role::Node,
            TokenRole::Gateway => Role::Gateway,
        };
        let valid_for = valid_for.unwrap_or(TOKEN_VALID_FOR);
        let token = match (&authority, admission.layouts.current()) {
            (Some(authority), None) if replace.is_none() => authority
                .issue_token(role, valid_for)
                .map_err(|error| error.to_string())?,
            _ => admission.issue_token(role, valid_for, replace.as_deref())?,
        };
        Ok(token.to_string())
    };
    let revoke = move |text: String| -> BoxFuture<Result<(), String>> {
        let drawn_here = drawn_here.clone();
        let holder = Arc::clone(&holder);
        Box::pin(async move {
            let token = JoinToken::parse(&text).map_err(|error| error.to_string())?;
            match drawn_here.filter(|authority| authority.knows_token(&token.secret)) {
                None => holder.revoke_token(&token).await,
                Some(authority) => spawn_blocking(move || authority.revoke_token(&token.secret))
                    .await
                    .map_err(|error| error.to_string())?
                    .map_err(|error| error.to_string()),
            }
        })
    };
    JoinTokens {
        issue: Arc::new(issue),
        revoke: Arc::new(revoke),
    }
}

/// Has a token's use decided by the system bucket.
pub(crate) fn claim_token(catalog: &Catalog) -> ClaimToken {
    let catalog = catalog.clone();
    Arc::new(move |claim| {
        let catalog = catalog.clone();
        Box::pin(async move {
            let claimed = catalog.claim_join_token(claim.token, claim.id.0, claim.key_digest);
            claimed.await.map_err(|error| error.to_string())
        })
    })
}

/// Has the system bucket say whether a join is repeated.
pub(crate) fn is_claimed(catalog: &Catalog) -> IsClaimed {
    let catalog = catalog.clone();
    Arc::new(move |claim| {
        let catalog = catalog.clone();
        Box::pin(async move {
            let asked = catalog.is_join_token_of(claim.token, claim.id.0, claim.key_digest);
            asked.await.map_err(|error| error.to_string())
        })
    })
}
