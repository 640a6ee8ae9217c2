//! The two spellings of an account in IAM's ARNs: its name and its number. Policies can use either.

use crate::context::Context;
use crate::principal::account_id;

pub(crate) const IAM_PREFIX: &str = "arn:aws:iam::";

/// The other spelling of an ARN, if it has one. `account_key`: the condition key that holds the name of the ARN's account.
pub(crate) fn other_spelling(arn: &str, account_key: &str, context: &Context) -> Option<String> {
    let (account, resource) = arn.strip_prefix(IAM_PREFIX)?.split_once(':')?;
    let number = account_id(account);
    let other = if account == number {
        let mut names = context.get(account_key).iter();
        names.find(|name| account_id(name) == number)?
    } else {
        &number
    };
    Some(format!("{IAM_PREFIX}{other}:{resource}"))
}
