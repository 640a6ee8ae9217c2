//! Compares all keys before a planned switch, over as many of its tries as that takes.

use super::differences::Differing;
use super::remedies;
use crate::check::compare::{PairedPage, SUSPECTS_MAX};
use crate::link::Link;
use crate::protocol::message::Message;
use crate::state::round::Round;
use crate::status::SurveyedLink;
use crate::{Obstacle, ReplicationError, Replicator};
use ringfort_admin_api::step::StepSite::Leader;
use ringfort_catalog::Bucket;
use ringfort_objects::System;
use ringfort_objects::history::Mismatch;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::Instant;

/// A round that no try has continued for this long starts over.
const IDLE_MAX: Duration = Duration::from_mins(5);

/// Why a try has not ended the switch, worst first.
pub(crate) enum Delay {
    /// Waiting will not help.
    Refused(Vec<Obstacle>),
    Blocked(String),
    Waiting(String),
}

impl Delay {
    /// The worse of two delays. Refusals add up, so that one tenant's hides no other's.
    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Refused(mut all), Self::Refused(more)) => {
                all.extend(more);
                Self::Refused(all)
            }
            (Self::Waiting(_), worse) | (_, worse @ Self::Refused(_)) | (worse, _) => worse,
        }
    }
}

impl Replicator {
    /// Compares the keys that clients have erased versions of, and then pages until `end`. Without one, writes have stopped, and
    /// only the erasures are left. Returns what keeps the bucket from being switched.
    #[boxed]
    pub(crate) async fn continue_round(
        &self,
        surveyed: &SurveyedLink,
        end: Option<Instant>,
    ) -> Result<Option<Delay>, ReplicationError> {
        let (name, bucket) = (&surveyed.name, &*surveyed.bucket);
        let link = self.open_link(&surveyed.bucket, &name.destination).await?;
        let record = self.mirror_record(name).await?;
        let mut round = Round {
            incarnations: (surveyed.incarnation, link.incarnation().map(str::to_owned)),
            after: None,
            erasures: record.erasures,
            has_extras: false,
            continued: Instant::now(),
        };
        let earlier = self.rounds.lock().get(name).cloned();
        if let Some(earlier) = earlier.filter(|it| it.incarnations == round.incarnations)
            && earlier.continued.elapsed() < IDLE_MAX
            && let Some(keys) = record
                .suspects
                .get(..record.erasures.wrapping_sub(earlier.erasures))
        {
            if let Some(delay) = verdict(bucket, self.differing(&link, keys).await?) {
                return Ok(Some(delay));
            }
            (round.after, round.has_extras) = (earlier.after, earlier.has_extras);
        } else if end.is_none() {
            let why = "clients have erased too many versions during the switch";
            let steps = vec![Leader.manual("Stop the clients that erase versions.")];
            let obstacle = remedies::obstacle(bucket, why, steps);
            return Ok(Some(Delay::Refused(vec![obstacle])));
        }
        let Some(end) = end else { return Ok(None) };
        loop {
            let page = self
                .check_page(surveyed, &link, round.after.as_deref())
                .await?;
            let suspects: Vec<_> = page.suspects().collect();
            for keys in suspects.chunks(SUSPECTS_MAX) {
                if let Some(delay) = verdict(bucket, self.differing(&link, keys).await?) {
                    return Ok(Some(delay));
                }
            }
            let unlike = self.unlike_after_drain(&link, &page).await?;
            round.has_extras |=
                page.has_extras() || unlike.as_ref().is_some_and(|it| !it.is_empty());
            let first = self.hinders_rewrites(bucket, unlike.as_ref()).await;
            if let Some(delay) = verdict(bucket, unlike) {
                return Ok(first.into_iter().chain([delay]).reduce(Delay::and));
            }
            (round.after, round.continued) = (page.next.clone().or(round.after), Instant::now());
            self.rounds.lock().insert(name.clone(), round.clone());
            let Some(next) = page.next else {
                return self.compare_room(&link).await;
            };
            if round.continued >= end {
                let why = format!("comparing {}, at {next:?}", bucket.name.as_str());
                return Ok(Some(Delay::Waiting(why)));
            }
        }
    }

    /// The keys with a version that still differs once its changes have arrived. `None` if the link does not catch up.
    #[boxed]
    async fn unlike_after_drain(
        &self,
        link: &Link,
        page: &PairedPage,
    ) -> Result<Option<Differing>, ReplicationError> {
        let now_ms = link.now_ms();
        let keys = Vec::from_iter(page.keys.iter().map(|it| &it.0));
        let viewed = link.view_all(keys, now_ms).await?;
        if link.unlike(&viewed, now_ms).await?.is_empty() {
            return Ok(Some(Vec::new()));
        }
        match self.drain(link).await? {
            true => link.unlike(&viewed, now_ms).await.map(Some),
            false => Ok(None),
        }
    }

    /// Refuses if these differences call for a rewrite that would wait for the bucket's default KMS key.
    #[boxed]
    async fn hinders_rewrites(
        &self,
        bucket: &Bucket,
        differing: Option<&Differing>,
    ) -> Option<Delay> {
        let needs_rewrite = |it: Mismatch| matches!(it, Mismatch::Unencrypted | Mismatch::KmsKey);
        let (key, _) = differing?.iter().find(|it| needs_rewrite(it.1))?;
        let object = self.objects.object(&System, bucket, key);
        let why = object.check_default_key().await.err()?.into();
        Some(Delay::Refused(vec![remedies::unusable_key(bucket, &why)]))
    }

    /// Refuses if a quota is exhausted only at the follower. The second look follows the erasures that were on their way.
    #[boxed]
    async fn compare_room(&self, link: &Link) -> Result<Option<Delay>, ReplicationError> {
        let ask = || link.call::<Option<bool>>("test", Message::HasRoom, None);
        if ask().await? == Some(true) {
            return Ok(None);
        }
        let bucket = &link.bucket;
        let here = self.objects.has_room(bucket).await;
        Ok(match (here, self.drain(link).await?, ask().await?) {
            (Some(false), ..) | (.., Some(true)) => None,
            (Some(_), true, Some(_)) => Some(Delay::Refused(vec![remedies::full_quota(bucket)])),
            _ => verdict(bucket, None),
        })
    }
}

/// Refuses if any of the differences forbids a switch. Waits if they are not known yet.
fn verdict(bucket: &Bucket, differing: Option<Differing>) -> Option<Delay> {
    let Some(differing) = differing else {
        let why = format!("{} is catching up", bucket.name.as_str());
        return Some(Delay::Waiting(why));
    };
    let obstacles = remedies::of_keys(bucket, &differing);
    (!obstacles.is_empty()).then_some(Delay::Refused(obstacles))
}
