//! The parameters `Policy` and `PolicyArns`, which restrict a session
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/access_policies.html#policies_session>).

use crate::query_api::{QueryError, QueryParameters};
use ringfort_catalog::{Catalog, IdentityError, IdentityRef};
use ringfort_policy::Policy;

pub(super) const POLICY_CHARS_MAX: usize = 2_048;
const MANAGED_MAX: usize = 10;

/// The policies that a request asks for.
pub(super) struct SessionPolicies<'a> {
    pub(super) inline: Option<&'a str>,
    arns: Vec<&'a str>,
}

impl<'a> SessionPolicies<'a> {
    pub(super) fn read(form: &'a QueryParameters) -> Result<Self, QueryError> {
        // An empty policy is an error: it must not grant all of the role's rights.
        let inline = form.get("Policy");
        if let Some(text) = inline {
            if text.chars().count() > POLICY_CHARS_MAX {
                let why = format!("Policy must have at most {POLICY_CHARS_MAX} characters");
                return Err(QueryError::invalid(why));
            }
            Policy::parse_of_identity(text).map_err(|why| malformed(format!("Policy: {why}")))?;
        }
        let arns = form.list("PolicyArns", Some("arn"));
        // SDKs send an empty list as the bare name without a value.
        let is_list = form.get("PolicyArns").is_none_or(str::is_empty)
            && arns.len() == form.count_in("PolicyArns");
        if !is_list || arns.len() > MANAGED_MAX {
            let why =
                format!("Give at most {MANAGED_MAX} policies, each as PolicyArns.member.N.arn");
            return Err(QueryError::invalid(why));
        }
        Ok(Self { inline, arns })
    }

    /// Looks up the managed policies in the session's account.
    pub(super) async fn resolve(
        &self,
        catalog: &Catalog,
        account: &str,
    ) -> Result<Vec<IdentityRef>, QueryError> {
        let mut links = Vec::new();
        for arn in &self.arns {
            match catalog.policy_by_arn(account, arn).await {
                Ok(policy) => links.push(policy.link()),
                Err(IdentityError::Catalog(error)) => return Err(error.into()),
                Err(error) => return Err(malformed(error.to_string())),
            }
        }
        Ok(links)
    }
}

fn malformed(why: String) -> QueryError {
    QueryError::new(400, "MalformedPolicyDocument", why)
}
