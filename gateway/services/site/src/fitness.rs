//! Whether the other site is fit to take the clients: its processes treat them as this site's do, and it is healthy.
//!
//! The site that wants to hand over sends its settings, and the other answers with its objections. What a site cannot tell is an
//! objection too.

use crate::job::Task;
use crate::protocol::Purpose;
use crate::work::difference;
use crate::{SiteError, Sites};
use ringfort_admin_api::damage::{DamageCause::WrongParity, DamageQuery};
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::site::{SiteDifference, SiteDifferenceKind::Refused};
use ringfort_admin_api::step::StepSite::{Follower, Leader};
use ringfort_catalog::{CatalogError, Protections, ProviderSettings};
use ringfort_coordinator::JOB_REPORT_EVERY;
use ringfort_kms::{CHECK_KEYS_JOB, Freshness};
use ringfort_objects::Objects;
use ringfort_objects::damage::{DamageLog, VerificationPace};
use ringfort_replication::Obstacle;
use ringfort_ring::layout::{DiskEntry, DiskStanding};
use ringfort_wire::cause::FailureCause;
use ringfort_wire::message::{NodeHealthRequest, ProcessReport};
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};

/// What clients can see of one gateway's settings, by name. Empty if its release does not report them.
pub(crate) type Settings = BTreeMap<String, String>;

/// A gateway that has missed three reports has stopped.
const SILENT_AFTER_S: u64 = 3 * JOB_REPORT_EVERY.as_secs();

/// The recorded settings that every gateway applies, whatever it was given.
const APPLIED: [&str; 3] = [
    Protections::DEFAULT_COMPRESSION,
    Protections::DEFAULT_ENCRYPTION,
    Protections::LDAP_ID_ATTRIBUTE,
];

// The topics of objections. They are on the wire.
const UNKNOWN: &str = "unknown";
const FLAG: &str = "flag";
const MINIO: &str = "minio";
const DAMAGE: &str = "damage";
const HEALTH: &str = "health";

const UPGRADE: &str = "Upgrade every process that serves S3. Do the same at the leader.";
const SAME_FLAGS: &str = "Restart the processes that serve S3 with the leader's values, or else change the leader's. Leaving out a setting that is recorded or remembered keeps it, so state its value, or `none`.";
const SAME_MINIO: &str = "Start both servers with MinIO's command line and the same variables. If the sites still differ, start both with `--data` instead.";
const SEND_AGAIN: &str = "Run `ringfort replication show --wait`, which sends lost bodies again.";
const RECHECK: &str = "Run `ringfort damage check`, which confirms and lists the losses.";
const GIVE_UP: &str = "Give each up with `ringfort damage accept --bucket BUCKET --key KEY --version-id ID`. Then delete them with `ringfort replication unsent BUCKET --erased --fetch FOLDER --discard`, after the same with `--locks` instead of `--fetch` if they are locked.";
const REPLACE: &str = "Accept that loss, and remove its placeholder with `ringfort replication unsent BUCKET --discard`. Then run `ringfort replication repair BUCKET` at the leader.";
const MEND: &str = "Mend what `ringfort doctor` and `ringfort damage list` report.";

impl Sites {
    /// Asks the other site why it is unfit.
    #[boxed]
    pub(crate) async fn unfitness_of_peer(&self) -> Result<Vec<Obstacle>, SiteError> {
        let mut objections = self.inspect_peer().await?;
        // `replication show --wait` ends at the first link that is blocked, so it may never reach the lost bodies.
        if objections.iter().any(|it| it.name == DAMAGE) {
            self.replicator.check_pair_links().await?;
            objections = self.inspect_peer().await?;
        }
        // The defaults follow the leader, but only with the next comparison.
        let is_default = |it: &SiteDifference| it.detail.starts_with("--default-");
        if objections.iter().any(is_default) && self.pair().await?.pairing.is_leading {
            self.work_in_turn(Task::Compare).await?;
            objections = self.inspect_peer().await?;
        }
        Ok(objections.into_iter().map(to_obstacle).collect())
    }

    #[boxed]
    async fn inspect_peer(&self) -> Result<Vec<SiteDifference>, SiteError> {
        let pair = self.pair().await?;
        let peer = self.peer(&pair)?;
        let (own, _) = self.greet(&pair, &peer).await?;
        let settings = self.settings_of(&self.gateways().await).await?;
        let (_, outcome) = peer.call(own, Purpose::Inspect(settings)).await?;
        Ok(outcome.map_or_else(|| vec![unknown()], |it| it.refused))
    }

    /// Why this site is unfit to take over from one whose gateways have the settings `leaders`.
    #[boxed]
    pub(crate) async fn objections(
        &self,
        leaders: &[Settings],
    ) -> Result<Vec<SiteDifference>, SiteError> {
        // Only a leader learns this attribute, from its first person. The people here are its people, so it holds here too.
        let flag = format!("--{}", Protections::LDAP_ID_ATTRIBUTE);
        let recorded = self.catalog.stored_protections().await?;
        if let Some(attribute) = leaders.first().and_then(|it| it.get(&flag))
            && recorded.get(ProviderSettings::LDAP.switch).is_some()
        {
            self.catalog.learn_id_attribute(attribute).await?;
        }
        let gateways = self.gateways().await;
        let mut objections = compare(leaders, &self.settings_of(&gateways).await?);

        let readiness = self.catalog.coordinator().readiness();
        let jobs = gateways.iter().flat_map(|it| &it.failing_jobs);
        let key_checks = jobs.filter(|it| it.0 == CHECK_KEYS_JOB);
        let mut faults = BTreeSet::from_iter(key_checks.map(|it| it.2.clone()));
        faults.extend((!readiness.is_ready).then_some(readiness.reason));
        faults.extend(self.check_keys().await.err().map(|it| it.brief()));
        faults.extend(self.has_full_disk().await.then(|| "a disk is full".into()));
        let unhealthy = |why| difference(Refused, HEALTH, format!("at the follower, {why}"));
        objections.extend(faults.into_iter().map(unhealthy));

        if self.has_damage().await.unwrap_or(true) {
            let why = "the follower cannot read some versions, or cannot tell whether it can";
            objections.push(difference(Refused, DAMAGE, why.to_owned()));
        }
        Ok(objections)
    }

    /// Whether the damage log has an unreadable version, other than in a bucket that no switch covers.
    #[boxed]
    async fn has_damage(&self) -> Result<bool, SiteError> {
        let objects = Objects::new(self.catalog.clone());
        let log = DamageLog::new(objects, VerificationPace::default());
        let damage = log.summary().await;
        if damage.error.is_some() || damage.groups.is_empty() {
            return Ok(damage.error.is_some());
        }
        let pairing = self.pair().await?.pairing;
        let mut own = self.catalog.list_buckets().await?;
        own.retain(|it| it.owner == OPERATORS_ACCOUNT || pairing.excludes(it.name.as_str()));
        let is_own = |name: &str| own.iter().any(|it| it.name.as_str() == name);
        let mut query = DamageQuery::default();
        loop {
            let page = log.list(&query).await?;
            let is_found =
                (page.versions.iter()).any(|it| it.cause != WrongParity && !is_own(&it.bucket));
            if is_found || page.next.is_none() {
                return Ok(is_found);
            }
            query.cursor = page.next;
        }
    }

    /// The reports of the running processes that serve S3.
    async fn gateways(&self) -> Vec<ProcessReport> {
        let (mut all, _) = self.catalog.coordinator().process_reports().await;
        all.retain(|it| it.age_s <= SILENT_AFTER_S && it.report.s3.is_some());
        all.into_iter().map(|it| it.report).collect()
    }

    /// Their settings, with the store's record. A gateway that lacks a provider's recorded setting signs nobody in, so it equals
    /// neither a gateway that has the setting nor one of a store that has never had it.
    async fn settings_of(&self, gateways: &[ProcessReport]) -> Result<Vec<Settings>, SiteError> {
        let recorded = self.catalog.stored_protections().await?;
        let mut all = Vec::from_iter(gateways.iter().map(ProcessReport::settings));
        for settings in all.iter_mut().filter(|it| !it.is_empty()) {
            for (name, value) in recorded.in_force() {
                let entry = settings.entry(format!("--{name}"));
                let own = entry.or_insert_with(|| format!("{value} (recorded, but not given)"));
                if APPLIED.contains(&name) {
                    value.clone_into(own);
                }
            }
        }
        Ok(all)
    }

    /// Fails unless this process can get every KMS key of its site, and the one that the default encryption names.
    async fn check_keys(&self) -> Result<(), SiteError> {
        let (kms, failed) = (self.catalog.kms(), CatalogError::Kms);
        if let Some(default) = self.catalog.default_encryption().await? {
            self.catalog.check_named_key(&default).await?;
        }
        let status = kms.check(Freshness::Now).await.map_err(failed)?;
        let lacking = status.generations.into_iter().find_map(|it| it.error);
        lacking.map_or(Ok(()), |error| Err(failed(error).into()))
    }

    /// Whether a disk in service refuses new bodies. A node that is down takes none anyway, and readiness says if it is needed.
    async fn has_full_disk(&self) -> bool {
        let coordinator = self.catalog.coordinator();
        let replies = coordinator.ask_all_nodes(&NodeHealthRequest {}).await;
        let disks = replies
            .into_iter()
            .flat_map(|it| it.1)
            .flat_map(|it| it.disks);
        let layout = coordinator.layout();
        let is_used = |it: &DiskEntry| it.standing == DiskStanding::In && it.capacity_bytes > 0;
        let full = disks.filter(|it| it.is_full);
        let mut full = full.filter_map(|it| layout.as_ref()?.disk(it.disk));
        full.any(|it| is_used(it.1))
    }
}

/// The settings for which the two sites' gateways do not have the same values.
fn compare(leaders: &[Settings], followers: &[Settings]) -> Vec<SiteDifference> {
    let is_unknown = |site: &[Settings]| site.is_empty() || site.iter().any(Settings::is_empty);
    if is_unknown(leaders) || is_unknown(followers) {
        return vec![unknown()];
    }
    let names = BTreeSet::from_iter(leaders.iter().chain(followers).flat_map(Settings::keys));
    let differing = names.into_iter().filter_map(|name| {
        let [there, here] = [leaders, followers].map(|site| {
            let values = site.iter().map(|it| it.get(name).map_or("none", |it| it));
            Vec::from_iter(BTreeSet::from_iter(values)).join(" or ")
        });
        let topic = if name.starts_with("--") { FLAG } else { MINIO };
        let why = format!("{name} is {there} at the leader, but {here} at the follower");
        (there != here).then(|| difference(Refused, topic, why))
    });
    differing.collect()
}

/// The obstacle that an error stands for, if the other site has no room. Without a free byte, it cannot even record that it was asked.
pub(crate) fn lack_of_room(error: SiteError) -> Result<Obstacle, SiteError> {
    match error {
        SiteError::Peer(why) if FailureCause::of(&why) == Some(FailureCause::DisksFull) => {
            Ok(to_obstacle(difference(Refused, HEALTH, why)))
        }
        other => Err(other),
    }
}

fn unknown() -> SiteDifference {
    let why = "a site does not report its settings and health";
    difference(Refused, UNKNOWN, why.to_owned())
}

fn to_obstacle(objection: SiteDifference) -> Obstacle {
    let steps = match objection.name.as_str() {
        UNKNOWN => vec![Follower.manual(UPGRADE)],
        FLAG => vec![Follower.manual(SAME_FLAGS)],
        MINIO => vec![Follower.manual(SAME_MINIO)],
        DAMAGE => vec![
            // The leader sends no body that is only suspected to be lost.
            Follower.run(RECHECK),
            Leader.run(SEND_AGAIN),
            (Follower.manual(GIVE_UP).giving_up_data()).only_if("the leader has erased some"),
            Follower
                .manual(REPLACE)
                .only_if("`ringfort damage list` shows lost metadata"),
            Follower.manual(MEND).only_if("that does not help"),
        ],
        _ => vec![Follower.manual(MEND)],
    };
    Obstacle {
        account: None,
        why: objection.detail,
        steps,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gateways are separated by `|`.
    fn site(text: &str) -> Vec<Settings> {
        let gateway = |text: &str| {
            let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
            Settings::from_iter(pairs.map(|(name, value)| (name.into(), value.into())))
        };
        text.split_terminator('|').map(gateway).collect()
    }

    #[test]
    fn every_gateway_counts_and_silence_is_no_agreement() {
        let silent = unknown().detail;
        for (leader, follower, expected) in [
            ("--a=1", "--a=1|--a=1", ""),
            ("--a=1|--a=2", "--a=2|--a=1", ""),
            (
                "--a=1",
                "--a=1|--a=2",
                "--a is 1 at the leader, but 1 or 2 at the follower",
            ),
            (
                "--a=1",
                "--a=1 --b=2",
                "--b is none at the leader, but 2 at the follower",
            ),
            ("--a=1", "--a=1| ", &silent),
            ("--a=1", "", &silent),
            ("", "", &silent),
        ] {
            let found = compare(&site(leader), &site(follower));
            let found = String::from_iter(found.into_iter().map(|it| it.detail));
            assert_eq!(found, expected, "{leader} and {follower}");
        }
    }
}
