//! Who may call a route.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, bucket_lookup, policy};
use ringfort_admin_api::rights::Right;

/// An operator with the named right always may. Some rules also admit people to what their own account owns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Anybody.
    Public,
    /// Anybody with valid credentials.
    SignedIn,
    /// Only an operator with this right.
    Operator(Right),
    /// Also any account's administrator. The handler confines them to that account.
    OwnAccount(Right),
    /// Also the administrator of the account in the path.
    AccountInPath(Right),
    /// Also the administrator of the account that owns the bucket in the path.
    BucketAdmin(Right),
    /// Also members of that account who have this S3 permission for the bucket.
    Bucket(Right, &'static str),
    /// The same, if the permission may be limited to a prefix. The handler checks it for the prefix that the request names.
    Prefix(Right, &'static str),
    /// Whom the inner rule admits, and an operator with this right: whoever may change something may see it.
    Or(Right, &'static Self),
}

impl Rule {
    /// `subject` is the first parameter of the path.
    pub(crate) async fn check(
        self,
        state: &AdminState,
        caller: &Caller,
        subject: &str,
    ) -> Result<(), ApiError> {
        match self {
            Self::Public | Self::SignedIn => Ok(()),
            Self::Or(right, _) if caller.has(right) => Ok(()),
            Self::Or(_, rule) => Box::pin(rule.check(state, caller, subject)).await,
            Self::OwnAccount(_) if caller.administered_account().is_some() => Ok(()),
            Self::Operator(right) | Self::OwnAccount(right) => caller.require(right),
            Self::AccountInPath(right) => caller.require_for(right, subject),
            _ if self.right().is_some_and(|right| caller.has(right)) => Ok(()),
            Self::BucketAdmin(right) => match bucket_lookup::lookup(state, subject).await? {
                Some(bucket) => caller.require_for(right, &bucket.owner),
                None => caller.require(right),
            },
            Self::Bucket(right, action) | Self::Prefix(right, action) => {
                match (bucket_lookup::lookup(state, subject).await?, &caller.key) {
                    (Some(bucket), Some(key)) if key.owner == bucket.owner => {
                        let facts = caller.client.facts(state, key);
                        let is_for_handler = matches!(self, Self::Prefix(..));
                        if is_for_handler || policy::allows(&facts, &bucket, action) {
                            return Ok(());
                        }
                        Err(ApiError::access_denied(format!(
                            "{} lacks the permission {action} for this bucket",
                            caller.name()
                        )))
                    }
                    _ => caller.require(right),
                }
            }
        }
    }

    /// The right that admits an operator.
    pub(crate) const fn right(self) -> Option<Right> {
        match self {
            Self::Public | Self::SignedIn => None,
            Self::Or(_, rule) => rule.right(),
            Self::Operator(right)
            | Self::OwnAccount(right)
            | Self::AccountInPath(right)
            | Self::BucketAdmin(right)
            | Self::Prefix(right, _)
            | Self::Bucket(right, _) => Some(right),
        }
    }

    /// Who is admitted without that right, as the API description says it.
    pub(crate) const fn others(self) -> &'static str {
        match self {
            Self::Public => "anybody",
            Self::SignedIn => "signed-in",
            Self::Operator(_) => "nobody",
            Self::OwnAccount(_) | Self::AccountInPath(_) | Self::BucketAdmin(_) => "account-admin",
            Self::Bucket(_, action) | Self::Prefix(_, action) => action,
            Self::Or(_, rule) => rule.others(),
        }
    }
}
