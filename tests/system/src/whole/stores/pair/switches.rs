//! An operator's planned and unplanned switches, each compared with what the sites hold.

use super::ends::End;
use super::history::Ack;
use super::refusals::Remedies;
use super::{BUCKET, Pair, UNDONE};
use crate::whole::exemption::Exemption;
use crate::whole::fault::Fault;
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use crate::whole::stores::commands::repeat;
use crate::whole::theme::Theme;
use ringfort_admin_api::failover::{
    BucketRoleInfo, BucketRoleKind, GetBucketRoles, PostPromotion, PostUnsentKept,
};
use std::collections::BTreeSet;

/// How far the clocks of one site's machines may be from its clients', in milliseconds.
const CLOCK_MARGIN_MS: u64 = 1_000;

/// Whether enough of the first site's nodes have had wrong clocks to be the majority of a partition.
fn may_majority_have_jumped(run: Run<'_>) -> bool {
    let machines = &run.cluster.machines;
    let jumped = machines.iter().filter(|it| it.lock().has_clock_jumped);
    let may_have_one_replica = machines.len() < 3 || run.settings.faults.contains(&Fault::Resized);
    let majority = if may_have_one_replica { 1 } else { 2 };
    run.settings.theme == Theme::WrongDate || jumped.count() >= majority
}

/// A command that changes roles, with the side that is to lose the lead.
#[derive(Clone, Copy)]
pub(super) enum Switch {
    Planned(usize),
    Forced(usize),
}

impl Pair {
    /// Repeats the switch that has failed, if one has.
    pub(super) async fn finish_switch(&self, run: Run<'_>) -> Result<(), String> {
        let ends = self.ends(run)?;
        match self.unfinished.get() {
            Some(Switch::Planned(old)) => self.hand_over(run, &ends[old], &ends[1 - old]).await,
            Some(Switch::Forced(old)) => self
                .promote(run, &ends[old], &ends[1 - old])
                .await
                .map(drop),
            None => Ok(()),
        }
    }

    /// `ringfort replication failover`: the new primary has every version that the old one has acknowledged.
    pub(super) async fn hand_over(&self, run: Run<'_>, old: &End, new: &End) -> Result<(), String> {
        Self::note(run, &format!("site {} hands over", old.id));
        self.refuses_since[new.side].set(None);
        self.unfinished.set(Some(Switch::Planned(old.side)));
        repeat(async || {
            let Some(refusal) = old.hand_over(self.change()).await? else {
                return Ok(());
            };
            let why = refusal.why.clone().unwrap_or_default();
            if !erase_revived(old, &why).await? {
                // Amid faults, a step may fail many times. The first remedy must do, because the others change what clients wrote.
                Remedies::default()
                    .follow(run.cluster, [old, new], &refusal)
                    .await?;
            }
            Err(why)
        })
        .await?;
        self.unfinished.set(None);
        self.refuses_since[old.side].set(Some(run.clients.stamp()));
        let lacking = self.lacking(old, new, |_, _| true).await?;
        self.check(
            Promise::SwitchComplete,
            lacking.map_err(|why| format!("after a planned switch, {why}")),
        );
        Ok(())
    }

    /// `ringfort replication promote`. Returns the versions that the new primary has.
    pub(super) async fn promote(
        &self,
        run: Run<'_>,
        old: &End,
        new: &End,
    ) -> Result<BTreeSet<String>, String> {
        self.refuses_since[new.side].set(None);
        self.unfinished.set(Some(Switch::Forced(old.side)));
        self.was_promoted.set(true);
        let promoted = new
            .admins
            .insist(|| PostPromotion {
                body: self.change(),
            })
            .await?;
        self.unfinished.set(None);
        Self::note(run, &format!("site {} is promoted: {promoted:?}", new.id));
        let role = promoted.roles.iter().find(|it| it.bucket == BUCKET);
        let promised_ms = role.and_then(|it| it.complete_before_ms);
        if let Some(promised_ms) = promised_ms {
            let is_promised = |_: &str, ack: &Ack| ack.at_ms + CLOCK_MARGIN_MS < promised_ms;
            let mut lacking = self.lacking(old, new, is_promised).await?;
            if lacking.is_err()
                && may_majority_have_jumped(run)
                && Exemption::PromotionAfterJump.excuses()
            {
                lacking = Ok(());
            }
            self.check(
                Promise::SwitchComplete,
                lacking.map_err(|why| format!("it promises {promised_ms}, but {why}")),
            );
        }
        new.version_ids().await
    }

    /// The promoted site has gained no version of the old one since it held `before`.
    pub(super) async fn check_no_replicas(
        &self,
        old: &End,
        new: &End,
        before: &BTreeSet<String>,
    ) -> Result<(), String> {
        let (now, written) = (
            new.version_ids().await?,
            self.history.borrow().versions(old.id),
        );
        let late = written
            .iter()
            .find(|(id, _)| now.contains(id) && !before.contains(id));
        let refused = late.map_or(Ok(()), |it| {
            Err(format!("the promoted site has taken {it:?}"))
        });
        self.check(Promise::OneWriter, refused);
        Ok(())
    }

    /// Waits until the sites agree on the primary, and returns its side. The other one has reported all that it never sent.
    pub(super) async fn settle(&self, run: Run<'_>) -> Result<usize, String> {
        use BucketRoleKind::{Copy, Deposed, Primary, Secondary};
        let ends = self.ends(run)?;
        let agree = async || {
            let roles = [role(&ends[0]).await?, role(&ends[1]).await?];
            for (side, role) in roles.iter().enumerate() {
                let Some(role) = role else { continue };
                let is_compared = role.unsent.as_ref().is_some_and(|it| it.is_complete);
                if role.role == Deposed && is_compared {
                    self.keep_unsent(run, &ends[side]).await?;
                }
                let other = roles[1 - side].as_ref();
                let leads = other.is_none_or(|it| matches!(it.role, Primary | Copy));
                if role.role == Secondary && leads && role.term == other.map_or(0, |it| it.term) {
                    return Ok(1 - side);
                }
            }
            Err(format!("the sites do not agree on their roles: {roles:?}"))
        };
        let primary = repeat(agree).await?;
        self.refuses_since[1 - primary].set(Some(run.clients.stamp()));
        // While the first site has never lost its role, the second has acknowledged nothing.
        let is_unreported = |id: &str, _: &Ack| !self.reported.borrow().contains(id);
        let lacking = self
            .lacking(&ends[1 - primary], &ends[primary], is_unreported)
            .await?;
        self.check(Promise::UnsentReported, lacking);
        Ok(primary)
    }

    async fn keep_unsent(&self, run: Run<'_>, deposed: &End) -> Result<(), String> {
        let changes = deposed.unsent(BUCKET, false).await?;
        Self::note(run, &format!("site {} never sent {changes:?}", deposed.id));
        self.reported
            .borrow_mut()
            .extend(changes.into_iter().map(|it| it.version_id));
        let bucket = BUCKET.to_owned();
        deposed
            .admins
            .call(PostUnsentKept { bucket })
            .await
            .map(drop)
    }

    /// Fails inside if `to` lacks a version that `from` has acknowledged, and that `is_owed` selects.
    pub(super) async fn lacking(
        &self,
        from: &End,
        to: &End,
        is_owed: impl Fn(&str, &Ack) -> bool,
    ) -> Result<Result<(), String>, String> {
        let written = self.history.borrow().versions(from.id);
        let found = to.version_ids().await?;
        let lacking = written
            .iter()
            .find(|(id, ack)| !found.contains(id) && is_owed(id, ack));
        Ok(lacking.map_or(Ok(()), |(_, ack)| {
            Err(format!("site {} lacks {ack:?} of site {}", to.id, from.id))
        }))
    }
}

/// If a promotion has brought the bad version back, its client erases it again, as the reference says. Returns whether it has.
async fn erase_revived(leader: &End, refusal: &str) -> Result<bool, String> {
    if !refusal.contains(&format!("{UNDONE:?}")) {
        return Ok(false);
    }
    let mut bucket = leader.bucket();
    let versions = bucket.listing().await?.remove(UNDONE).unwrap_or_default();
    for bad in versions.iter().skip(1) {
        bucket.delete_version(UNDONE, &bad.id).await?;
    }
    Ok(versions.len() > 1)
}

async fn role(end: &End) -> Result<Option<BucketRoleInfo>, String> {
    let roles = end.admins.call(GetBucketRoles {}).await?.roles;
    Ok(roles.into_iter().find(|it| it.bucket == BUCKET))
}
