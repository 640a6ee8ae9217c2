//! Signs people in with a token of the OpenID Connect provider. Ringfort cannot ask that provider about them in between, so their
//! keys last only for a period after each sign-in.

use super::policy_claim::PolicyClaim;
use super::{OpenIdPeople, People, SignInError, SignedIn, claims, has_same_rights, until_written};
use crate::oidc::WebIdentity;
use ringfort_catalog::audit::excerpt;
use ringfort_catalog::{Identity, LINKS_MAX, Person, ProviderSettings, Suspension};
use ringfort_policy::CLAIM_PREFIX;
use ringfort_wire::task::boxed;

/// How far the clocks of two gateways may differ.
const CLOCK_SKEW_MS: u64 = 5 * 60_000;

impl People {
    /// Whether a token comes from the one issuer whose people become users, and was issued to their client. Other tokens, such as
    /// those of workloads and of other applications, can only assume roles.
    pub fn is_for_people(&self, web: &WebIdentity) -> bool {
        self.openid().is_some_and(|config| {
            config.issuer.name() == web.verified_by && web.client.as_ref() == Some(&config.audience)
        })
    }

    /// Creates or updates the user of the person whom a verified token names.
    ///
    /// # Errors
    /// See [`SignInError`].
    #[boxed]
    pub async fn sign_in_with_token(&self, web: &WebIdentity) -> Result<SignedIn, SignInError> {
        let config = self.openid().filter(|_| self.is_for_people(web));
        let config = config.ok_or(SignInError::Off(
            "The token was not issued to the client with which people sign in here, so it needs a RoleArn",
        ))?;
        self.require_settings(ProviderSettings::OPENID).await?;
        let denied = |why: &str| SignInError::Denied(why.to_owned());
        let person = claims::identify(web, config, self.now_ms());
        let mut person = person.ok_or_else(|| denied("The token's subject is too long"))?;
        let until_ms = person.signed_in_ms.saturating_add(person.keys_last_ms);
        if until_ms <= self.now_ms() {
            return Err(denied(
                "The token is too old: sign in at the provider again",
            ));
        }

        // A claim can create one of MinIO's policies, and that would create the account.
        self.require_account().await?;
        let may_omit = self.may_omit_claim(web, config, &person).await?;
        let (groups, values, mut fault) = match claims::rights(web, config, may_omit) {
            Ok((groups, values)) => (groups, values, None),
            Err(fault) => (Vec::new(), Vec::new(), Some(fault)),
        };
        let mut claim = self.read_policy_claim(config, &values).await?;
        if claim.found.len() > LINKS_MAX {
            claim = PolicyClaim::default();
            fault = Some(format!("A token can name at most {LINKS_MAX} policies"));
        }
        person.groups = groups;
        // Some providers omit the claim of a person who has left their last group. So the keys must stop, not only the sign-in.
        person.suspension = fault.as_ref().map(|_| Suspension::BadClaims);
        let user = until_written(|| self.user_of_token(&person, &claim)).await;
        let outcome = user.and_then(|it| SignedIn::new(it, until_ms));

        let mut policies = outcome.iter().flat_map(|it| &it.person.policies);
        if let Some(deleted) = policies.find(|it| claim.is_deleted(it)) {
            fault.get_or_insert(format!(
                "The token names the policy {deleted:?}, which has been deleted: ask an administrator to create it, or to correct the claim"
            ));
        } else if claim.found.is_empty() && !values.is_empty() && config.groups_claim.is_none() {
            fault.get_or_insert(format!(
                "The token names no policy that exists: ask an administrator to create one of [{}]",
                excerpt(&values.join("; "))
            ));
        }
        match (outcome, fault) {
            (Ok(_) | Err(SignInError::Denied(_)), Some(fault)) => Err(denied(&fault)),
            (outcome, _) => outcome,
        }
    }

    /// Whether the token has one of two configured claims, and no denial depends on the other. Keycloak and Entra ID omit empty claims.
    async fn may_omit_claim(
        &self,
        web: &WebIdentity,
        config: &OpenIdPeople,
        person: &Person,
    ) -> Result<bool, SignInError> {
        let has = |claim: &Option<String>| claim.as_ref().map(|it| web.values(it).is_some());
        let (catalog, account) = (&self.catalog, self.account());
        Ok(
            match (has(&config.groups_claim), has(&config.policy_claim)) {
                (Some(false), Some(true)) => !catalog.has_linked_denial(account).await?,
                (Some(true), Some(false)) => match catalog.find_person(account, person).await? {
                    Some((user, stored)) => !catalog.has_claimed_denial(&user, &stored).await?,
                    None => true,
                },
                _ => false,
            },
        )
    }

    async fn user_of_token(
        &self,
        person: &Person,
        claim: &PolicyClaim,
    ) -> Result<Identity, SignInError> {
        let found = self.catalog.find_person(self.account(), person).await?;
        let current = &claim.apply(person, found.as_ref().map(|(_, stored)| stored));
        let Some((user, stored)) = found else {
            if let Some(why) = current.suspension {
                return Err(SignInError::Denied(why.to_string()));
            }
            self.require_rights(current).await?;
            return self.create(current).await;
        };
        // A gateway whose clock was ahead must not block every later sign-in.
        let is_misdated = stored.signed_in_ms > self.now_ms().saturating_add(CLOCK_SKEW_MS);
        if !is_misdated && !claims::supersedes(current, &stored)
            || has_same_rights(&stored, current)
                && self.hooks.is_following().await?
                && (stored.token == current.token || !self.depends_on_claims(&user).await?)
        {
            return Ok(user);
        }
        self.require_leader().await?;
        let user = self.update(&user, current).await?;
        self.catalog.settle_keys().await?;
        Ok(user)
    }

    /// Whether one of a user's policies uses a claim.
    async fn depends_on_claims(&self, user: &Identity) -> Result<bool, SignInError> {
        let principal = self.catalog.principal_of_user(user.clone()).await?;
        let mut policies = principal.policies.iter();
        Ok(policies.any(|it| it.rules.asks_for(CLAIM_PREFIX)))
    }
}
