//! The shared job that asks the directory about every known person, and suspends those who have left.
//!
//! Only the leader of a pair writes people. A follower asks if the leader's check is late, and pauses whoever has changed.

use super::config::millis;
use super::ldap::Unreadable;
use super::{LdapPeople, People, SignInError, has_same_rights, until_written};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use ringfort_catalog::{
    CatalogError, DIRECTORY_JOB_REGISTER, DirectoryCheck, Identity, Person, Provider,
    ProviderSettings, Register, Stored,
};
use ringfort_directory::DirectoryError;
use ringfort_jobs::{
    Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Renew, Schedule, SharedJob, Step, report,
    schedule,
};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// The job's name in `ringfort jobs`.
pub const CHECK_JOB: &str = "check-directory";

/// How many people are checked at once.
const AT_ONCE: usize = 8;
/// If the directory gives no complete answer about more people than this, the whole check has failed.
const UNCHECKED_MAX: usize = 100;
const LOOK_EVERY: Duration = Duration::from_secs(5);
const LEASE: Duration = Duration::from_secs(20);

/// How the last attempt to check has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckStatus {
    /// When it ended, in milliseconds since 1970; 0 if there was none.
    pub attempted_ms: u64,
    /// Why it failed; or a fault that it has met, such as a person whom it could not check.
    pub error: Option<String>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct JobRecord {
    lease: Lease,
    status: CheckStatus,
}

#[cfg(test)]
ringfort_pins::pin!("directory-job", types: [JobRecord]);

struct HeldJob(Register<Stored<JobRecord>>);

impl HeldJob {
    fn record(&self) -> JobRecord {
        self.0.value().cloned().unwrap_or_default()
    }
}

impl Renew for HeldJob {
    async fn renew(&mut self, lease: Lease) -> Result<(), Interrupted> {
        let status = self.record().status;
        self.0
            .save(self.0.with_value(JobRecord { lease, status }))
            .await
    }
}

struct CheckJob(Arc<People>, LdapPeople);

impl SharedJob for CheckJob {
    type Item = ();

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(LOOK_EVERY.min(self.1.check_every)),
            at_once: 1,
            lease: LeaseTerms::lasting(LEASE),
            recheck_after: Duration::from_secs(2),
            backoff: Backoff {
                first: Duration::from_secs(2).min(self.1.check_every),
                max: Duration::from_secs(30).min(self.1.check_every),
            },
        }
    }

    fn describe(&self, (): &()) -> String {
        "the directory".to_owned()
    }

    async fn changed(&self) {
        self.0.check_wanted.notified().await;
    }

    async fn list(&self) -> Result<Vec<()>, Interrupted> {
        Ok(Vec::from_iter(self.is_due().await?.then_some(())))
    }

    async fn run(&self, (): &(), holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let mut held = self.0.read_job().await?;
        if !self.is_due().await? {
            return Ok(Step::Done);
        }
        held.renew(holder.acquire(held.record().lease)?).await?;
        let outcome = holder.hold(&mut held, self.0.check()).await?;
        let status = CheckStatus {
            attempted_ms: self.0.now_ms(),
            error: outcome.clone().unwrap_or_else(|it| Some(it.to_string())),
        };
        let lease = Lease::default();
        held.0
            .save(held.0.with_value(JobRecord { lease, status }))
            .await?;
        outcome.map_err(|error| Interrupted::Failed(error.to_string()))?;
        Ok(Step::Done)
    }
}

impl CheckJob {
    async fn is_due(&self) -> Result<bool, CatalogError> {
        let Self(people, ldap) = self;
        // A gateway that cannot check leaves the lease to one that can.
        if !people
            .catalog
            .has_settings_of(ProviderSettings::LDAP)
            .await?
        {
            return Ok(false);
        }
        let last = people.catalog.directory_check(people.account()).await?;
        // A check from the future was made by a gateway whose clock was ahead.
        let age_ms = |began_ms: u64| began_ms.abs_diff(people.now_ms());
        let every_ms = millis(ldap.check_every);
        if last.iter().any(|it| age_ms(it.began_ms) < every_ms) {
            return Ok(false);
        }
        // The leader gets half a period to deliver its check, which leaves the other half for this site's. Without any check, all
        // keys are paused already.
        let is_late = |it: DirectoryCheck| {
            age_ms(it.began_ms) >= every_ms.saturating_add(every_ms / 2)
                && (!it.own.is_complete || age_ms(it.own.began_ms) >= every_ms)
        };
        Ok(!people.hooks.is_following().await? || last.is_some_and(is_late))
    }
}

impl People {
    /// The background job. Never returns if there is a directory.
    #[boxed]
    pub async fn run_checks(self: Arc<Self>) {
        if let Some(ldap) = self.ldap().cloned() {
            let environment = self.catalog.coordinator().environment().clone();
            schedule(CheckJob(self, ldap), &environment).await;
        }
    }

    /// How this site's last attempt to check has ended.
    ///
    /// # Errors
    /// If the job's register could not be read.
    #[boxed]
    pub async fn check_status(&self) -> Result<CheckStatus, CatalogError> {
        Ok(self.read_job().await?.record().status)
    }

    async fn read_job(&self) -> Result<HeldJob, CatalogError> {
        let registers = self.catalog.registers();
        registers.read(DIRECTORY_JOB_REGISTER).await.map(HeldJob)
    }

    /// Checks every person from the directory once. It returns one fault that it has met on the way, if there was any.
    ///
    /// # Errors
    /// If the directory is down, or the catalog fails. People who were checked before that stay updated.
    #[boxed]
    pub async fn check(&self) -> Result<Option<String>, SignInError> {
        let (ldap, catalog, account) = (self.require_ldap()?, &self.catalog, self.account());
        self.require_settings(ProviderSettings::LDAP).await?;
        let last = catalog.directory_check(account).await?;
        let mut check = catalog.begin_directory_check(millis(ldap.keys_last))?;
        ldap.directory.probe().await?;
        let mut unreadable = Unreadable::new();
        for dn in self.linked_dns().await? {
            if !ldap.directory.shows_members(&dn).await? {
                unreadable.insert(dn);
            }
        }

        let (is_following, mut has_changed) = (self.hooks.is_following().await?, false);
        let mut own = last.as_ref().map(|it| it.own.clone()).unwrap_or_default();
        let mut note = |user: &Identity, differs: bool| {
            has_changed |= match (is_following, differs) {
                (false, _) => differs,
                (true, true) => own.paused.insert(user.id.clone()),
                (true, false) => own.paused.remove(&user.id),
            };
        };
        let outcome = self.check_all(
            &unreadable,
            is_following,
            last.as_ref(),
            &mut check,
            &mut note,
        );
        let outcome = outcome.await;
        if is_following {
            (own.began_ms, own.is_complete) = (check.began_ms, outcome.is_ok());
            catalog.store_own_check(account, &own).await?;
        }
        // An error cancels writes that may have happened.
        if has_changed || outcome.is_err() {
            catalog.settle_keys().await?;
        }
        let fault = outcome?;
        if !is_following {
            catalog.finish_directory_check(account, &check).await?;
        }
        match fault {
            Some(fault) => Ok(Some(fault)),
            None => self.dangling_link(ldap, &unreadable).await,
        }
    }

    /// Describes a link to a group that the directory lacks or hides. The denials of such a group would miss those who join it.
    async fn dangling_link(
        &self,
        ldap: &LdapPeople,
        unreadable: &Unreadable,
    ) -> Result<Option<String>, SignInError> {
        for dn in self.linked_dns().await? {
            if ldap.directory.find_group(&dn).await?.is_none() {
                return Ok(Some(format!(
                    "a group links to {dn}, which does not exist below --ldap-group-base. If it has moved or is misspelt, first link the right DN, and then remove this link"
                )));
            }
        }
        Ok(unreadable.first().map(|dn| {
            format!("a group links to {dn}, which is no group or hides its members: let --ldap-bind-dn read them")
        }))
    }

    /// Tells `note` of each user whether the directory differs from what was stored.
    async fn check_all(
        &self,
        unreadable: &Unreadable,
        is_following: bool,
        last: Option<&DirectoryCheck>,
        check: &mut DirectoryCheck,
        note: &mut (dyn FnMut(&Identity, bool) + Send),
    ) -> Result<Option<String>, SignInError> {
        let mut people = self.catalog.people(self.account()).await?;
        people.retain(|(_, person)| person.provider == Provider::Ldap);
        let total = people.len() as u64;
        let checks = people.into_iter().map(|known| {
            async move {
                let differs = match is_following {
                    true => self.has_other_rights(&known.1, unreadable).await,
                    false => self.check_person(&known, unreadable).await,
                };
                (differs, known)
            }
            .boxed()
        });
        let mut outcomes = stream::iter(Vec::from_iter(checks)).buffer_unordered(AT_ONCE);
        let mut fault = None;
        report::progress(0, Some(total), "people");
        while let Some((outcome, (user, person))) = outcomes.next().await {
            report::advance(1);
            match outcome {
                Ok(differs) => note(&user, differs),
                Err(SignInError::Directory(DirectoryError::Incomplete(why)))
                    if check.unchecked.len() < UNCHECKED_MAX =>
                {
                    let pause_ms = person.keys_pause_ms(&user.id, last);
                    check.unchecked.insert(user.id, pause_ms);
                    fault = Some(format!("cannot check the user {}: {why}", user.name));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(fault)
    }

    /// Whether the directory says something else about a person. Even a further group counts, because it may deny something.
    async fn has_other_rights(
        &self,
        stored: &Person,
        unreadable: &Unreadable,
    ) -> Result<bool, SignInError> {
        let current = until_written(|| self.ask_about(stored, Some(unreadable))).await?;
        Ok(!has_same_rights(stored, &current))
    }
}
