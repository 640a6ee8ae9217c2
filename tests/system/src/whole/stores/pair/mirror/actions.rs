//! What clients and operators do between two switches. Each action is drawn by itself.

use super::super::view::VersionName;
use super::Mirror;
use super::provisions::Provision;
use crate::whole::feature::Feature;
use crate::whole::objects::{MAIN, TIER, put_lifecycle_rules};
use crate::whole::part::Run;
use http::Method;
use ringfort_admin_api::snapshot::{
    CreateSnapshot, PostSnapshot, PutSnapshotSchedule, SnapshotSchedule,
};
use std::time::Duration;
use tokio::time::sleep;

pub(super) const FAR_YEAR: &str = "2099";
/// Keys that the main bucket's clients have used.
const KEYS: [&str; 4] = ["keep/0", "cold/0", "brief/0", "brief/1"];

#[derive(Clone, Copy, Debug)]
enum Action {
    Put,
    Delete,
    /// Deletes a version for good.
    Erase,
    Label,
    Configure,
    Snapshot,
    ToggleUser,
    RotateKey,
    Pause,
}

const WEIGHTS: [(Action, u64); 9] = [
    (Action::Put, 6),
    (Action::Delete, 1),
    (Action::Erase, 3),
    (Action::Label, 3),
    (Action::Configure, 4),
    (Action::Snapshot, 2),
    (Action::ToggleUser, 2),
    (Action::RotateKey, 2),
    (Action::Pause, 1),
];

impl Mirror<'_> {
    /// Takes some actions. All but snapshots concern the leader.
    pub(super) async fn act(&mut self) -> Result<(), String> {
        for _ in 0..self.random.between(4, 12) {
            let action = WEIGHTS[self.random.weighted(&WEIGHTS.map(|it| it.1))].0;
            let key = self.random.pick(&KEYS);
            self.note(&format!("{action:?} {key}"));
            match action {
                Action::Put => self.put(key).await?,
                Action::Delete => drop(
                    self.leader()
                        .main()
                        .send(Method::DELETE, key, &[], &[], "")
                        .await?,
                ),
                Action::Erase => self.erase(key).await?,
                Action::Label => self.label(key).await?,
                Action::Configure => self.configure().await?,
                Action::Snapshot => self.snapshot().await?,
                Action::ToggleUser => self.toggle_user().await?,
                Action::RotateKey => self.rotate_key().await?,
                Action::Pause => sleep(Duration::from_millis(self.random.between(0, 1_000))).await,
            }
        }
        Ok(())
    }

    fn leader_has(&self, provision: Provision) -> bool {
        self.leader == 0 || !self.lacks.contains(&provision)
    }

    pub(super) async fn put(&mut self, key: &str) -> Result<(), String> {
        let has_tier = self.has(Feature::Tiers) && self.leader_has(Provision::Tier);
        let offered = [
            (true, ("cache-control", "max-age=60")),
            (true, ("x-amz-acl", "public-read")),
            (true, ("x-amz-tagging", "from=upload")),
            (
                self.has(Feature::Encryption),
                ("x-amz-server-side-encryption", "AES256"),
            ),
            (
                self.has(Feature::Locks),
                ("x-amz-object-lock-legal-hold", "ON"),
            ),
            (has_tier, ("x-amz-storage-class", TIER)),
        ];
        let drawn = offered
            .into_iter()
            .filter(|it| self.random.chance(150) && it.0);
        let headers: Vec<_> = drawn.map(|it| it.1).collect();
        let (name, bytes) = (
            format!("{:x}", self.random.bits()),
            self.random.pick(&[100, 5_000]),
        );
        let id = self
            .leader()
            .main()
            .put(key, (&name, bytes), &headers)
            .await?;
        self.note(&format!("wrote {id} with {headers:?}"));
        self.causes
            .of_this_term
            .insert((key.to_owned(), id.clone()));
        if let Some(unruled) = &mut self.causes.unruled {
            unruled.insert((key.to_owned(), id.clone()));
        }
        self.writers.insert(id, self.leader);
        Ok(())
    }

    /// The newest version of a key, or any of them.
    async fn draw_version(&mut self, key: &str) -> Result<Option<VersionName>, String> {
        let entries = self
            .leader()
            .main()
            .listing()
            .await?
            .remove(key)
            .unwrap_or_default();
        let depth = self.random.index(entries.len().max(1)) * self.random.index(2);
        Ok(entries
            .into_iter()
            .nth_back(depth)
            .map(|it| (key.to_owned(), it.id)))
    }

    async fn erase(&mut self, key: &str) -> Result<(), String> {
        if let Some(name) = self.draw_version(key).await?
            && self.change(Method::DELETE, &name, "", "").await?
        {
            if self.pair.sends_deletions.get() {
                self.erased.push(name);
            } else {
                self.causes.kept.insert(name);
            }
        }
        Ok(())
    }

    async fn label(&mut self, key: &str) -> Result<(), String> {
        let locks = u64::from(self.has(Feature::Locks));
        let (label, value) = match self.random.weighted(&[2, 1, 2 * locks, locks]) {
            0 => ("tagging", tags(self.random.bits())),
            1 => (
                "acl",
                self.random.pick(&["private", "public-read"]).to_owned(),
            ),
            2 => {
                let status = self.random.pick(&["ON", "OFF"]);
                (
                    "legal-hold",
                    format!("<LegalHold><Status>{status}</Status></LegalHold>"),
                )
            }
            _ => {
                let until = format!(
                    "<RetainUntilDate>{FAR_YEAR}-0{}-01T00:00:00Z</RetainUntilDate>",
                    self.random.between(1, 9)
                );
                (
                    "retention",
                    format!("<Retention><Mode>COMPLIANCE</Mode>{until}</Retention>"),
                )
            }
        };
        if let Some(name) = self.draw_version(key).await? {
            self.change(Method::PUT, &name, label, &value).await?;
        }
        Ok(())
    }

    /// Returns `false` if something holds the version, if it has expired, or if it is a marker, which has no labels.
    pub(super) async fn change(
        &self,
        method: Method,
        (key, id): &VersionName,
        label: &str,
        value: &str,
    ) -> Result<bool, String> {
        let mut query = vec![("versionId", id.as_str())];
        query.extend((!label.is_empty()).then_some((label, "")));
        let (headers, body) = match label {
            "acl" => (vec![("x-amz-acl", value)], String::new()),
            _ => (Vec::new(), value.to_owned()),
        };
        let answer = self
            .leader()
            .main()
            .ask(method, key, &query, &headers, body)
            .await?;
        let told = format!(
            "{key} {id} {label} {value}: {} {}",
            answer.status(),
            answer.code()
        );
        self.note(&told);
        match answer.status().as_u16() {
            200 | 204 => Ok(true),
            403..=405 => Ok(false),
            _ => Err(told),
        }
    }

    pub(super) fn can_have_rules(&self) -> bool {
        self.has(Feature::Lifecycle) && self.leader_has(Provision::Tier)
    }

    pub(super) async fn put_rules(&mut self) -> Result<(), String> {
        self.causes.unruled = None;
        let mut run: Run<'_> = self.run;
        run.clients = &self.leader().clients;
        put_lifecycle_rules(run, MAIN).await
    }

    async fn configure(&mut self) -> Result<(), String> {
        let offered = [
            (
                "encryption",
                2 * u64::from(self.leader_has(Provision::KmsKey)),
            ),
            (
                "notification",
                2 * u64::from(self.leader_has(Provision::Target)),
            ),
            ("lifecycle", 8 * u64::from(self.can_have_rules())),
            ("object-lock", 2 * u64::from(self.has(Feature::Locks))),
            ("tagging", 1),
            ("cors", 1),
            ("policy", 1),
        ];
        let setting = offered[self.random.weighted(&offered.map(|it| it.1))].0;
        let (is_on, unique) = (self.random.chance(750), self.random.below(1_000));
        self.note(&format!("{setting} is on: {is_on}"));
        if is_on && setting == "lifecycle" {
            return self.put_rules().await;
        }
        self.set(setting, document(setting, is_on, unique)).await
    }

    /// Puts a setting of the bucket, or deletes it.
    pub(super) async fn set(&self, setting: &str, document: Option<String>) -> Result<(), String> {
        let method = document.as_ref().map_or(Method::DELETE, |_| Method::PUT);
        let (mut bucket, body) = (self.leader().main(), document.unwrap_or_default());
        bucket
            .send(method, "", &[(setting, "")], &[], body)
            .await
            .map(drop)
    }

    /// Either site takes a snapshot, gets a schedule, or loses both.
    async fn snapshot(&mut self) -> Result<(), String> {
        if !self.is_following {
            return Ok(());
        }
        let (end, name) = (&self.ends[self.random.index(2)], || MAIN.to_owned());
        match self.random.weighted(&[3, 1, 2]) {
            0 => {
                let body = CreateSnapshot {
                    name: Some(format!("s{:x}", self.random.bits())),
                };
                let request = || PostSnapshot {
                    name: name(),
                    body: body.clone(),
                };
                end.admins.insist(request).await.map(drop)
            }
            1 => {
                let body = SnapshotSchedule {
                    every_seconds: 10,
                    keep: 1,
                };
                end.admins
                    .insist(|| PutSnapshotSchedule { name: name(), body })
                    .await
                    .map(drop)
            }
            _ => super::remedies::drop_snapshots(end).await,
        }
    }
}

/// `None`: the setting is turned off by deleting it.
pub(super) fn document(setting: &str, is_on: bool, unique: u64) -> Option<String> {
    let (key, target) = (Provision::KmsKey.name(), Provision::Target.name());
    let lock = |rule: &str| {
        format!(
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>"
        )
    };
    Some(match (setting, is_on) {
        ("object-lock", true) => lock(
            "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>",
        ),
        ("object-lock", false) => lock(""),
        ("notification", true) => format!(
            "<NotificationConfiguration><QueueConfiguration><Id>n{unique}</Id><Queue>arn:aws:sqs:::{target}</Queue>\
             <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"
        ),
        ("notification", false) => "<NotificationConfiguration/>".to_owned(),
        ("encryption", true) => format!(
            "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>\
             <KMSMasterKeyID>{key}</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
        ),
        ("cors", true) => format!(
            "<CORSConfiguration><CORSRule><AllowedOrigin>https://{unique}.test</AllowedOrigin><AllowedMethod>GET</AllowedMethod>\
             </CORSRule></CORSConfiguration>"
        ),
        ("policy", true) => format!(
            r#"{{"Statement":[{{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::{MAIN}/{unique}"}}]}}"#
        ),
        ("tagging", true) => tags(unique),
        _ => return None,
    })
}

fn tags(value: u64) -> String {
    format!("<Tagging><TagSet><Tag><Key>n</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
}
