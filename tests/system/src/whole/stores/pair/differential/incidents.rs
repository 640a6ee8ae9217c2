//! What befalls a pair between two planned switches, with the steps that the guide gives.

use super::super::ailments;
use super::super::ends::HOSTS;
use super::super::refusals::type_in;
use super::super::view::{Aspect, Question, View, markers_that_stay};
use super::Sites;
use super::call::{BUCKETS, Call, client, get_json, owner_of};
use super::judge::Setup;
use super::routes::{Emphasis, Route};
use super::site_view::{bucket_names, items};
use crate::whole::promise::Promise;
use crate::whole::stores::commands::repeat;
use crate::whole::stores::outside::Trouble;
use ringfort_admin_api::failover::{BucketRoleKind, GetBucketRoles, UnsentKind};
use ringfort_s3::operation::Operation;
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;

const LABELS: [Aspect; 4] = [Aspect::Tags, Aspect::Hold, Aspect::Retention, Aspect::Acl];
const LABEL_CHANGES: [Operation; 5] = [
    Operation::PutObjectTagging,
    Operation::DeleteObjectTagging,
    Operation::PutObjectAcl,
    Operation::PutObjectLegalHold,
    Operation::PutObjectRetention,
];

#[derive(Clone, Copy, Debug)]
enum Incident {
    /// The follower takes snapshots, which hold what clients erase next.
    Snapshots,
    Line(Trouble),
    Restart,
    /// One of a site's three nodes loses its power, perhaps until after the switch.
    NodeDown,
    /// The follower has no room while clients work.
    NoRoom,
    Promotion,
    /// Someone changes identities and settings at the follower.
    WrongSite,
    /// The operators of an existing pair run `site mirror`.
    Consent,
    /// A stolen `admin` key erases all that it can.
    Purge,
}

impl Sites<'_> {
    #[boxed(?Send)]
    pub(super) async fn suffer_incident(&mut self) -> Result<(), String> {
        let setup = self.workload.past.setup;
        let with = |emphasis| u64::from(self.workload.emphasis == emphasis);
        let offered = [
            (Incident::Snapshots, 2 + 10 * with(Emphasis::Quotas)),
            (Incident::Line(Trouble::RefusesConnections), 2),
            (Incident::Line(Trouble::Flaky(300)), 2),
            (Incident::Restart, 1),
            (
                Incident::NodeDown,
                6 * u64::from(self.cluster.machines.len() > 1),
            ),
            (Incident::NoRoom, 1),
            (
                Incident::Promotion,
                5 + 4 * (with(Emphasis::Rights) + with(Emphasis::Locks)),
            ),
            (Incident::WrongSite, 1 + 2 * with(Emphasis::Rights)),
            (Incident::Consent, u64::from(setup == Setup::Deletes)),
            (Incident::Purge, 2 * u64::from(setup != Setup::Plain)),
        ];
        let incident = offered[self.random.weighted(&offered.map(|it| it.1))].0;
        self.note(&format!("{incident:?}"));
        match incident {
            Incident::Snapshots => drop(self.take_snapshots().await?),
            Incident::Line(trouble) => self.set_line(Some(trouble)),
            Incident::Restart => self.ends[self.random.index(2)]
                .admins
                .restart_gateways_with(|_| ()),
            Incident::NodeDown => {
                let (end, node) = (&self.ends[self.random.index(2)], self.random.index(3));
                end.of_cluster(self.cluster, |it| it.machines[node].lock().crash(true))?;
            }
            Incident::NoRoom => ailments::fill(self.cluster, &self.ends[1]).await?,
            Incident::Promotion => return self.promote().await,
            Incident::WrongSite => self.change_follower().await?,
            Incident::Consent => {
                self.consent().await?;
                self.workload.past.setup = Setup::Mirror;
                self.may_refuse = true;
            }
            Incident::Purge => return self.purge().await,
        }
        self.work(15).await?;
        self.set_line(None);
        match incident {
            Incident::NoRoom => ailments::make_room(self.cluster, &self.ends[1]).await,
            Incident::NodeDown if self.random.chance(500) => self.start_nodes(),
            _ => Ok(()),
        }
    }

    fn set_line(&self, trouble: Option<Trouble>) {
        for host in HOSTS {
            self.cluster.outside.set_trouble(host, trouble);
        }
    }

    fn begin_to_diverge(&mut self) {
        self.may_refuse = true;
        self.workload.past.has_diverged = true;
        self.workload.is_unsent = true;
    }

    /// The guide's "When the leader is lost" and "When it returns". The next switch has to notice the unsent rights by itself.
    #[boxed(?Send)]
    async fn promote(&mut self) -> Result<(), String> {
        self.check_follower().await?;
        self.set_line(Some(Trouble::RefusesConnections));
        self.begin_to_diverge();
        self.work(8).await?;
        self.change_labels(6).await?;
        self.workload.is_unsent = false;
        self.ends.reverse();
        self.workload.past.promote();
        self.workload.relabelled.clear();
        type_in(
            self.cluster,
            &self.ends[0],
            "ringfort replication promote --all",
        )
        .await?;
        self.work(8).await?;
        self.change_labels(2).await?;
        self.set_line(None);

        let [leader, follower] = &self.ends;
        leader.sync_site(false).await?;
        let shared = &bucket_names(leader).await? & &bucket_names(follower).await?;
        let past = &mut self.workload.past;
        for bucket in &shared {
            if past.of(bucket).is_unsent {
                continue;
            }
            repeat(async || {
                let roles = follower.admins.call(GetBucketRoles {}).await?.roles;
                match roles
                    .iter()
                    .any(|it| it.bucket == *bucket && is_demoted(it.role))
                {
                    true => Ok(()),
                    false => Err(format!("the old leader does not yield {bucket}: {roles:?}")),
                }
            })
            .await?;
            let clients = [leader, follower].map(|end| client(end, owner_of(bucket), bucket));
            let past = past.of(bucket);
            let staying = markers_that_stay(clients, |it| past.erased.contains(it)).await?;
            past.unsent.extend(staying);
        }
        if self.random.chance(700) && !self.discard().await? {
            return Ok(());
        }
        self.keep_unsent().await
    }

    #[boxed(?Send)]
    async fn change_labels(&mut self, changes: usize) -> Result<(), String> {
        for _ in 0..changes {
            let route = Route::S3(self.random.pick(&LABEL_CHANGES));
            self.workload.act(&self.ends[0], &route).await?;
        }
        Ok(())
    }

    /// Returns whether an object is left that needs `--keep`. For a lock that stays, the operator waits for what the switch says.
    #[boxed(?Send)]
    async fn discard(&mut self) -> Result<bool, String> {
        let follower = &self.ends[1];
        let command = "ringfort replication unsent --all --discard --json";
        let is_done = self.decide(command).await?;
        let (mut needs_keep, mut staying) = (false, Vec::new());
        for role in follower.admins.insist(|| GetBucketRoles {}).await?.roles {
            let bucket = &role.bucket;
            if !is_demoted(role.role) || self.workload.past.of(bucket).is_unsent {
                continue;
            }
            let left = repeat(async || follower.unsent(bucket, false).await).await?;
            let objects = left.iter().filter(|it| it.kind != UnsentKind::Labels);
            let held_keys = BTreeSet::from_iter(objects.map(|it| &it.key));
            needs_keep |= !held_keys.is_empty();

            let mut views = Vec::new();
            for end in &self.ends {
                views.push(
                    View::of_bucket(client(end, owner_of(bucket), bucket), &BTreeSet::new())
                        .await?,
                );
            }
            for difference in views[0].diff(&views[1]) {
                let Question::Version(name, aspect) = &difference.question else {
                    continue;
                };
                let retention = views[1].retentions.get(name);
                let may_stay =
                    held_keys.contains(&name.0) || retention.is_some_and(|it| it.is_compliance);
                // The new leader's own changes may still be on their way.
                let is_own = self
                    .workload
                    .relabelled
                    .contains(&(bucket.clone(), name.clone()));
                if LABELS.contains(aspect) && !is_own && (is_done || !may_stay) {
                    staying.push(format!("{bucket}: {difference:?}"));
                }
            }
        }
        self.require(Promise::DiscardUndoes, staying)?;
        Ok(needs_keep)
    }

    #[boxed(?Send)]
    async fn keep_unsent(&mut self) -> Result<(), String> {
        self.note_unsent().await?;
        let command = "ringfort replication unsent --all --keep --json";
        self.decide(command).await.map(drop)
    }

    /// Types a command about unsent changes, and again if it asks for that. Returns whether it has succeeded.
    #[boxed(?Send)]
    async fn decide(&self, command: &str) -> Result<bool, String> {
        repeat(async || {
            let output = type_in(self.cluster, &self.ends[1], command).await?;
            match output.failure {
                Some(it) if it.message.starts_with("Please try again") => Err(it.message),
                _ => Ok(output.is_success),
            }
        })
        .await
    }

    /// The operator is about to keep what the follower lists.
    #[boxed(?Send)]
    pub(super) async fn note_unsent(&mut self) -> Result<(), String> {
        let (follower, past) = (&self.ends[1], &mut self.workload.past);
        for role in follower.admins.insist(|| GetBucketRoles {}).await?.roles {
            if !is_demoted(role.role) {
                continue;
            }
            for change in repeat(async || follower.unsent(&role.bucket, false).await).await? {
                let aspects: &[Aspect] = match change.kind {
                    UnsentKind::Labels => &LABELS,
                    UnsentKind::Object | UnsentKind::DeleteMarker => &[Aspect::Listed],
                };
                let name = (change.key, change.version_id);
                let questions = aspects
                    .iter()
                    .map(|it| Question::Version(name.clone(), *it));
                past.of(&role.bucket).unsent.extend(questions);
            }
        }
        Ok(())
    }

    #[boxed(?Send)]
    async fn change_follower(&mut self) -> Result<(), String> {
        self.check_follower().await?;
        self.begin_to_diverge();
        for _ in 0..12 {
            let route = self.workload.draw_route();
            let is_left_out = match &route {
                // The follower's own default would lock versions that no client has.
                Route::S3(Operation::DeleteBucket | Operation::PutObjectLockConfiguration) => true,
                Route::S3(operation) => {
                    operation.changes_versions() || operation.continues_upload()
                }
                Route::Admin(line) => {
                    ["DELETE /buckets/{name}", "POST /bucket-restore"].contains(&line.as_str())
                }
                Route::Query(_) => false,
            };
            if !is_left_out {
                self.workload.act(&self.ends[1], &route).await?;
            }
        }
        self.workload.is_unsent = false;
        Ok(())
    }

    /// Returns their name.
    #[boxed(?Send)]
    async fn take_snapshots(&mut self) -> Result<String, String> {
        self.check_follower().await?;
        let name = format!("f{}", self.random.below(1_000_000));
        for bucket in bucket_names(&self.ends[1]).await? {
            Call::admin(&format!("POST /buckets/{bucket}/snapshots"))
                .body(serde_json::json!({"name": name}))
                .demand(&self.ends[1])
                .await?;
        }
        Ok(name)
    }

    /// The follower's snapshots must keep every byte. Each check of the follower looks after its retentions.
    #[boxed(?Send)]
    async fn purge(&mut self) -> Result<(), String> {
        let snapshot = self.take_snapshots().await?;
        let before = self.read_snapshots(&snapshot).await?;
        for bucket in BUCKETS {
            self.workload
                .change(&self.ends[0], bucket, "a purge", |it| it.emptying())
                .await?;
        }
        self.check_follower().await?;
        let after = self.read_snapshots(&snapshot).await?;
        let lost = before
            .iter()
            .zip(&after)
            .flat_map(|it| it.0.diff(it.1))
            .filter(|it| {
                matches!(
                    it.question,
                    Question::Current(_) | Question::Version(_, Aspect::Listed | Aspect::Content)
                )
            });
        self.require(
            Promise::SnapshotStays,
            lost.map(|it| format!("{it:?}")).collect(),
        )
    }

    /// Reads the follower's snapshots of this name, once they are final.
    #[boxed(?Send)]
    async fn read_snapshots(&self, name: &str) -> Result<Vec<View>, String> {
        let follower = &self.ends[1];
        let mut views = Vec::new();
        for bucket in bucket_names(follower).await? {
            let alias = repeat(async || {
                let listed = get_json(follower, &format!("/buckets/{bucket}/snapshots")).await?;
                let mut snapshots = items(&listed, "snapshots").iter();
                let found = snapshots.find(|it| it["name"] == name && it["is_final"] == true);
                let alias = found.and_then(|it| it["alias"].as_str()).map(str::to_owned);
                alias.ok_or_else(|| format!("{name} of {bucket} is not final: {listed}"))
            })
            .await?;
            views.push(
                View::of_bucket(
                    client(follower, owner_of(&bucket), &alias),
                    &BTreeSet::new(),
                )
                .await?,
            );
        }
        Ok(views)
    }
}

fn is_demoted(role: BucketRoleKind) -> bool {
    matches!(role, BucketRoleKind::Deposed | BucketRoleKind::Secondary)
}
