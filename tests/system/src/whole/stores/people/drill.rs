//! At rest, only the job checks, and no request fails. So each step can demand the exact answer, and demand it in time.

use super::company::{BY_TOKEN, ON_STAFF, gateway_of};
use super::desk::text;
use super::history::Standing;
use super::{Access, DirectoryTrouble, Employee, Held, INTERNS, People, SLACK_MS, STAFF};
use crate::random::Random;
use crate::whole::admin::Admins;
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use crate::whole::stores::commands::repeat;
use futures_util::future::try_join_all;
use ringfort_admin_api::identity::{IdentityChange, PostIdentityChange};
use ringfort_catalog::ROOT_ACCOUNT;
use ringfort_ring::ballot::Ballot;
use std::time::Duration;
use tokio::time::sleep;

const POLL_EVERY: Duration = Duration::from_millis(250);
/// Longer than the lease of a gateway that has died, even one whose clock was ahead.
const CHECK_WITHIN_MS: u64 = 60_000;
/// A gateway reads a paused key again after a second.
const RESUMES_WITHIN: Duration = Duration::from_millis(1_100);
/// Enough time to ask every gateway before the keys pause.
const BEFORE_PAUSE_MS: u64 = 2_000;

async fn sleep_until(run: Run<'_>, time_ms: u64) {
    let left_ms = time_ms.saturating_sub(People::now_ms(run));
    sleep(Duration::from_millis(left_ms)).await;
}

impl People {
    pub(super) async fn drill(&self, run: Run<'_>) -> Result<(), String> {
        for person in self.employees() {
            self.bring_back(run, person);
        }
        let hire = |login| self.equip(run, self.arrive(run, Employee::new(login, &[STAFF])));
        let (first, second, third) = tokio::try_join!(hire("ann"), hire("bob"), hire("eve"))?;
        self.await_check(run).await?;
        self.await_at_follower(run, &first, Access::Allowed).await?;

        self.misfilter(run, &third).await?;
        self.check_return(run).await?;
        self.replace_with_namesake(run, &first).await?;
        self.outage(run, &second, &third).await?;
        self.dismiss_all(run).await
    }

    /// The histories judge that no denial is lost, and that somebody who joins a nested group meanwhile gets its denial.
    async fn misfilter(&self, run: Run<'_>, joins: &Held) -> Result<(), String> {
        let staff_only = DirectoryTrouble::WrongGroupFilter(Some(STAFF));
        let troubles = [staff_only, staff_only, DirectoryTrouble::WrongUserFilter];
        self.set_trouble(run, Some(Random::new(self.seed).pick(&troubles)));
        self.change(run, joins.owner, |it| it.groups.extend([INTERNS]));
        self.await_check(run).await?;
        for (number, key) in self.lasting_keys().iter().enumerate() {
            self.ask(run, key, number % self.places(run), true).await?;
        }
        self.set_trouble(run, None);
        Ok(())
    }

    /// No trouble has cost anybody a key or a right, and a further check finds nothing to write.
    async fn check_return(&self, run: Run<'_>) -> Result<(), String> {
        self.await_check(run).await?;
        let before = user_versions(run).await?;
        sleep(RESUMES_WITHIN).await;
        for (number, key) in self.lasting_keys().iter().enumerate() {
            let last = self.histories.borrow()[key.owner].spells.last().copied();
            let is_secret = number % 2 == 0;
            let wanted = last.ok_or("nobody owns a key")?.standing.access(is_secret);
            self.expect(run, Promise::KeysOutlastOutage, key, (is_secret, wanted))
                .await?;
        }
        self.await_check(run).await?;
        let after = user_versions(run).await?;
        let written = after.iter().find(|it| !before.contains(it));
        let breach = written.map(|it| format!("a check has written {it:?}"));
        self.record(Promise::QuietCheck, breach.map_or(Ok(()), Err));
        Ok(())
    }

    async fn replace_with_namesake(&self, run: Run<'_>, key: &Held) -> Result<(), String> {
        let session = repeat(async || self.sign_in(run, key.owner, 0).await).await?;
        for held in [key, &session] {
            self.expect(
                run,
                Promise::KeysOutlastOutage,
                held,
                (false, Access::Allowed),
            )
            .await?;
        }
        let namesake = self.employee(key.owner);
        self.change(run, key.owner, |it| it.is_removed = true);
        let namesake = self.arrive(run, namesake);
        self.await_check(run).await?;
        for held in [key, &session] {
            self.expect(run, Promise::LeaversStop, held, (false, Access::Stopped))
                .await?;
        }

        repeat(async || {
            let session = self.sign_in(run, namesake, 0).await?;
            self.check_own_keys(run, &session, 0).await
        })
        .await?;
        self.expect(run, Promise::NamesakeApart, key, (false, Access::Stopped))
            .await?;
        let stopped = self.await_at_follower(run, key, Access::Stopped).await;
        self.record(Promise::LeaversStop, stopped);
        Ok(())
    }

    /// One person leaves their group while no check can confirm anybody.
    async fn outage(&self, run: Run<'_>, stays: &Held, leaves: &Held) -> Result<(), String> {
        use DirectoryTrouble::{Down, Hangs, Truncated};
        let began_ms = self.await_check(run).await?;
        let trouble = Random::new(self.seed ^ 1).pick(&[Down, Hangs, Truncated]);
        self.set_trouble(run, Some(trouble));
        self.change(run, leaves.owner, |it| it.groups.clear());
        let paused_ms = Self::now_ms(run) + self.keys_last_ms + SLACK_MS;

        let waiting = async {
            sleep_until(run, began_ms + self.keys_last_ms - BEFORE_PAUSE_MS).await;
            self.expect(
                run,
                Promise::KeysOutlastOutage,
                stays,
                (false, Access::Allowed),
            )
            .await?;
            sleep_until(run, paused_ms).await;
            for place in 0..self.places(run) {
                let access = self.ask(run, leaves, place, false).await?;
                let breach = || format!("{leaves:?} is {access:?} at {place} after the period");
                let is_paused = access == Access::Stopped;
                self.record(
                    Promise::LeaversStop,
                    is_paused.then_some(()).ok_or_else(breach),
                );
            }
            Ok(())
        };
        tokio::try_join!(waiting, self.replay_old_token(run))?;

        self.set_trouble(run, None);
        self.await_check(run).await?;
        sleep(RESUMES_WITHIN).await;
        self.expect(
            run,
            Promise::KeysOutlastOutage,
            stays,
            (false, Access::Allowed),
        )
        .await?;
        self.expect(run, Promise::LeaversStop, leaves, (false, Access::Denied))
            .await?;
        let resumed = self.await_at_follower(run, stays, Access::Allowed).await;
        self.record(Promise::KeysOutlastOutage, resumed);
        Ok(())
    }

    /// The histories judge that the old token brings no right back, and that the keys of the other person have paused.
    async fn replay_old_token(&self, run: Run<'_>) -> Result<(), String> {
        let person = BY_TOKEN[0];
        let old = self.issue_token(run, person, ON_STAFF);
        sleep(Duration::from_secs(1)).await;
        let restricted = Standing {
            is_restricted: true,
            ..ON_STAFF
        };
        let new = self.issue_token(run, person, restricted);
        for token in [new, old] {
            // A clock that was ahead may have dated a suspension, which these tokens then cannot end.
            if let Err(why) = self.present(run, person, token, 0).await
                && self.skew_ms == 0
            {
                return Err(format!("a token is refused at rest: {why}"));
            }
        }
        sleep(Duration::from_secs(2)).await;
        for key in BY_TOKEN.into_iter().flat_map(|it| self.keys_of(it)) {
            for place in 0..self.places(run) {
                self.ask(run, &key, place, true).await?;
            }
        }
        Ok(())
    }

    /// Later checks compare what the sites show, and jump the clocks. The groups stay, and the job goes on.
    async fn dismiss_all(&self, run: Run<'_>) -> Result<(), String> {
        let (admins, gateway) = (Admins::of(run.cluster), gateway_of(run, 0)?);
        repeat(async || {
            let people = gateway.catalog().people(ROOT_ACCOUNT).await.map_err(text)?;
            let deletions = people.into_iter().map(|(user, _)| {
                admins.call(PostIdentityChange {
                    account: ROOT_ACCOUNT.to_owned(),
                    body: IdentityChange::DeleteUser { name: user.name },
                })
            });
            try_join_all(deletions).await.map(drop)
        })
        .await
    }

    /// Waits until the job has completed a check that began after the call. Returns when that began.
    pub(super) async fn await_check(&self, run: Run<'_>) -> Result<u64, String> {
        let asked_ms = Self::now_ms(run);
        while Self::now_ms(run) < asked_ms + CHECK_WITHIN_MS {
            sleep(POLL_EVERY).await;
            let gateway = gateway_of(run, 0)?;
            if let Ok(Some(check)) = gateway.catalog().directory_check(ROOT_ACCOUNT).await
                && (asked_ms + 1..=Self::now_ms(run)).contains(&check.began_ms)
            {
                self.note_check(run, check.began_ms, Self::now_ms(run));
                return Ok(check.began_ms);
            }
        }
        Err("the job completes no check of the directory".to_owned())
    }

    /// Waits until the follower, if there is one, gives this answer to an open request.
    pub(super) async fn await_at_follower(
        &self,
        run: Run<'_>,
        key: &Held,
        wanted: Access,
    ) -> Result<(), String> {
        let place = run.clients.gateways();
        if self.follower.is_none() {
            return Ok(());
        }
        repeat(async || match self.probe(run, key, place, false).await? {
            access if access == wanted => Ok(()),
            access => Err(format!("at the follower, {key:?} stays {access:?}")),
        })
        .await
    }

    /// Every gateway of the first site gives this answer at once, to a secret request or to an open one.
    async fn expect(
        &self,
        run: Run<'_>,
        promise: Promise,
        held: &Held,
        (is_secret, wanted): (bool, Access),
    ) -> Result<(), String> {
        for place in 0..run.clients.gateways() {
            let access = self.ask(run, held, place, is_secret).await?;
            let breach = || format!("{held:?} is {access:?} at {place}, not {wanted:?}");
            self.record(promise, (access == wanted).then_some(()).ok_or_else(breach));
        }
        Ok(())
    }

    pub(super) fn keys_of(&self, person: usize) -> Vec<Held> {
        let mut keys = self.held.borrow().clone();
        keys.retain(|it| it.owner == person && it.credentials.token.is_none());
        keys
    }

    /// The keys of people from the directory that must still exist.
    fn lasting_keys(&self) -> Vec<Held> {
        let keys = self.employees().into_iter().flat_map(|it| self.keys_of(it));
        keys.filter(|it| it.is_lasting).collect()
    }
}

/// The registers of all users, each with the ballot of its last write.
async fn user_versions(run: Run<'_>) -> Result<Vec<(String, Ballot)>, String> {
    let gateway = gateway_of(run, 0)?;
    let list = async || gateway.catalog().list_mirrored().await.map_err(text);
    let mut listed = repeat(list).await?;
    listed.retain(|it| it.0.starts_with("identity/root/user/"));
    Ok(listed)
}
