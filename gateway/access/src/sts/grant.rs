//! Ends a role's session with the right that gave it.
//!
//! A token lists the *grants* that led to its session: who assumed which role. A gateway decides each of them again, by today's
//! policies, whenever it reads the session into its cache. So a request for a cached session costs nothing more.

use super::assume::admits;
use super::requester::{access_key, session};
use super::sign_in::request;
use super::token::{Claims, SessionSource, Trailer, VerifiedToken};
use super::web_identity::judge;
use crate::IdentityService;
use crate::people::TokenHolder;
use http::HeaderMap;
use ringfort_catalog::failure::refusal;
use ringfort_catalog::{
    AccessKey, Catalog, CatalogError, Identity, IdentityKind, IdentityRef, Principal,
};
use ringfort_policy::{Context, Grant, Policy, SESSION_CLAIMS, Verdict};
use ringfort_s3::error::S3Error;
use ringfort_s3::origin::Origin;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

const ADDRESS: &str = "aws:sourceip";
/// The condition keys that keep their values from the request that assumed the role.
const KEPT: [&str; 4] = [
    "sts:rolesessionname",
    "sts:externalid",
    "aws:securetransport",
    ADDRESS,
];
/// The condition keys that count in the session's favour: an address that was not kept, and what a client can choose freely.
const WAIVED: [&str; 3] = [ADDRESS, "aws:referer", "aws:useragent"];
/// How much of a session's token the claims for a trust policy may take.
const CLAIMS_BYTES_MAX: usize = 512;

/// Somebody has assumed a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RoleGrant {
    grantee: Grantee,
    account: String,
    role: IdentityRef,
    /// The values of [`KEPT`].
    facts: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Grantee {
    Key(String),
    Session(Box<(Claims, Trailer)>),
    Token(Box<TokenGrantee>),
}

/// Somebody with a provider's token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TokenGrantee {
    provider: String,
    claims: Vec<(String, String)>,
    /// The names of the token's other claims.
    omitted: BTreeSet<String>,
    /// The hash of the trust policy that has seen all claims.
    trust: [u8; 32],
    holder: Option<TokenHolder>,
}

impl RoleGrant {
    /// Tokens are readable, also in a presigned URL. So they hold the client's address only if a policy tests it.
    pub(super) fn new(
        grantee: Grantee,
        role: &Identity,
        context: &Context,
        own: Option<&Principal>,
    ) -> Result<Self, CatalogError> {
        let mut own = own
            .iter()
            .flat_map(|it| it.policies.iter().chain(&it.limits));
        let tests_address =
            role.trust()?.asks_for(ADDRESS) || own.any(|it| it.rules.asks_for(ADDRESS));
        let is_needed = |key: &&str| *key != ADDRESS || tests_address;
        let fact = |key: &str| Some((key.to_owned(), context.get(key).first()?.clone()));
        Ok(Self {
            grantee,
            account: role.account.clone(),
            role: role.link(),
            facts: KEPT
                .into_iter()
                .filter(is_needed)
                .filter_map(fact)
                .collect(),
        })
    }

    /// The grants of a session that this key or session starts.
    pub(super) fn chain(
        key: &AccessKey,
        role: &Identity,
        context: &Context,
    ) -> Result<Vec<Self>, CatalogError> {
        let earlier = key
            .session
            .as_ref()
            .and_then(|it| VerifiedToken::read(&it.payload));
        let (mut grants, grantee) = match earlier {
            Some(earlier) => Grantee::of_session(earlier.claims),
            None => (Vec::new(), Grantee::Key(key.id.clone())),
        };
        let grant = Self::new(grantee, role, context, key.principal.as_deref())?;
        // Roles may assume each other for ever, and their tokens must not grow.
        grants.retain(|it| {
            (it.grantee.role_id(), &it.role) != (grant.grantee.role_id(), &grant.role)
        });
        grants.push(grant);
        Ok(grants)
    }

    /// Refuses unless the grantee could still assume the role. `shown`: the id in the request, for the error.
    pub(super) async fn require(
        &self,
        service: &Arc<IdentityService>,
        shown: &str,
    ) -> Result<(), S3Error> {
        let (catalog, failed) = (service.catalog(), |error: CatalogError| {
            refusal(&error.into())
        });
        let ended = || {
            S3Error::access_denied(format!(
                "The right to assume the role {} has ended.",
                self.role.name
            ))
        };
        let role = catalog.identity_by(&self.account, IdentityKind::Role, &self.role);
        let role = role.await.map_err(failed)?.ok_or_else(ended)?;
        let call = request(service, "AssumeRole", Origin::default(), &HeaderMap::new())
            .map_err(|_| ended())?;
        let context =
            |key: Option<&AccessKey>| self.recall(call.context(key, &role.account, &role.tags));
        let holds = match &self.grantee {
            Grantee::Key(id) => {
                let key = access_key(catalog, id, shown).await?;
                admits(&key, &role, &context(Some(&key)))
            }
            Grantee::Session(parts) => {
                let (mut claims, trailer) = parts.as_ref().clone();
                claims.trailer = trailer;
                let key = session(service, &VerifiedToken::without_secret(claims), shown).await?;
                admits(&key, &role, &context(Some(&key)))
            }
            Grantee::Token(token) => token.is_admitted(catalog, &role, context(None)).await,
        };
        holds.map_err(failed)?.then_some(()).ok_or_else(ended)
    }

    /// Puts the values of the first request into a context.
    fn recall(&self, mut context: Context) -> Context {
        KEPT.iter().for_each(|key| context.remove(key));
        self.facts
            .iter()
            .for_each(|(key, value)| context.add(key, value));
        let has_address = !context.get(ADDRESS).is_empty();
        context.waive(&WAIVED[usize::from(has_address)..]);
        context
    }
}

impl Grantee {
    /// A session's own grants, and the session without them.
    fn of_session(mut claims: Claims) -> (Vec<RoleGrant>, Self) {
        let mut trailer = std::mem::take(&mut claims.trailer);
        // An inline policy has allowed this step and cannot change, so the token need not carry it.
        if let SessionSource::Role(source) = &mut claims.source
            && source.limit.take().is_some()
        {
            trailer.managed_policies.clear();
        }
        (
            std::mem::take(&mut trailer.grants),
            Self::Session(Box::new((claims, trailer))),
        )
    }

    fn role_id(&self) -> Option<&str> {
        match self {
            Self::Session(parts) if let SessionSource::Role(source) = &parts.0.source => {
                Some(&source.id)
            }
            Self::Key(_) | Self::Session(_) | Self::Token(_) => None,
        }
    }
}

impl TokenGrantee {
    /// Keeps those of the `admitted` claims that the role's trust policy tests, if they fit.
    pub(super) fn new(
        provider: &str,
        admitted: &[(String, String)],
        holder: Option<TokenHolder>,
        role: &Identity,
    ) -> Result<Self, CatalogError> {
        let trust = role.trust()?;
        let is_tested = |name: &str| tests(&trust, provider, name);
        let tested = admitted.iter().filter(|(name, _)| is_tested(name));
        let bytes: usize = tested.map(|(name, value)| name.len() + value.len()).sum();
        let is_kept = |(name, _): &(String, String)| {
            SESSION_CLAIMS.contains(&name.as_str()) || bytes <= CLAIMS_BYTES_MAX && is_tested(name)
        };
        let (claims, omitted): (Vec<_>, Vec<_>) = admitted.iter().cloned().partition(is_kept);
        Ok(Self {
            provider: provider.to_owned(),
            claims,
            omitted: omitted.into_iter().map(|(name, _)| name).collect(),
            trust: trust_hash(role)?,
            holder,
        })
    }

    /// Whether the role trusts the token's holder now.
    pub(super) async fn is_admitted(
        &self,
        catalog: &Catalog,
        role: &Identity,
        context: Context,
    ) -> Result<bool, CatalogError> {
        let (mut claims, mut omitted) = (self.claims.clone(), self.omitted.clone());
        if let Some(holder) = &self.holder {
            let user = holder.user(catalog).await?;
            if holder.is_barred(user.as_ref()) {
                return Ok(false);
            }
            if let Some((name, groups)) = holder.later_groups(user.as_ref())? {
                omitted.remove(name);
                claims.retain(|(it, _)| it != name);
                claims.extend(groups.into_iter().map(|group| (name.clone(), group)));
            }
        }
        // Without a claim that the policy tests, only an unchanged policy is known to agree.
        let trust = role.trust()?;
        if omitted
            .iter()
            .any(|name| tests(&trust, &self.provider, name))
        {
            return Ok(self.trust == trust_hash(role)?);
        }
        let verdict = judge(&trust, role, &self.provider, &claims, context);
        Ok(matches!(verdict, Verdict::Allowed(_, Grant::User)))
    }
}

/// Whether a policy may test this claim, in either spelling of its key.
fn tests(trust: &Policy, provider: &str, claim: &str) -> bool {
    let keys = [
        format!("{provider}:{claim}"),
        format!("{provider}/:{claim}"),
    ];
    keys.iter()
        .any(|key| trust.asks_for(&key.to_ascii_lowercase()))
}

fn trust_hash(role: &Identity) -> Result<[u8; 32], CatalogError> {
    Ok(blake3::hash(role.role_terms()?.trust.as_bytes()).into())
}
