//! Finds the policies that the values of a policy claim name.
//!
//! The claim is often a person's groups at the provider, so a value that names no policy is ignored, as in MinIO. But a policy that
//! the person had, and that has been deleted, stays in their record and suspends them: it may have denied something.

use super::ldap::sorted;
use super::{OpenIdPeople, People, SignInError};
use ringfort_catalog::identity_rules::substitute_policy_name;
use ringfort_catalog::{Person, Suspension, aws_policies};

/// What the values of a policy claim mean.
#[derive(Default)]
pub(super) struct PolicyClaim {
    /// The names of the policies that exist.
    pub(super) found: Vec<String>,
    names_aws_policy: bool,
    /// The names under which no policy was found.
    absent: Vec<String>,
    /// The claim's name, and its value for policies. MinIO shows them one text, with only the values that name policies.
    rewritten: Option<(String, String)>,
}

impl People {
    /// Looks up the sorted values of a policy claim.
    pub(super) async fn read_policy_claim(
        &self,
        config: &OpenIdPeople,
        values: &[String],
    ) -> Result<PolicyClaim, SignInError> {
        let (account, mut claim) = (self.account(), PolicyClaim::default());
        let (mut known, mut unknown) = (Vec::new(), Vec::new());
        for value in values {
            let substitute = substitute_policy_name(value);
            let policy = match self.catalog.find_policy(account, &substitute).await? {
                None => self.catalog.find_policy(account, value).await?,
                imported => imported,
            };
            let name = match policy {
                Some(policy) if [value, &substitute].contains(&&policy.name) => policy.name,
                Some(_) if config.has_minio_names => continue,
                Some(policy) => policy.name,
                None if !self.hooks.is_following().await?
                    && self.hooks.create_built_in(account, value).await? =>
                {
                    value.clone()
                }
                None => {
                    unknown.push(value.clone());
                    claim.absent.push(substitute);
                    continue;
                }
            };
            claim.found.push(name);
            known.push(value.as_str());
        }
        let name = config
            .policy_claim
            .clone()
            .filter(|_| config.has_minio_names);
        claim.rewritten = name.map(|name| (name, known.join(",")));

        // A claim with other values lists groups, and whoever names a group at the provider must not make administrators here.
        claim.names_aws_policy = !config.has_minio_names
            && !unknown.is_empty()
            && unknown.iter().all(|it| is_of_aws(it));
        match claim.names_aws_policy {
            true => claim.found.append(&mut unknown),
            false => claim.absent.append(&mut unknown),
        }
        Ok(claim)
    }
}

impl PolicyClaim {
    /// The person with these policies, and with those that must stay in their `stored` record.
    pub(super) fn apply(&self, person: &Person, stored: Option<&Person>) -> Person {
        // A token without the claim must not make the record forget a deleted policy.
        let mut policies = stored.map(own_policies).unwrap_or_default();
        policies.retain(|it| person.suspension.is_some() || self.is_deleted(it));
        policies.extend_from_slice(&self.found);
        let mut person = person.clone();
        person.policies = sorted(policies);
        let token = person.token.get_or_insert_default();
        token.names_aws_policy = self.names_aws_policy;
        if let Some((name, text)) = &self.rewritten
            && let Some((_, values)) = token.claims.iter_mut().find(|(it, _)| it == name)
        {
            *values = Vec::from_iter((!text.is_empty()).then(|| text.clone()));
        }
        person
    }

    /// Whether the claim names this policy from a person's record, although it is gone.
    pub(super) fn is_deleted(&self, policy: &str) -> bool {
        self.absent.iter().any(|it| it.eq_ignore_ascii_case(policy))
    }
}

/// The names in a person's record that were policies of the account when they were stored.
fn own_policies(stored: &Person) -> Vec<String> {
    // Releases before 0.7.0 stored unknown names too, with this suspension.
    let is_unchecked = stored.token.is_none() && stored.suspension == Some(Suspension::BadClaims);
    // They also stored the names of AWS's policies.
    let has_aws_names = stored.token.is_none() || stored.may_name_aws_policy();
    let is_aws = |name: &str| has_aws_names && is_of_aws(name);
    let names = stored
        .policies
        .iter()
        .filter(|it| !is_unchecked && !is_aws(it));
    names.cloned().collect()
}

fn is_of_aws(name: &str) -> bool {
    let policies = aws_policies();
    policies.iter().any(|it| it.name.eq_ignore_ascii_case(name))
}
