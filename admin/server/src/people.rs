//! Describes people from a provider, for lists and for the health report.

use crate::AdminState;
use crate::evidence::deadline::{TOO_SLOW, in_time};
use futures_util::FutureExt as _;
use ringfort_access::oidc::{CodeFlow, CodeFlowError};
use ringfort_admin_api::people::{PeopleEvidence, PersonEvidence, PersonInfo};
use ringfort_catalog::{
    CatalogError, DirectoryCheck, IdentityKind, LinkedGroups, Person, Provider, Suspension,
};
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(10);

/// What all people of an account share.
pub(crate) struct AccountFacts {
    pub(crate) linked: Arc<LinkedGroups>,
    check: Option<DirectoryCheck>,
    now_ms: u64,
}

impl AccountFacts {
    #[boxed]
    pub(crate) async fn read(state: &AdminState, account: &str) -> Result<Self, CatalogError> {
        Ok(Self {
            linked: state.catalog.linked_groups(account).await?,
            check: state.catalog.directory_check(account).await?,
            now_ms: state.now_ms(),
        })
    }

    pub(crate) fn describe(&self, user_id: &str, person: &Person) -> PersonInfo {
        let names = |groups: &[String]| {
            let linked = self.linked.matching(person, groups).into_iter();
            Vec::from_iter(linked.map(|it| it.name))
        };
        let keys_pause_ms = person.keys_pause_ms(user_id, self.check.as_ref());
        PersonInfo {
            provider: person.provider.to_string(),
            login: person.login.clone(),
            id: person.subject.clone(),
            dn: person.dn.clone(),
            linked_groups: names(&person.groups),
            unconfirmed_groups: names(&person.unconfirmed_groups),
            claimed_policies: person.policies.clone(),
            suspension: person.suspension.map(|it| it.to_string()),
            keys_pause_ms,
            is_paused: keys_pause_ms <= self.now_ms,
        }
    }
}

/// The reason for which a person's keys are stopped.
pub(crate) fn why_paused(person: &Person) -> String {
    match (person.suspension, &person.provider) {
        (Some(why), _) => format!("the person is suspended ({why})"),
        (None, Provider::Ldap) => "the person's keys are paused until a check of the directory confirms them, at the leading site if this one follows (see `ringfort doctor`)".to_owned(),
        (None, Provider::OpenId(_)) => "the person's keys are paused until their next sign-in".to_owned(),
    }
}

/// The account of people. A process without a provider may not know the setting, but finds where a gateway has checked.
pub(crate) async fn account(state: &AdminState) -> Result<String, CatalogError> {
    let checked = match has_provider(state) {
        true => None,
        false => state.catalog.checked_account().await?,
    };
    Ok(checked.unwrap_or_else(|| state.identities.people.account().to_owned()))
}

pub(crate) fn has_provider(state: &AdminState) -> bool {
    let people = &state.identities.people;
    people.ldap().is_some() || people.openid().is_some()
}

#[boxed]
pub(crate) async fn evidence(state: &AdminState) -> Result<PeopleEvidence, String> {
    let stored = tokio::time::timeout(EVIDENCE_TIMEOUT, stored_evidence(state));
    let (stored, unreachable_issuer) = tokio::join!(stored, unreachable_issuer(state));
    Ok(PeopleEvidence {
        unreachable_issuer,
        ..stored.map_err(|_| TOO_SLOW)?.map_err(|it| it.to_string())?
    })
}

#[boxed]
async fn stored_evidence(state: &AdminState) -> Result<PeopleEvidence, CatalogError> {
    let (people, account) = (&state.identities.people, account(state).await?);
    let facts = AccountFacts::read(state, &account).await?;
    // Without any sign of people, the users are not worth listing.
    if !has_provider(state) && facts.check.is_none() && facts.linked.links().next().is_none() {
        return Ok(PeopleEvidence::default());
    }
    let users = state.catalog.identities(&account, IdentityKind::User);
    let mut known = state.catalog.effective_people(&users.await?).await?;
    known.retain(|(user, _)| !user.is_disabled());
    let mut missing = BTreeSet::new();
    // A missing policy suspends whoever has it.
    for (_, person) in &known {
        if person.suspension.is_none() {
            continue;
        }
        for name in &person.policies {
            let policy = state.catalog.claimed_policy(&account, person, name).await?;
            missing.extend(policy.is_none().then(|| name.clone()));
        }
    }
    let known = known.into_iter().map(|(user, person)| {
        let is_ldap = person.provider == Provider::Ldap;
        let pause_ms = person.keys_pause_ms(&user.id, facts.check.as_ref());
        PersonEvidence {
            keys_last_ms: (!is_ldap).then_some(person.keys_last_ms),
            pause_ms: person.suspension.is_none().then_some(pause_ms),
            has_keys: !user.keys.is_empty(),
            is_missing: person.suspension == Some(Suspension::Missing),
            is_unconfirmed: person.suspension == Some(Suspension::Unconfirmed),
            has_unconfirmed_group: facts.linked.has_match(&person, &person.unconfirmed_groups),
            missing_policy: person.policies.into_iter().find(|it| missing.contains(it)),
            name: if is_ldap { person.login } else { user.name },
        }
    });
    let known = known.collect();
    let every_ms = people.ldap().map(|it| it.check_every.as_millis());
    let is_following = state.sites.is_following().await?;
    let status = people.check_status().await?;
    // A follower's attempt stops counting once the leader has checked.
    let is_overtaken = is_following
        && facts
            .check
            .as_ref()
            .is_none_or(|it| it.began_ms > status.attempted_ms);
    Ok(PeopleEvidence {
        people: known,
        is_following,
        check_every_ms: every_ms.map(|it| u64::try_from(it).unwrap_or(u64::MAX)),
        last_check: facts.check.as_ref().map(|it| (it.began_ms, it.until_ms())),
        check_error: status.error.filter(|_| !is_overtaken),
        ..PeopleEvidence::default()
    })
}

/// Takes the first step of a sign-in, which reads only the provider's cached description.
#[boxed]
async fn unreachable_issuer(state: &AdminState) -> Option<String> {
    let issuer = state.identities.people.openid()?.issuer.to_string();
    let start = CodeFlow::start(&state.identities, issuer.clone(), String::new());
    let reach = start.map(|started| match started {
        Err(error @ CodeFlowError::Unreachable) => Err(error),
        _ => Ok(()),
    });
    in_time(reach.boxed()).await.is_err().then_some(issuer)
}
