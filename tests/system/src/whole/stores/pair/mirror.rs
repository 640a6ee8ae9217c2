//! A pair is a mirror: after a planned switch, clients read what they read before.
//!
//! It begins when the main bucket's model has had its checks, and goes on with the same keys. Clients and operators act, and the
//! sites switch or have an accident, all in a drawn order.
//!
//! - `actions`, `identities`: what changes; `provisions`: what the second site may lack; `webhook`: who hears of it;
//! - `accidents`: promotions and rollbacks; `purge`: a stolen key; `health`: a follower that is unfit to lead;
//! - `remedies`: what an operator does about a link that is stuck;
//! - `causes`: why what clients read may differ.

mod accidents;
mod actions;
mod causes;
mod health;
mod identities;
mod provisions;
mod purge;
mod remedies;
mod webhook;

pub(super) use provisions::{Provision, TIER_HOST};
pub(super) use webhook::Webhook;

use super::ends::End;
use super::manual_steps::NAMES_KEYS;
use super::refusals::{Followed, Remedies, changes_leader, type_in};
use super::view::{VersionName, View};
use super::{Mode, Pair};
use crate::clients::cluster::AccessKey;
use crate::random::{Random, mix};
use crate::whole::exemption::Exemption;
use crate::whole::feature::Feature;
use crate::whole::objects::MAIN;
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use crate::whole::settings::LIFECYCLE_DAY;
use crate::whole::snapshots::hidden::await_freed;
use crate::whole::stores::commands::repeat;
use crate::whole::stores::contents::Contents;
use causes::Causes;
use ringfort_admin_api::failover::{Handover, RoleChange};
use ringfort_admin_api::replication::{GetLinks, LinkAction};
use ringfort_admin_api::site::SITE_REMOTE;
use ringfort_admin_api::snapshot::DeleteSnapshotHold;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::sleep;

#[derive(Clone, Copy, Debug)]
enum Event {
    Switch,
    Outage,
    Rollback,
}

pub(super) struct Mirror<'a> {
    pair: &'a Pair,
    run: Run<'a>,
    random: Random,
    ends: [End; 2],
    /// A side.
    leader: usize,
    /// Whether both sites have the main bucket.
    is_following: bool,
    /// What the second site has not defined.
    lacks: BTreeSet<Provision>,
    causes: Causes,
    /// The middle of each history that the model's clients have left. Reading it all would cost more than the rest of a seed.
    unread: BTreeSet<VersionName>,
    /// What has happened, for the report of a failure.
    log: RefCell<Vec<String>>,
    /// What clients have deleted for good since the follower was last checked.
    erased: Vec<VersionName>,
    /// The side that has written each object, by its id. All earlier ones are the first site's.
    writers: BTreeMap<String, usize>,
    keys: Vec<AccessKey>,
    /// Whether a fault may have failed keys since the follower last caught up.
    may_retry: bool,
}

impl<'a> Mirror<'a> {
    pub(super) fn new(pair: &'a Pair, run: Run<'a>) -> Result<Self, String> {
        Ok(Self {
            pair,
            run,
            random: Random::new(mix(pair.seed ^ 6)),
            ends: pair.ends(run)?,
            leader: 0,
            is_following: false,
            lacks: BTreeSet::new(),
            causes: Causes {
                features: run.settings.features.clone(),
                ..Causes::default()
            },
            unread: BTreeSet::new(),
            log: RefCell::default(),
            erased: Vec::new(),
            writers: BTreeMap::new(),
            keys: Vec::new(),
            may_retry: true,
        })
    }

    /// Leaves the first site as the leader. An error is that of an operator's command.
    pub(super) async fn run(mut self) -> Result<(), String> {
        let operated = self.operate().await;
        operated.map_err(|why| self.with_log(&why))
    }

    async fn operate(&mut self) -> Result<(), String> {
        Box::pin(self.begin()).await?;
        if self.pair.sends_deletions.get() {
            Box::pin(self.purge()).await?;
        }
        for _ in 0..self.random.between(1, 2) {
            self.act().await?;
            let event =
                self.random
                    .pick(&[Event::Switch, Event::Outage, Event::Outage, Event::Rollback]);
            self.note(&format!("{event:?}"));
            if !matches!(event, Event::Switch) {
                // An accident can bring older rules back.
                self.causes.unruled = None;
            }
            match event {
                Event::Switch => {}
                Event::Outage => Box::pin(self.outage()).await?,
                Event::Rollback => Box::pin(self.rollback()).await?,
            }
            Box::pin(self.switch()).await?;
        }
        if self.leader == 1 {
            self.act().await?;
            Box::pin(self.switch()).await?;
        }
        self.check_announcements();
        if self.pair.mode == Mode::Drill && self.random.chance(500) {
            Box::pin(self.pair.switch_amid_stragglers(self.run)).await?;
        }
        self.set("notification", actions::document("notification", false, 0))
            .await?;
        remedies::drop_snapshots(self.leader()).await?;
        let release = || DeleteSnapshotHold {
            name: MAIN.to_owned(),
        };
        self.leader().admins.insist(release).await?;
        self.pair
            .check(Promise::SpaceReturns, await_freed(self.run).await);
        Ok(())
    }

    async fn begin(&mut self) -> Result<(), String> {
        const WITH_ACLS: &str = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
        // A third site has none of the keys that clients are about to use.
        let admins = &self.leader().admins;
        for link in admins.insist(|| GetLinks {}).await?.links {
            if link.remote != SITE_REMOTE {
                admins
                    .change_link_to(&link.bucket, &link.remote, LinkAction::Remove)
                    .await?;
            }
        }
        if self.pair.was_promoted.get() {
            self.undo_unsent_items().await?;
        }
        for (key, entries) in self.leader().main().listing().await? {
            let middle = entries.into_iter().skip(1).rev().skip(3);
            self.unread.extend(middle.map(|it| (key.clone(), it.id)));
        }
        self.provide().await?;
        self.set("ownershipControls", Some(WITH_ACLS.to_owned()))
            .await?;
        self.create_user().await?;
        self.act().await?;
        if !self.pair.has_main.replace(true) {
            self.erased.clear();
            self.pair.put_site(self.leader(), None).await?;
        }
        self.is_following = true;
        self.catch_up().await?;
        self.check_erased().await?;
        if !self.pair.sends_deletions.get() {
            // The model's clients and rules have deleted these.
            let here = names(&self.leader().main().listing().await?);
            let there = names(&self.follower().main().listing().await?);
            self.causes.kept.extend(there.difference(&here).cloned());
        }
        if self.has(Feature::Rewrites) || self.run.settings.has_rewriters() {
            let command = format!("ringfort rewrite encrypt {MAIN} --wait");
            type_in(self.run.cluster, self.leader(), &command).await?;
        }
        if self.random.chance(500) {
            self.act().await?;
            Box::pin(self.switch()).await?;
        }
        Ok(())
    }

    async fn provide(&mut self) -> Result<(), String> {
        let mut needed = vec![Provision::KmsKey, Provision::Target];
        for provision in &needed {
            provision.define(&self.ends[0]).await?;
        }
        needed.extend(
            (self.has(Feature::Tiers) && !self.pair.has_main.get()).then_some(Provision::Tier),
        );
        for provision in needed {
            if self.random.chance(650) {
                provision.define(&self.ends[1]).await?;
            } else {
                self.lacks.insert(provision);
            }
        }
        self.note(&format!("the second site lacks {:?}", self.lacks));
        Ok(())
    }

    /// `ringfort replication failover --all`, between two views.
    async fn switch(&mut self) -> Result<(), String> {
        if self.leader == 0 && self.random.chance(400) {
            return Box::pin(self.switch_to_ill_site()).await;
        }
        // A promoted site gets its saved settings as soon as it can, which must not happen between the views.
        if self.leader == 1 && !self.lacks.is_empty() {
            self.leader().sync_site(false).await?;
            self.define_missing().await?;
        }
        // Otherwise the switch itself has to send the last changes. Expiry can be checked only now: a new leader makes up for it.
        if self.random.chance(if self.has(Feature::Lifecycle) {
            850
        } else {
            300
        }) {
            self.check_follower().await?;
        }
        let before = Box::pin(self.hand_over()).await?;
        Box::pin(self.check_switch(&before)).await
    }

    /// Follows the steps until the switch works. Returns the old leader's last view.
    async fn hand_over(&mut self) -> Result<View, String> {
        let mut before = View::read(self.leader(), &self.keys, &self.unread).await?;
        self.note("hands over");
        let mut remedies = Remedies::default();
        repeat(async || {
            let refusal = match self.leader().hand_over(whole_site()).await {
                Ok(None) => return Ok(()),
                Ok(Some(refusal)) => refusal,
                Err(why) => return Err(format!("{:?}; {why}", self.remove_obstacles().await)),
            };
            if Box::pin(self.follow_steps(&mut remedies, &refusal)).await? {
                before = View::read(self.leader(), &self.keys, &self.unread).await?;
            }
            Err(refusal.why.unwrap_or_default())
        })
        .await?;
        self.check_erased().await?;
        self.change_leader();
        self.may_retry = false;
        Ok(before)
    }

    async fn check_switch(&mut self, before: &View) -> Result<(), String> {
        let after = View::read(self.leader(), &self.keys, &self.unread).await?;
        Promise::SwitchInvisible.checked();
        for difference in before.diff(&after) {
            let cause = self.causes.explain(&difference, [before, &after]);
            self.fail(Promise::SwitchInvisible, cause, format!("{difference:?}"));
        }
        self.causes.begin_term();
        if !std::mem::take(&mut self.causes.unsent).is_empty() {
            self.catch_up().await?;
        }
        if self.random.chance(600) && self.can_have_rules() {
            self.let_objects_expire().await?;
        }
        Ok(())
    }

    /// Returns whether the steps may have changed what the leader shows.
    async fn follow_steps(
        &mut self,
        remedies: &mut Remedies,
        refusal: &Handover,
    ) -> Result<bool, String> {
        let why = refusal.why.as_deref().unwrap_or_default();
        self.note(why);
        if why.contains("define the missing") {
            return self.define_missing().await.map(|()| false);
        }
        // The steps must not cover up a deletion that was owed.
        if why.contains("refuses erasures") {
            self.remove_obstacles().await?;
        } else if why.contains(NAMES_KEYS) && why.contains(&format!("{MAIN}: ")) {
            self.check_erased().await?;
        }
        match remedies
            .follow(self.run.cluster, [self.leader(), self.follower()], refusal)
            .await?
        {
            Followed::Steps(steps) => Ok(steps.iter().any(changes_leader)),
            Followed::OnlyForceLeft(_) => Err(format!("the steps lead nowhere: {why}")),
        }
    }

    /// Clients rest until the rules have caught up with them. Otherwise few objects would get old enough.
    async fn let_objects_expire(&mut self) -> Result<(), String> {
        self.note("objects expire");
        self.put_rules().await?;
        // An object is due within two days, and the rules run once a day.
        for _ in 0..3 {
            let mut here = self.leader().main().listing().await?;
            here.retain(|key, _| self.causes.may_expire_current(key));
            if here
                .values()
                .filter_map(|it| it.last())
                .all(|it| it.object.is_none())
            {
                break;
            }
            sleep(LIFECYCLE_DAY).await;
        }
        self.check_follower().await?;
        // So that the next switch finds objects too.
        self.set("lifecycle", None).await?;
        self.leader().sync_site(false).await?;
        self.causes.unruled = Some(BTreeSet::new());
        Ok(())
    }

    fn change_leader(&mut self) {
        self.leader = 1 - self.leader;
    }

    async fn check_follower(&mut self) -> Result<(), String> {
        let here = self.leader().main().listing().await?;
        self.catch_up().await?;
        self.check_expired(&here).await?;
        self.check_erased().await?;
        self.check_spared().await
    }

    /// The follower's rules remove only what the leader no longer has. The follower is listed first, so no expiry can come between.
    async fn check_spared(&mut self) -> Result<(), String> {
        let there = names(&self.follower().main().listing().await?);
        let here = names(&self.leader().main().listing().await?);
        Promise::FollowerMirrors.checked();
        for name in here.difference(&there).filter(|it| self.causes.is_owed(it)) {
            let why = format!("the follower has lost {name:?}");
            self.fail(Promise::FollowerMirrors, None, why);
        }
        self.causes.note_shared(&here & &there);
        Ok(())
    }

    /// A follower that has caught up shows no object that had expired when the leader held `here`.
    async fn check_expired(&self, here: &Contents) -> Result<(), String> {
        for (key, mut entries) in self.follower().main().listing().await? {
            let marker = here.get(&key).and_then(|it| it.last());
            if !self.causes.may_expire_current(&key) || marker.is_some_and(|it| it.object.is_some())
            {
                continue;
            }
            Promise::FollowerMirrors.checked();
            let Some(shown) = entries.pop().filter(|it| it.object.is_some()) else {
                continue;
            };
            // The views around the next switch judge what has another cause.
            let mut involved = marker
                .into_iter()
                .chain([&shown])
                .map(|it| (key.clone(), it.id.clone()));
            if !involved.any(|it| self.causes.is_left_behind(&it)) {
                let why = format!(
                    "{key} {} has expired only at the leader, which has {:?}",
                    shown.id,
                    here.get(&key)
                );
                let is_revived = marker.is_none()
                    && self
                        .causes
                        .revived
                        .contains(&(key.clone(), shown.id.clone()));
                self.fail(
                    Promise::FollowerMirrors,
                    is_revived.then_some(Exemption::ExpiredCopyRevived),
                    why,
                );
            }
        }
        Ok(())
    }

    /// A follower that has caught up has lost what clients have deleted for good, if the pair is set up that way.
    async fn check_erased(&mut self) -> Result<(), String> {
        let erased = std::mem::take(&mut self.erased);
        if !self.pair.sends_deletions.get() {
            self.causes.kept.extend(erased);
        } else if !erased.is_empty() {
            Promise::FollowerMirrors.checked();
            let there = names(&self.follower().main().listing().await?);
            for name in erased.iter().filter(|it| there.contains(*it)) {
                self.fail(
                    Promise::FollowerMirrors,
                    None,
                    format!("the follower still has {name:?}"),
                );
            }
        }
        Ok(())
    }

    fn check_announcements(&self) {
        for (id, side) in self.pair.webhook.announced.lock().iter() {
            Promise::FollowerMirrors.checked();
            if self.writer_of(id) != *side {
                self.fail(
                    Promise::FollowerMirrors,
                    None,
                    format!("side {side} has announced the replica {id}"),
                );
            }
        }
    }

    fn writer_of(&self, id: &str) -> usize {
        self.writers.get(id).copied().unwrap_or(0)
    }

    /// Breaks a promise, unless the cause is known and excused.
    fn fail(&self, promise: Promise, cause: Option<Exemption>, why: String) {
        Pair::note(self.run, &format!("{cause:?}: {why}"));
        if !cause.is_some_and(Exemption::excuses) {
            self.pair.check(promise, Err(self.with_log(&why)));
        }
    }

    fn excuse(&self, cause: Exemption, why: String) {
        self.fail(cause.promises()[0], Some(cause), why);
    }

    fn leader(&self) -> &End {
        &self.ends[self.leader]
    }

    fn follower(&self) -> &End {
        &self.ends[1 - self.leader]
    }

    fn has(&self, feature: Feature) -> bool {
        self.run.settings.has(feature)
    }

    fn note(&self, what: &str) {
        let (line, mut log) = (
            format!("{MAIN} at {}: {what}", self.leader),
            self.log.borrow_mut(),
        );
        Pair::note(self.run, &line);
        log.push(line);
        log.dedup();
    }

    fn with_log(&self, why: &str) -> String {
        format!("{why}, after:\n{}", self.log.borrow().join("\n"))
    }
}

fn whole_site() -> RoleChange {
    RoleChange {
        all: true,
        ..RoleChange::default()
    }
}

fn names(contents: &Contents) -> BTreeSet<VersionName> {
    let named = contents
        .iter()
        .flat_map(|(key, entries)| entries.iter().map(move |it| (key.clone(), it.id.clone())));
    named.collect()
}
