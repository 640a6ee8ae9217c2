//! Join tokens. The control members, which hold the cluster's authority, create and revoke them.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, JoinTokens};
use ringfort_admin_api::message::{CreatedToken, Deleted, PostToken, PostTokenRevocation};
use ringfort_wire::blocking::spawn_blocking;
use std::time::Duration;

fn refusal(message: String) -> ApiError {
    ApiError::conflict("NoToken", message)
}

impl AdminState {
    fn join_tokens(self) -> Result<JoinTokens, ApiError> {
        self.join_tokens.ok_or_else(|| {
            refusal(
                "this process does not manage join tokens: ask a storage node of the control set (--admin-endpoint is its \
                 --admin-listen)"
                    .to_owned(),
            )
        })
    }
}

pub(crate) async fn create(
    state: AdminState,
    _: Caller,
    PostToken { body: request }: PostToken,
) -> Result<CreatedToken, ApiError> {
    let issue = state.join_tokens()?.issue;
    let (role, valid_for) = (request.role, request.valid_for_s.map(Duration::from_secs));
    let drawn = spawn_blocking(move || issue(role, valid_for, request.replace)).await;
    let token = drawn
        .unwrap_or_else(|_| Err("the token could not be created".to_owned()))
        .map_err(refusal)?;
    Ok(CreatedToken { token, role })
}

pub(crate) async fn revoke(
    state: AdminState,
    _: Caller,
    PostTokenRevocation { body: request }: PostTokenRevocation,
) -> Result<Deleted, ApiError> {
    let revoke = state.join_tokens()?.revoke;
    revoke(request.token).await.map_err(refusal)?;
    // Do not echo the token: answers end up in logs.
    let deleted = "the join token".to_owned();
    Ok(Deleted { deleted })
}
