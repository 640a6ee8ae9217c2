//! Reads a person from a verified OpenID Connect token. Pure.

use super::OpenIdPeople;
use super::config::millis;
use super::ldap::sorted;
use crate::oidc::{DISTRIBUTED_CLAIMS, WebIdentity};
use ringfort_catalog::{PERSON_GROUPS_MAX, PERSON_TEXT_BYTES_MAX, Person, Provider, TokenFacts};

/// A sign-in that changes nothing else is stored only once it adds this part of the keys' period. Every write makes all gateways
/// read their keys again, and SDKs sign in every hour.
const RENEWALS_PER_PERIOD: u64 = 30;

/// Who the token is about, without their rights. Returns `None` if its subject is too long to store.
pub(super) fn identify(web: &WebIdentity, config: &OpenIdPeople, now_ms: u64) -> Option<Person> {
    let claim = |name| {
        web.claim(name)
            .filter(|it| it.len() <= PERSON_TEXT_BYTES_MAX)
    };
    let subject = claim("sub")?;
    let login = claim("email").or_else(|| claim("preferred_username"));
    // Some providers write fractions of a second.
    let issued_s = claim("iat").and_then(|it| it.split('.').next()?.parse::<u64>().ok());
    let provider = Provider::OpenId(web.provider.clone());
    Some(Person {
        suspension: None,
        signed_in_ms: issued_s.map_or(now_ms, |it| it.saturating_mul(1_000).min(now_ms)),
        keys_last_ms: millis(config.keys_last),
        token: Some(TokenFacts {
            claims: web.policy_claims.clone(),
            names_aws_policy: false,
        }),
        ..Person::unconfirmed(
            provider,
            Some(subject.to_owned()),
            login.unwrap_or(subject).to_owned(),
        )
    })
}

/// The values of the groups claim and of the policy claim. `may_omit`: whether an omitted claim counts as an empty one.
///
/// # Errors
/// A sentence for the person. Leaving anything out could lose a denial.
pub(super) fn rights(
    web: &WebIdentity,
    config: &OpenIdPeople,
    may_omit: bool,
) -> Result<(Vec<String>, Vec<String>), String> {
    let groups = values(web, config.groups_claim.as_deref(), may_omit)?;
    // MinIO's users write several policies into one text.
    let policies = values(web, config.policy_claim.as_deref(), may_omit)?;
    let policies = policies.iter().flat_map(|it| it.split(',')).map(str::trim);
    let policies = sorted(
        policies
            .filter(|it| !it.is_empty())
            .map(str::to_owned)
            .collect(),
    );
    if groups.len().max(policies.len()) > PERSON_GROUPS_MAX {
        return Err(format!(
            "A claim can have at most {PERSON_GROUPS_MAX} values"
        ));
    }
    Ok((groups, policies))
}

/// A provider may omit a claim because it has too many values, or because the client has not asked for it.
fn values(web: &WebIdentity, claim: Option<&str>, may_omit: bool) -> Result<Vec<String>, String> {
    let Some(claim) = claim else {
        return Ok(Vec::new());
    };
    if let Some(values) = web.values(claim) {
        return Ok(sorted(values));
    }
    // These are Entra ID's two ways to say that a person has too many groups.
    let distributed = web.values(DISTRIBUTED_CLAIMS).unwrap_or_default();
    let is_too_long = distributed.iter().any(|it| it == claim)
        || claim == "groups" && web.claim("hasgroups").is_some();
    Err(match is_too_long {
        false if may_omit => return Ok(Vec::new()),
        true => format!(
            "Your claim {claim:?} is too long for a token: ask an administrator to let the provider send only the groups assigned to the application"
        ),
        false => format!(
            "The token has no claim {claim:?}: ask an administrator to add it at the provider, which may omit an empty one"
        ),
    })
}

/// Whether a sign-in must replace the stored person.
pub(super) fn supersedes(current: &Person, stored: &Person) -> bool {
    // An older token must not bring back the rights that a newer one has taken away.
    let Some(newer_ms) = current.signed_in_ms.checked_sub(stored.signed_in_ms) else {
        return false;
    };
    let renewed = Person {
        signed_in_ms: current.signed_in_ms,
        ..stored.clone()
    };
    renewed != *current || newer_ms > current.keys_last_ms / RENEWALS_PER_PERIOD
}
