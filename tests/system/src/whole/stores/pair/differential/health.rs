//! The follower is unfit to lead when its operator wants to switch, and what clients must get all the same.

use super::super::ailments::{self, Ailment, ROTTING, ROTTING_BYTES};
use super::super::refusals::type_in;
use super::Sites;
use super::call::{Call, LOCKED, RENTED, SHARED, client, owner_of};
use super::site_view::bucket_names;
use crate::whole::promise::Promise;
use crate::whole::stores::commands::repeat;
use ringfort_admin_api::site::SITE_REMOTE;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;

/// What [`ailments::probe_upload`] says of each bucket.
pub(super) type Uploads = BTreeMap<String, String>;

impl Sites<'_> {
    #[boxed(?Send)]
    pub(super) async fn fall_ill(&mut self) -> Result<(), String> {
        let ailment = self.random.pick(&Ailment::ALL);
        self.note(&format!("{ailment:?}"));
        self.may_refuse = true;
        match ailment {
            Ailment::Settings => {
                let flag = ailments::change_settings(self.ends.each_ref(), &mut self.random).await;
                self.note(&format!("the follower runs with {flag}"));
                self.workload.past.has_other_defaults = true;
            }
            Ailment::LostBody => self.lose_body().await?,
            Ailment::NoRoom => {
                self.ends[0].sync_site(false).await?;
                ailments::fill(self.cluster, &self.ends[1]).await?;
            }
        }
        self.ailment = Some(ailment);
        Ok(())
    }

    #[boxed(?Send)]
    async fn lose_body(&mut self) -> Result<(), String> {
        self.start_nodes()?;
        let bucket = self.random.pick(&[LOCKED, SHARED, RENTED]);
        let [leader, follower] = &self.ends;
        // This gives a new bucket its versioning.
        leader.sync_site(false).await?;
        let put = Call::s3(owner_of(bucket), &format!("PUT /{bucket}/{ROTTING}"));
        let put = put.body("rot ".repeat(ROTTING_BYTES / 4));
        self.workload
            .change(leader, bucket, "a large upload", |_| vec![put])
            .await?;
        let written = self.workload.past.of(bucket).written.keys();
        let versions = Vec::from_iter(written.filter(|it| it.0 == ROTTING).cloned());
        self.rotten
            .extend(versions.into_iter().map(|it| (bucket, it)));
        // A lock or a difference may keep the link from being confirmed. The body has arrived by then, if it can.
        let was_confirmed = leader
            .admins
            .wait_for_link(bucket, SITE_REMOTE)
            .await
            .is_ok();
        ailments::rot(self.cluster, follower, &mut self.random).await?;
        if !was_confirmed || self.random.chance(500) {
            return Ok(());
        }

        if leader
            .admins
            .wait_for_link(bucket, SITE_REMOTE)
            .await
            .is_err()
        {
            let command = format!("ringfort replication repair {bucket}");
            type_in(self.cluster, leader, &command).await?;
            let confirmed = repeat(async || leader.admins.wait_for_link(bucket, SITE_REMOTE).await);
            let unmended = confirmed.await.err();
            let unmended = unmended.map(|why| format!("`{command}` mends nothing: {why}"));
            self.require(Promise::FollowerFit, Vec::from_iter(unmended))?;
        }
        self.check_bodies(1, Some(bucket)).await
    }

    /// `place`: 0 for the leader, and 1 for the follower. `only` selects one bucket.
    #[boxed(?Send)]
    async fn check_bodies(&mut self, place: usize, only: Option<&str>) -> Result<(), String> {
        for (bucket, name) in self.rotten.clone() {
            if only.is_none_or(|it| it == bucket) {
                let reader = client(&self.ends[place], owner_of(bucket), bucket);
                let lost = ailments::check_body(reader, &name).await.err();
                self.require(Promise::FollowerFit, Vec::from_iter(lost))?;
            }
        }
        Ok(())
    }

    /// Of the leader.
    #[boxed(?Send)]
    pub(super) async fn probe_uploads(&self) -> Result<Uploads, String> {
        let mut uploads = Uploads::new();
        for name in bucket_names(&self.ends[0]).await? {
            let answer = ailments::probe_upload(client(&self.ends[0], owner_of(&name), &name));
            uploads.extend(answer.await?.map(|it| (name, it)));
        }
        Ok(uploads)
    }

    /// The new leader serves the bodies that it had lost, and takes uploads as the old one did `before`.
    #[boxed(?Send)]
    pub(super) async fn check_fit(&mut self, before: &Uploads) -> Result<(), String> {
        let after = self.probe_uploads().await;
        if let Some(ailment) = self.ailment.take() {
            self.require(ailment.promise(), Vec::from_iter(after.clone().err()))?;
        }
        let changed = after?.into_iter().filter_map(|(bucket, now)| {
            let was = before.get(&bucket).filter(|it| **it != now)?;
            Some(format!(
                "an upload to {bucket} got {was}, and now gets {now}"
            ))
        });
        self.require(Promise::SettingsStay, changed.collect())?;
        self.check_bodies(0, None).await
    }

    pub(super) fn start_nodes(&self) -> Result<(), String> {
        let mut ends = self.ends.iter();
        ends.try_for_each(|end| end.of_cluster(self.cluster, |it| it.start_nodes())?)
    }
}
