//! What befalls a pair between two planned switches, with the steps that the guide gives.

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

#[derive(Clone, Copy, Debug)]
enum Incident {
    /// The follower takes snapshots, which hold what clients erase next.
    Snapshots,
    Line(Trouble),
    Restart,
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
            (Incident::Promotion, 3 + 4 * with(Emphasis::Rights)),
            (Incident::WrongSite, 1 + 2 * with(Emphasis::Rights)),
            (Incident::Consent, u64::from(setup == Setup::Deletes)),
            (Incident::Purge, 2 * u64::from(setup != Setup::Plain)),
        ];
        let incident = offered[self.random.weighted(&offered.map(|it| it.1))].0;
        self.note(&format!("{incident:?}"));
        match incident {
            Incident::Snapshots => drop(self.take_snapshots().await?),
            Incident::Line(trouble) => self.set_line(Some(trouble)),
            Incident::Restart => self.ends[self.random.index(2)].admins.restart_gateway(),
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
        Ok(())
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
        self.work(10).await?;
        self.workload.is_unsent = false;
        self.ends.reverse();
        self.workload.past.promote();
        type_in(
            self.cluster,
            &self.ends[0],
            "ringfort replication promote --all",
        )
        .await?;
        self.work(10).await?;
        self.set_line(None);

        let [leader, follower] = &self.ends;
        leader.sync_site(false).await?;
        let shared = &bucket_names(leader).await? & &bucket_names(follower).await?;
        let past = &mut self.workload.past;
        let is_demoted = |role| matches!(role, BucketRoleKind::Deposed | BucketRoleKind::Secondary);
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
        if self.random.chance(500) {
            // It fails for a version that is locked.
            type_in(
                self.cluster,
                follower,
                "ringfort replication unsent --all --discard --json",
            )
            .await?;
        }
        for role in follower.admins.insist(|| GetBucketRoles {}).await?.roles {
            if !is_demoted(role.role) {
                continue;
            }
            for change in repeat(async || follower.unsent(&role.bucket, false).await).await? {
                let aspects: &[Aspect] = match change.kind {
                    UnsentKind::Labels => {
                        &[Aspect::Tags, Aspect::Hold, Aspect::Retention, Aspect::Acl]
                    }
                    UnsentKind::Object | UnsentKind::DeleteMarker => &[Aspect::Listed],
                };
                let name = (change.key, change.version_id);
                let questions = aspects
                    .iter()
                    .map(|it| Question::Version(name.clone(), *it));
                past.of(&role.bucket).unsent.extend(questions);
            }
        }
        type_in(
            self.cluster,
            follower,
            "ringfort replication unsent --all --keep --json",
        )
        .await
        .map(drop)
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
