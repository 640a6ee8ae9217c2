//! A client purges a key at the leader, while a snapshot of the follower's schedule holds it.

use super::Mirror;
use crate::whole::objects::MAIN;
use crate::whole::promise::Promise;
use crate::whole::stores::commands::repeat;
use crate::whole::stores::contents::BucketClient;
use http::Method;
use ringfort_admin_api::site::{DeleteSiteSchedule, PutSiteSchedule};
use ringfort_admin_api::snapshot::{GetSnapshots, SnapshotSchedule};

const KEY: &str = "keep/purged";

impl Mirror<'_> {
    /// The deletions must arrive, and the snapshot must stay as it is.
    pub(super) async fn purge(&mut self) -> Result<(), String> {
        self.note("a purge");
        self.put(KEY).await?;
        self.put(KEY).await?;
        self.catch_up().await?;
        let admins = &self.follower().admins;
        let body = SnapshotSchedule {
            every_seconds: 3_600,
            keep: 1,
        };
        admins.insist(|| PutSiteSchedule { body }).await?;
        let alias = repeat(async || {
            let listed = admins
                .call(GetSnapshots {
                    name: MAIN.to_owned(),
                })
                .await?;
            let found = listed
                .snapshots
                .iter()
                .find(|it| it.is_final && it.name.starts_with("site-"));
            found
                .map(|it| it.alias.clone())
                .ok_or(format!("the site takes no snapshot: {listed:?}"))
        })
        .await?;
        admins.insist(|| DeleteSiteSchedule {}).await?;
        let mut snapshot = BucketClient::new(&self.follower().clients, &alias);
        let before = (
            snapshot.listing().await?,
            snapshot.read(KEY, &[]).await?.body,
        );
        let mut listed = self.leader().main().listing().await?;
        for entry in listed.remove(KEY).into_iter().flatten().rev() {
            let name = (KEY.to_owned(), entry.id);
            if self.change(Method::DELETE, &name, "", "").await? {
                self.erased.push(name);
            }
        }
        self.check_follower().await?;
        Promise::SnapshotStays.checked();
        let after = (
            snapshot.listing().await?,
            snapshot.read(KEY, &[]).await?.body,
        );
        if before != after {
            self.fail(
                Promise::SnapshotStays,
                None,
                format!("{alias} showed {before:?}, and now {after:?}"),
            );
        }
        Ok(())
    }
}
