//! STS: temporary credentials (<https://docs.aws.amazon.com/STS/latest/APIReference/>).
//!
//! A session token carries everything that a gateway needs to know about a session, signed with a cluster key: nothing is stored,
//! and every gateway accepts it at once (`token`). What can change (the role or the access key behind it) is looked up and
//! cached like access keys (`requester`). A role's trust policy says who may assume it (`assume`), including people and
//! programs that an OpenID Connect provider knows (`web_identity`, [`crate::oidc`]). People can also sign in as users of their own
//! (`people`). A role's session ends with the right that gave it (`grant`).

mod assume;
mod grant;
mod people;
mod requester;
mod session_policies;
mod sign_in;
mod token;
mod web_identity;

pub use people::{DURATION_KEY, SIGN_IN_ACTION};
pub use requester::{KEY_EXPIRED, client_signer, signer};
pub use sign_in::{Credentials, WebSignIn, sign_in, sign_in_with_password};

use crate::query_api::{Action, QueryError, QueryRequest, Reply};
use futures_util::FutureExt as _;
use ringfort_catalog::AccessKey;
use ringfort_policy::account_id;

/// Every action. Handlers and policies see only the parameters that are listed here.
#[rustfmt::skip]
pub const ACTIONS: &[Action] = &[
    ("AssumeRole", &["RoleArn", "RoleSessionName", "DurationSeconds", "Policy", "PolicyArns", "ExternalId",
        "ProvidedContexts", "SerialNumber", "SourceIdentity", "Tags", "TokenCode"],
        |call| async { assume::assume_role(call, signed(call)?).await }.boxed()),
    ("AssumeRoleWithClientGrants", &["Token", "DurationSeconds", "Policy", "PolicyArns"],
        |call| people::assume_with_token(call, "Token", "SubjectFromToken").boxed()),
    ("AssumeRoleWithLDAPIdentity", &["LDAPUsername", "LDAPPassword", "DurationSeconds", "Policy", "PolicyArns"],
        |call| people::assume_with_password(call).boxed()),
    ("AssumeRoleWithWebIdentity", &["RoleArn", "RoleSessionName", "DurationSeconds", "Policy", "PolicyArns",
        "WebIdentityToken", "ProviderId"],
        |call| web_identity::assume_role(call).boxed()),
    ("GetCallerIdentity", &[], |call| async { signed(call).map(get_caller_identity) }.boxed()),
    ("GetSessionToken", &["DurationSeconds", "SerialNumber", "TokenCode"],
        |call| async { assume::get_session_token(call, signed(call)?).await }.boxed()),
];

/// Runs an action.
///
/// # Errors
/// The error to send to the client.
pub async fn run(action: &str, call: &QueryRequest) -> Result<Reply, QueryError> {
    let (run, call) = call.select(ACTIONS, action)?;
    run(&call).await
}

fn signed(call: &QueryRequest) -> Result<&AccessKey, QueryError> {
    let why = "Request is missing Authentication Token";
    let missing = || QueryError::new(403, "MissingAuthenticationToken", why);
    call.key.as_deref().ok_or_else(missing)
}

/// Identifies the caller. Needs no permission.
fn get_caller_identity(key: &AccessKey) -> Reply {
    let id = key.principal.as_ref().map_or(&key.id, |who| &who.id);
    let mut reply = Reply::default();
    reply.text("Arn", &key.caller_arn()).text("UserId", id);
    reply.text("Account", &account_id(&key.owner));
    reply
}
