//! Signs people in with a token of the OpenID Connect provider. Ringfort cannot ask that provider about them in between, so their
//! keys last only for a period after each sign-in.

use super::{People, SignInError, SignedIn, claims, has_same_rights, until_written};
use crate::oidc::WebIdentity;
use ringfort_catalog::audit::excerpt;
use ringfort_catalog::{Identity, Person, ProviderSettings, Suspension};
use ringfort_wire::task::boxed;

/// How far the clocks of two gateways may differ.
const CLOCK_SKEW_MS: u64 = 5 * 60_000;

impl People {
    /// Whether a token comes from the one issuer, and names the one audience, whose people become users. Other tokens, such as those
    /// of workloads, can only assume roles.
    #[must_use]
    pub fn is_for_people(&self, web: &WebIdentity) -> bool {
        self.openid().is_some_and(|config| {
            config.issuer.name() == web.provider && web.audiences.contains(&config.audience)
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
            "Tokens of this issuer and audience need a RoleArn",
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
        let fault = match claims::rights(web, config) {
            Ok(rights) => {
                (person.groups, person.policies) = rights;
                self.unknown_policy(&person).await?
            }
            Err(fault) => Some(fault),
        };
        // Some providers omit the claim of a person who has left their last group. So the keys must stop, not only the sign-in.
        person.suspension = fault.as_ref().map(|_| Suspension::BadClaims);
        let user = until_written(|| self.user_of_token(&person)).await;
        match (user.and_then(|it| SignedIn::new(it, until_ms)), fault) {
            (Ok(_) | Err(SignInError::Denied(_)), Some(fault)) => Err(denied(&fault)),
            (outcome, _) => outcome,
        }
    }

    /// Describes the first policy in the person's claim that does not exist.
    async fn unknown_policy(&self, person: &Person) -> Result<Option<String>, SignInError> {
        let account = self.account();
        for name in &person.policies {
            let exists = self.catalog.claimed_policy(account, name).await?.is_some()
                || !self.hooks.is_following().await?
                    && self.hooks.create_built_in(account, name).await?;
            if !exists {
                return Ok(Some(format!(
                    "The token names the policy {:?}, which does not exist: ask an administrator to create it, or to correct the claim",
                    excerpt(name)
                )));
            }
        }
        Ok(None)
    }

    async fn user_of_token(&self, current: &Person) -> Result<Identity, SignInError> {
        let Some((user, stored)) = self.catalog.find_person(self.account(), current).await? else {
            if let Some(why) = current.suspension {
                return Err(SignInError::Denied(why.to_string()));
            }
            self.require_rights(current).await?;
            return self.create(current).await;
        };
        // A gateway whose clock was ahead must not block every later sign-in.
        let is_misdated = stored.signed_in_ms > self.now_ms().saturating_add(CLOCK_SKEW_MS);
        if !is_misdated && !claims::supersedes(current, &stored)
            || has_same_rights(&stored, current) && self.hooks.is_following().await?
        {
            return Ok(user);
        }
        self.require_leader().await?;
        let user = self.update(&user, current).await?;
        self.catalog.settle_keys().await?;
        Ok(user)
    }
}
