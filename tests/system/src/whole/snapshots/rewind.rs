//! Returns the main bucket to a snapshot, as `ringfort bucket restore` does.

use super::reader::{Objects, Reader, differences};
use super::{insist, list};
use crate::random::{Random, mix};
use crate::whole::admin::Admins;
use crate::whole::exemption::Exemption;
use crate::whole::feature::Feature;
use crate::whole::objects::{BRIEF, BucketPlan, COLD, MAIN, THINNED, loosen_quota, tighten_quota};
use crate::whole::part::Run;
use ringfort_admin_api::bucket_restore::{
    BucketRestorePage, BucketRestoreRequest, KeyChange, PostBucketRewind, UnrestoredKey,
};
use std::time::Duration;
use tokio::time::sleep;

/// Sets the draws apart from the others of a seed.
const REWINDS: u64 = 0x7265_7769_6e64;

/// One restore, which may take several passes.
pub(super) struct Rewind<'a> {
    run: Run<'a>,
    request: BucketRestoreRequest,
    /// What the snapshot shows.
    wanted: Objects,
    /// Whether a page was answered.
    has_begun: bool,
}

/// What one run of the command has done.
#[derive(Debug, Default)]
pub(super) struct Pass {
    changes: Vec<KeyChange>,
    failures: Vec<UnrestoredKey>,
}

impl Pass {
    /// A restore that has no room for the old objects must not hide the new ones.
    pub(super) fn check_room(&self) -> Result<(), String> {
        let lacks_room = self.failures.iter().any(|it| it.reason.contains("quota"));
        let has_hidden = self.changes.iter().any(|it| it.version_id.is_none());
        if lacks_room && has_hidden {
            return Err(format!("a restore without room hides objects: {self:?}"));
        }
        Ok(())
    }
}

impl<'a> Rewind<'a> {
    pub(super) fn new(run: Run<'a>, snapshot: &str, prefix: &str, wanted: Objects) -> Self {
        let request = BucketRestoreRequest {
            bucket: MAIN.to_owned(),
            snapshot: Some(snapshot.to_owned()),
            prefix: prefix.to_owned(),
            ..BucketRestoreRequest::default()
        };
        Self {
            run,
            request,
            wanted,
            has_begun: false,
        }
    }

    /// Goes over all keys once. A `pause` after the first page stands for a large bucket.
    pub(super) async fn pass(
        &mut self,
        admins: &Admins,
        mut pause: Duration,
    ) -> Result<Pass, String> {
        let (mut pass, mut after) = (Pass::default(), None);
        loop {
            let page = self.page(admins, after).await?;
            self.has_begun = true;
            pass.changes.extend(page.changes);
            pass.failures.extend(page.failures);
            after = page.next;
            if after.is_none() {
                return Ok(pass);
            }
            sleep(std::mem::take(&mut pause)).await;
        }
    }

    async fn page(
        &self,
        admins: &Admins,
        after: Option<String>,
    ) -> Result<BucketRestorePage, String> {
        let (model, now_ms) = (self.run.model, self.run.clients.now_ms());
        let keys = model.expect_rewind(&self.request.prefix, now_ms, |key| {
            let object = self.wanted.get(key)?;
            Some((object.id.clone(), object.write?))
        });
        let body = BucketRestoreRequest {
            after,
            ..self.request.clone()
        };
        let page = admins.call(PostBucketRewind { body }).await;
        self.run
            .cluster
            .world
            .trace
            .note("rewind", &[], || format!("{:?}: {page:?}", self.request));
        let page = page?;
        for key in keys {
            if page.changes.iter().all(|it| it.key != key)
                && page.failures.iter().all(|it| it.key != key)
            {
                model.cancel_rewind(key);
            }
        }
        Ok(page)
    }

    /// Repeats the command until it succeeds. Returns `false` if the snapshot is gone before that.
    async fn finish(&mut self, admins: &Admins, mut pause: Duration) -> Result<bool, String> {
        insist(async || {
            let outcome = self.pass(admins, std::mem::take(&mut pause)).await;
            if outcome.as_ref().is_ok_and(|it| it.failures.is_empty()) {
                return Ok(true);
            }
            let mut names = list(admins).await?.into_iter().map(|it| Some(it.name));
            match names.any(|it| it == self.request.snapshot) {
                true => Err(format!("{outcome:?}")),
                false => Ok(false),
            }
        })
        .await
    }

    async fn compare(&self) -> Result<(), String> {
        let mut reader = Reader::new(self.run);
        let found = insist(async || reader.objects(MAIN, &self.request.prefix).await).await?;
        for key in differences(&found, &self.wanted) {
            let may_expire = key.starts_with(BRIEF) && self.run.settings.has(Feature::Lifecycle);
            if found.contains_key(key) || !may_expire || !Exemption::RewoundObjectExpires.excuses()
            {
                return Err(format!("{key} differs after {:?}", self.request));
            }
        }
        // No rule moves the current versions of these keys.
        let archived = found
            .iter()
            .find(|(key, it)| key.starts_with(THINNED) && it.is_archived);
        match archived {
            Some((key, _)) => Err(format!("{key} has come back archived")),
            None => Ok(()),
        }
    }
}

/// Rewinds a bucket at rest: perhaps to the schedule's oldest snapshot, and then to the operator's oldest.
pub(super) async fn check(run: Run<'_>, admins: &Admins) -> Result<(), String> {
    let mut random = Random::new(mix(run.cluster.world.seed ^ REWINDS));
    let prefix = random.pick(&["", "", "", "", COLD, THINNED]);
    let pause = Duration::from_secs(random.pick(&[0, 6, 12]));
    if BucketPlan::of(run).schedule.is_some() {
        let mut rewind = insist(async || to_oldest(run, admins, prefix, true).await).await?;
        if rewind.finish(admins, pause).await? {
            rewind.compare().await?;
        } else if rewind.has_begun {
            return Err(format!(
                "the schedule has deleted the source of {:?}",
                rewind.request
            ));
        }
    }
    let mut rewind = insist(async || to_oldest(run, admins, prefix, false).await).await?;
    if random.chance(500) && run.settings.has(Feature::Quotas) {
        let room = random.below(3);
        insist(async || tighten_quota(run, room).await).await?;
        let pass = insist(async || rewind.pass(admins, Duration::ZERO).await).await;
        loosen_quota(run).await?;
        pass?.check_room()?;
    }
    if !rewind.finish(admins, Duration::ZERO).await? {
        return Err(format!("the source of {:?} is gone", rewind.request));
    }
    rewind.compare().await
}

async fn to_oldest<'a>(
    run: Run<'a>,
    admins: &Admins,
    prefix: &str,
    is_scheduled: bool,
) -> Result<Rewind<'a>, String> {
    let listed = list(admins).await?;
    let oldest = listed
        .iter()
        .find(|it| it.is_final && it.is_scheduled == is_scheduled);
    let oldest = oldest.ok_or_else(|| format!("no snapshot to restore among {listed:?}"))?;
    let wanted = Reader::new(run).objects(&oldest.alias, prefix).await?;
    Ok(Rewind::new(run, &oldest.name, prefix, wanted))
}
