//! Authenticates requests: programs send a bearer token, browsers a session cookie.

pub(crate) mod checks;
mod cookie;
pub(crate) mod oidc;
pub(crate) mod rule;
pub(crate) mod session;
pub(crate) mod sign_in;

use crate::caller::{Caller, Client};
use crate::error::ApiError;
use crate::{AdminState, admin_token};

pub(crate) async fn authenticate(state: &AdminState, client: Client) -> Result<Caller, ApiError> {
    let Some(bearer) = admin_token::bearer(&client.headers) else {
        return session::resume(state, client).await;
    };
    if state.access.accepts(bearer) {
        return Ok(Caller::with_token(state, client));
    }
    let (id, secret) = bearer.split_once(':').ok_or_else(ApiError::unauthorised)?;
    let key = checks::verify_key(state, id, secret)
        .await?
        .ok_or_else(ApiError::unauthorised)?;
    Caller::with_key(state, client, key)
}
