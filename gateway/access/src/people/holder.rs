//! Ties a role's session to the user of the person whose token has started it.

use super::{People, claims};
use crate::oidc::WebIdentity;
use ringfort_catalog::{Catalog, CatalogError, Identity, IdentityError, IdentityKind};
use serde::{Deserialize, Serialize};

/// Where the user is, or would be, of somebody with a token of the people's issuer. It is part of a session's token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TokenHolder {
    account: String,
    name: String,
    /// `None` if they had no user yet.
    id: Option<String>,
    /// When the provider issued the token, in milliseconds since 1970.
    issued_ms: u64,
    /// `None` for another application's token, in which that claim may mean something else.
    groups_claim: Option<String>,
}

impl People {
    /// Returns `None` for a token of another issuer.
    pub(crate) async fn holder_of(
        &self,
        web: &WebIdentity,
    ) -> Result<Option<TokenHolder>, CatalogError> {
        let config = self
            .openid()
            .filter(|it| it.issuer.name() == web.verified_by);
        let Some((config, person)) =
            config.zip(config.and_then(|it| claims::identify(web, it, self.now_ms())))
        else {
            return Ok(None);
        };
        let found = self.catalog.find_person(self.account(), &person).await?;
        let (name, id) = found.map(|(user, _)| (user.name, user.id)).unzip();
        Ok(Some(TokenHolder {
            account: self.account().to_owned(),
            name: name
                .or_else(|| person.user_names().pop())
                .unwrap_or_default(),
            id,
            issued_ms: person.signed_in_ms,
            groups_claim: config
                .groups_claim
                .clone()
                .filter(|_| self.is_for_people(web)),
        }))
    }
}

impl TokenHolder {
    /// Their user. It takes one read, so a renamed user counts as a deleted one.
    pub(crate) async fn user(&self, catalog: &Catalog) -> Result<Option<Identity>, CatalogError> {
        match catalog
            .identity(&self.account, IdentityKind::User, &self.name)
            .await
        {
            Err(IdentityError::Catalog(error)) => Err(error),
            found => Ok(found.ok()),
        }
    }

    /// Whether an administrator has disabled or deleted their user.
    pub(crate) fn is_barred(&self, user: Option<&Identity>) -> bool {
        let is_deleted = self.id.is_some() && self.id.as_ref() != user.map(|it| &it.id);
        is_deleted || user.is_some_and(Identity::is_disabled)
    }

    /// The name and the values of the groups claim, if the person has signed in with a later token.
    pub(crate) fn later_groups(
        &self,
        user: Option<&Identity>,
    ) -> Result<Option<(&String, Vec<String>)>, CatalogError> {
        let person = user.map(Identity::person).transpose()?.flatten();
        let later = person.filter(|it| it.signed_in_ms > self.issued_ms);
        Ok(self.groups_claim.as_ref().zip(later.map(|it| it.groups)))
    }
}
