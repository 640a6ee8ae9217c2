//! Administrators who work in parallel, through all gateways, while things go wrong.
//!
//! Each gives a new user a key and one right, and then takes the right away again. They repeat a call that fails. Once a call has
//! its answer, every gateway must know of the change, or be unable to tell.

use super::feature::Feature;
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::Report;
use crate::random::{Random, mix};
use futures_util::future::join_all;
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::endpoint::Endpoint;
use ringfort_admin_api::identity::{
    Holder, IdentityChange, KeyStatus, PostIdentityChange, PutKeyStatus,
};
use ringfort_admin_api::message::{CreateKey, DeleteKey, KeyRole, PostKey};
use ringfort_catalog::{AccessKey, ROOT_ACCOUNT};
use serde::de::DeserializeOwned;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Sets the draws about rights apart from the others of a seed.
const RIGHTS: u64 = 0x7269_6768_7473;
const ADMINISTRATORS: u64 = 6;
/// How many users each of them handles at most.
const ROUNDS: u64 = 8;
/// All users share these.
const POLICY: &str = "AmazonS3ReadOnlyAccess";
const GROUP: &str = "staff";

/// Whether a seed has these administrators. Paired sites have their own.
pub(super) fn is_drawn(run: Run<'_>) -> bool {
    Random::new(mix(run.cluster.world.seed ^ RIGHTS)).chance(400)
        && !run.settings.has(Feature::TwoSites)
        && run.cluster.lie.is_none()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Revocation {
    DeleteKey,
    DisableKey,
    DeleteUser,
    DisableUser,
    DetachPolicy,
    LeaveGroup,
}

const REVOCATIONS: [Revocation; 6] = [
    Revocation::DeleteKey,
    Revocation::DisableKey,
    Revocation::DeleteUser,
    Revocation::DisableUser,
    Revocation::DetachPolicy,
    Revocation::LeaveGroup,
];

#[derive(Default)]
pub(super) struct Administrators {
    users: RefCell<BTreeSet<String>>,
    revocations: Cell<usize>,
    breaches: RefCell<Vec<String>>,
}

impl Part for Administrators {
    fn work<'a>(&'a self, run: Run<'a>, mut stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let all = join_all((0..ADMINISTRATORS).map(|it| self.administer(run, it)));
            tokio::select! {
                biased;
                _ = stop.wait_for(|is_over| *is_over) => {}
                _ = all => {}
            }
            Ok(())
        })
    }

    fn after_faults<'a>(&'a self, _: Run<'a>, report: &'a mut Report) -> Step<'a> {
        let breaches = self.breaches.take();
        report.count_asked("revocation", self.revocations.get());
        if self.revocations.get() > 0 || !breaches.is_empty() {
            report.check_none(Promise::RightsHold, breaches);
        }
        Box::pin(async { Ok(()) })
    }

    /// Deletes all users at once, which also finishes the changes that the end of the work has interrupted.
    fn check<'a>(&'a self, run: Run<'a>, _: &'a mut Report) -> Step<'a> {
        let delete = move |(number, name): (u64, String)| async move {
            let change = IdentityChange::DeleteUser { name };
            Administrator::new(run, number).change(change).await
        };
        Box::pin(async move {
            let all = join_all((0..).zip(self.users.take()).map(delete));
            let deleted = timeout(Duration::from_secs(120), all).await;
            let deleted = deleted.map_err(|_| "users cannot be deleted")?;
            deleted.into_iter().collect()
        })
    }
}

impl Administrators {
    async fn administer(&self, run: Run<'_>, number: u64) {
        let mut administrator = Administrator::new(run, number);
        for round in 0..ROUNDS {
            let user = format!("user-{number}-{round}");
            self.users.borrow_mut().insert(user.clone());
            let how = administrator.random.pick(&REVOCATIONS);
            match Box::pin(administrator.grant_and_revoke(&user, how)).await {
                Ok(()) => self.revocations.set(self.revocations.get() + 1),
                Err(why) => (self.breaches.borrow_mut()).push(format!("{user}, {how:?}: {why}")),
            }
        }
    }
}

struct Administrator<'a> {
    run: Run<'a>,
    random: Random,
}

impl<'a> Administrator<'a> {
    fn new(run: Run<'a>, number: u64) -> Self {
        let random = Random::new(mix(run.cluster.world.seed ^ mix(RIGHTS + number)));
        Self { run, random }
    }

    async fn grant_and_revoke(&mut self, user: &str, how: Revocation) -> Result<(), String> {
        let id = self.grant(user, how == Revocation::LeaveGroup).await?;
        let run = self.run;
        expect_everywhere(run, &id, true).await?;
        sleep(Duration::from_millis(self.random.pick(&[0, 0, 20, 700]))).await;

        // The key's holder keeps using it, so that the gateways cache it again after others' changes.
        let using = async {
            loop {
                ask_everywhere(run, &id).await;
                sleep(Duration::from_millis(200)).await;
            }
        };
        tokio::select! {
            biased;
            () = using => {}
            revoked = self.revoke(user, &id, how) => revoked?,
        }
        expect_everywhere(run, &id, false).await
    }

    /// Returns the id of the new user's key.
    async fn grant(&mut self, user: &str, is_by_group: bool) -> Result<String, String> {
        let name = user.to_owned();
        self.change(IdentityChange::CreateUser { name }).await?;
        let body = CreateKey {
            name: String::new(),
            role: KeyRole::ByPolicy,
            buckets: None,
            owner: None,
            new_account: false,
            own_buckets_only: false,
            access_key: None,
            secret_key: None,
            user: Some(user.to_owned()),
            expires_ms: None,
            policy: None,
        };
        let key = self.insist(|| PostKey { body: body.clone() }).await?;
        let key = key.ok_or("the new user gets no key")?;

        let mut to = Holder::User(user.to_owned());
        if is_by_group {
            to = Holder::Group(GROUP.to_owned());
            let name = GROUP.to_owned();
            self.change(IdentityChange::CreateGroup { name }).await?;
            let (user, group) = (user.to_owned(), GROUP.to_owned());
            self.change(IdentityChange::AddToGroup { user, group })
                .await?;
        }
        let policy = POLICY.to_owned();
        self.change(IdentityChange::Attach { policy, to }).await?;
        Ok(key.access_key)
    }

    async fn revoke(&mut self, user: &str, id: &str, how: Revocation) -> Result<(), String> {
        let name = user.to_owned();
        let change = match how {
            Revocation::DeleteKey => {
                let delete = || DeleteKey { id: id.to_owned() };
                return self.insist(delete).await.map(drop);
            }
            Revocation::DisableKey => {
                let disable = || PutKeyStatus {
                    id: id.to_owned(),
                    body: KeyStatus { is_active: false },
                };
                return self.insist(disable).await.map(drop);
            }
            Revocation::DeleteUser => IdentityChange::DeleteUser { name },
            Revocation::DisableUser => IdentityChange::DisableUser { name },
            Revocation::DetachPolicy => IdentityChange::Detach {
                policy: POLICY.to_owned(),
                from: Holder::User(name),
            },
            Revocation::LeaveGroup => IdentityChange::RemoveFromGroup {
                user: name,
                group: GROUP.to_owned(),
            },
        };
        self.change(change).await
    }

    async fn change(&mut self, change: IdentityChange) -> Result<(), String> {
        let request = || PostIdentityChange {
            account: ROOT_ACCOUNT.to_owned(),
            body: change.clone(),
        };
        self.insist(request).await.map(drop)
    }

    /// Asks any gateway until one answers. `None`: the subject is gone or exists already, as after an earlier attempt.
    async fn insist<E>(&mut self, request: impl Fn() -> E) -> Result<Option<E::Response>, String>
    where
        E: Endpoint<Response: DeserializeOwned>,
    {
        let gateways = Vec::from_iter(0..self.run.cluster.gateways.0.len());
        loop {
            let admin = self.run.cluster.admin(self.random.pick(&gateways));
            match admin.call(request()).await {
                Ok(answer) => return Ok(Some(answer)),
                Err(AdminError::Refused {
                    status: 404 | 409, ..
                }) => return Ok(None),
                Err(error @ AdminError::Refused { status: ..500, .. }) => {
                    return Err(error.to_string());
                }
                Err(_) => sleep(Duration::from_millis(self.random.between(50, 1_000))).await,
            }
        }
    }
}

async fn expect_everywhere(run: Run<'_>, id: &str, has_right: bool) -> Result<(), String> {
    let answers = ask_everywhere(run, id).await;
    match answers.contains(&Some(!has_right)) {
        true => Err(format!(
            "expected {has_right} for the right of {id}, but the gateways say {answers:?}"
        )),
        false => Ok(()),
    }
}

/// Whether a request with this key would have the right now, at each gateway. `None`: the request would fail.
async fn ask_everywhere(run: Run<'_>, id: &str) -> Vec<Option<bool>> {
    let gateways = &run.cluster.gateways;
    let ask = |number| async move {
        let gateway = gateways.running(number)?;
        let found = timeout(Duration::from_secs(2), gateway.catalog().access_key(id)).await;
        Some(found.ok()?.ok()?.is_some_and(|key| has_right(&key)))
    };
    join_all((0..gateways.0.len()).map(ask)).await
}

/// A disabled user has a second policy, which denies everything.
fn has_right(key: &AccessKey) -> bool {
    (key.principal.as_ref()).is_some_and(|it| it.policies.len() == 1)
}
