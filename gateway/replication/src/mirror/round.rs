//! Compares all keys before a planned switch, over as many of its tries as that takes.

use super::differences::{Differing, Mismatch};
use crate::check::compare::SUSPECTS_MAX;
use crate::state::round::Round;
use crate::status::SurveyedLink;
use crate::{Capability, ReplicationError, Replicator};
use ringfort_rewrite::Rewrites;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::Instant;

/// A round that no try has continued for this long starts over.
const IDLE_MAX: Duration = Duration::from_mins(5);
const KEYS_SHOWN: usize = 10;

/// Why a try has not ended the switch, worst first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Delay {
    /// Waiting will not help.
    Refused(String),
    Blocked(String),
    Waiting(String),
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
        let (name, bucket) = (&surveyed.name, surveyed.bucket.name.as_str());
        let link = self.open_link(&surveyed.bucket, &name.destination).await?;
        let record = self.mirror_record(name).await?;
        let mut round = Round {
            incarnations: (surveyed.incarnation, link.incarnation().map(str::to_owned)),
            after: None,
            erasures: record.erasures,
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
            round.after = earlier.after;
        } else if end.is_none() {
            return Ok(Some(Delay::Refused(format!(
                "clients have erased too many versions in {bucket} during the switch: stop them and try again, or add --force"
            ))));
        }
        let Some(end) = end else { return Ok(None) };
        // The bucket's default may have encrypted a replica on arrival.
        let may_be_stronger = link.can(Capability::Mirror)
            && (link.bucket.has_replicas || Rewrites(&self.catalog).has_any(bucket).await?);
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
            if may_be_stronger
                && let Some(delay) = verdict(bucket, Some(link.less_encrypted(&page).await?))
            {
                return Ok(Some(delay));
            }
            (round.after, round.continued) = (page.next.clone().or(round.after), Instant::now());
            self.rounds.lock().insert(name.clone(), round.clone());
            if page.next.is_none() || round.continued >= end {
                return Ok(page
                    .next
                    .map(|it| Delay::Waiting(format!("comparing {bucket}, at {it:?}"))));
            }
        }
    }
}

/// Names the first cause that forbids a switch, with its keys and its remedy.
fn verdict(bucket: &str, differing: Option<Differing>) -> Option<Delay> {
    let Some(differing) = differing else {
        return Some(Delay::Waiting(format!("{bucket} is catching up")));
    };
    differing.iter().find_map(|(_, cause)| {
        let keys = differing.iter().filter(|it| it.1 == *cause);
        let keys: Vec<_> = keys.take(KEYS_SHOWN).map(|it| it.0.as_str()).collect();
        let why = match cause {
            Mismatch::Own => return None,
            Mismatch::KeptCopy => format!(
                "the follower would show versions that were erased or lost here, of keys such as {keys:?}. There, `ringfort replication unsent {bucket} --erased` lists all such copies, and `--fetch FOLDER --discard` saves and deletes them. If one is locked or cannot be saved, or the follower runs 0.4.0, write or delete its key again here"
            ),
            Mismatch::Missing => format!(
                "the follower lacks the current versions of keys such as {keys:?}. Send them with `ringfort replication repair {bucket}`, or write or delete those keys again here"
            ),
            Mismatch::Unencrypted => format!(
                "the follower's copies are unencrypted, of keys such as {keys:?}. There, run `ringfort rewrite encrypt {bucket} --wait`"
            ),
            Mismatch::KmsKey => format!(
                "the follower's copies lack their KMS key, for keys such as {keys:?}. With a KMS key as the bucket's default, run `ringfort rewrite encrypt {bucket} --reencrypt --wait` at both sites"
            ),
        };
        Some(Delay::Refused(format!("{bucket}: {why}. To switch regardless, add --force")))
    })
}
