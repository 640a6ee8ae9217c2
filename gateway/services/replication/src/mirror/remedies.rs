//! What ends each difference between a bucket and its copy at the follower. Pure.

use super::differences::Differing;
use crate::{Obstacle, ReplicationError, SITE_REMOTE};
use ringfort_admin_api::failover::lock_steps;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::step::Step;
use ringfort_admin_api::step::StepSite::{Follower, Leader};
use ringfort_catalog::Bucket;
use ringfort_objects::history::Mismatch;
use std::collections::BTreeSet;

pub(crate) const KEYS_SHOWN: usize = 10;
const MATCH_COMPLIANCE: &str = "Set the follower's compliance retentions on the same versions, or wait until they end: nobody can weaken them. `ringfort replication unsent --all --locks` lists them at the follower.";

/// One obstacle for each cause, with some of its keys.
pub(super) fn of_keys(bucket: &Bucket, differing: &Differing) -> Vec<Obstacle> {
    let name = bucket.name.as_str();
    let again = |what| Leader.manual(what).only_if("that does not help");
    let rewrite = again("Write or delete those keys again.");
    let relabel = again("Set those versions' tags and ACLs again.");
    let relock = again(MATCH_COMPLIANCE);
    let rekey = again("Make a KMS key the bucket's default, and repeat both rewrites.");
    let causes = BTreeSet::from_iter(differing.iter().map(|it| it.1));
    let obstacles = causes.into_iter().filter_map(|cause| {
        let (what, mut steps, fallback) = match cause {
            Mismatch::Own => return None,
            Mismatch::KeptCopy => (
                "shows erased or lost versions",
                discard(bucket),
                Some(&rewrite),
            ),
            Mismatch::Missing => ("lacks current versions", repair(name), Some(&rewrite)),
            Mismatch::Lock => ("has other locks", take_locks(name), Some(&relock)),
            Mismatch::Metadata => ("has other tags or ACLs", repair(name), Some(&relabel)),
            Mismatch::Unencrypted => ("differs in encryption", encrypt(name, ""), None),
            Mismatch::KmsKey => (
                "has other KMS keys",
                encrypt(name, " --reencrypt"),
                Some(&rekey),
            ),
        };
        steps.extend(fallback.cloned());
        let keys = differing.iter().filter(|it| it.1 == cause);
        let keys = Vec::from_iter(keys.take(KEYS_SHOWN).map(|it| it.0.as_str()));
        let why = format!("the follower {what}, for keys such as {keys:?}");
        Some(obstacle(bucket, &why, steps))
    });
    obstacles.collect()
}

pub(super) fn full_quota(bucket: &Bucket) -> Obstacle {
    let own = "Check whether the account has a quota that the leader lacks. If so, raise or remove that quota, and skip the other steps.";
    let mut steps = [vec![Follower.manual(own)], discard(bucket)].concat();
    let raise = Leader.manual("Raise the quota of the bucket, or of its account.");
    steps.push(raise.only_if("that does not help"));
    obstacle(bucket, "a quota is exhausted only at the follower", steps)
}

pub(super) fn unusable_key(bucket: &Bucket, error: &ReplicationError) -> Obstacle {
    let step = Leader
        .manual("Correct the bucket's default encryption, or provide its KMS key at both sites.");
    let why = format!("its default KMS key is unusable: {error}");
    obstacle(bucket, &why, vec![step])
}

/// `unrecorded`: the ids of erased versions that the follower unlocks only if a command names them.
pub(crate) fn refused_by_locks(
    bucket: &Bucket,
    can_unlock: bool,
    unrecorded: &[String],
) -> Obstacle {
    let why = "the follower refuses erasures or weaker locks";
    let name = bucket.name.as_str();
    let named = unrecorded.iter().take(KEYS_SHOWN).map(|id| {
        let flags = format!("--locks --version-id={} --discard", quoted(id));
        let text = format!("Run `ringfort replication unsent {name} {flags}`.");
        Follower.run(text).giving_up_data()
    });
    let steps = match can_unlock {
        true => lock_steps(name).into_iter().chain(named).collect(),
        false => vec![Leader.manual(MATCH_COMPLIANCE)],
    };
    obstacle(bucket, why, [steps, repair(name)].concat())
}

pub(super) fn obstacle(bucket: &Bucket, why: &str, steps: Vec<Step>) -> Obstacle {
    Obstacle {
        account: Some(bucket.owner.clone()),
        why: format!("{}: {why}", bucket.name.as_str()),
        steps,
    }
}

fn discard(bucket: &Bucket) -> Vec<Step> {
    let unsent = format!(
        "ringfort replication unsent {} --erased",
        bucket.name.as_str()
    );
    let delete = format!(
        "Save the kept copies in a new folder, and delete them: `{unsent} --fetch FOLDER --discard`."
    );
    let unlock = Follower.run(format!("First run `{unsent} --locks --discard`."));
    let unlock = bucket.lock.map(|_| unlock.only_if("a lock prevents that"));
    let steps = [Follower.run(delete)].into_iter().chain(unlock);
    steps.map(Step::giving_up_data).collect()
}

fn repair(bucket: &str) -> Vec<Step> {
    let text = format!("Run `ringfort replication repair {bucket} --to {SITE_REMOTE}`.");
    vec![Leader.run(text)]
}

fn take_locks(bucket: &str) -> Vec<Step> {
    [lock_steps(bucket), repair(bucket)].concat()
}

/// A rewrite covers the whole bucket, so one at a single site would make other versions differ.
fn encrypt(bucket: &str, flag: &str) -> Vec<Step> {
    let text = format!("Run `ringfort rewrite encrypt {bucket}{flag} --wait`.");
    vec![Follower.run(&text), Leader.run(text)]
}
