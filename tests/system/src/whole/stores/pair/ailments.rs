//! What makes a follower unfit to lead, although it has every version: other process settings, a lost body, or no room.
//!
//! Only what clients get afterwards is judged. The pair may refuse the switch, or mend the follower by itself.

use super::ends::End;
use super::refusals::type_in;
use super::view::{VersionName, outcome};
use crate::clients::document::Element;
use crate::random::Random;
use crate::whole::cluster::Cluster;
use crate::whole::one_disk::records_of;
use crate::whole::promise::Promise;
use crate::whole::stores::contents::BucketClient;
use http::Method;
use ringfort_catalog::Protections;
use ringfort_engine::salvage::{Entry, LogReader};
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::sleep;

/// The key of the objects whose copies rot.
pub(super) const ROTTING: &str = "keep/rotting";
/// Too large to be stored with its key.
pub(super) const ROTTING_BYTES: usize = 140_000;
/// The fixed part of a record's header.
const HEAD_BYTES: u64 = 64;
/// A process that has restarted has recorded its settings by then, and a node has measured its free space.
const NOTICED_WITHIN: Duration = Duration::from_secs(5);
/// A disk that hangs or has failed may never notice that it is full.
const FILLS_MAX: usize = 10;
const CORS_ORIGIN: &str = "cors-origin";
const ORIGIN: &str = "https://app.test";
/// The flags that sites differ in, with their values. The first is the default.
const FLAGS: [(&str, &[&str]); 3] = [
    (Protections::DEFAULT_ENCRYPTION, &ENCRYPTIONS),
    (Protections::REGION, &["us-east-1", "eu-west-1"]),
    (CORS_ORIGIN, &[Protections::OFF, ORIGIN]),
];
pub(super) const ENCRYPTIONS: [&str; 3] = [Protections::OFF, "AES256", "aws:kms"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ailment {
    Settings,
    LostBody,
    NoRoom,
}

impl Ailment {
    pub(super) const ALL: [Self; 3] = [Self::Settings, Self::LostBody, Self::NoRoom];

    /// What a switch breaks if it ignores this.
    pub(super) const fn promise(self) -> Promise {
        match self {
            Self::Settings => Promise::SettingsStay,
            Self::LostBody | Self::NoRoom => Promise::FollowerFit,
        }
    }
}

/// Restarts the follower with a value that the leader does not have, and returns that flag. The operator hardly waits.
pub(super) async fn change_settings([leader, follower]: [&End; 2], random: &mut Random) -> String {
    let (name, values) = random.pick(&FLAGS);
    let own = value_at(leader, name).unwrap_or(values[0].to_owned());
    let value = random.pick(&Vec::from_iter(
        values.iter().copied().filter(|it| *it != own),
    ));
    restart_with(follower, name, value);
    sleep(Duration::from_millis(random.between(500, 6_000))).await;
    format!("--{name} {value}")
}

/// Gives the follower the leader's value of each flag that a refusal names.
pub(super) async fn copy_settings([leader, follower]: [&End; 2], why: &str) -> Result<(), String> {
    let mut named = FLAGS.to_vec();
    named.retain(|it| why.contains(&format!("--{} is ", it.0)));
    if named.is_empty() {
        return Err(format!(
            "the sites were given the same settings, but: {why}"
        ));
    }
    for (name, values) in named {
        // A leader may have taken its default encryption from the other site. Then only the refusal names it.
        let is_shown = |it: &&str| why.contains(&format!("--{name} is {it} at the leader"));
        let shown = values.iter().copied().find(is_shown);
        let own = value_at(leader, name);
        restart_with(
            follower,
            name,
            own.as_deref().or(shown).unwrap_or(values[0]),
        );
    }
    sleep(NOTICED_WITHIN).await;
    Ok(())
}

fn value_at(end: &End, name: &str) -> Option<String> {
    let mut config = end.admins.config();
    match name {
        CORS_ORIGIN => config.cors_origins.pop(),
        _ => config.protections.0.remove(name),
    }
}

pub(super) fn restart_with(end: &End, name: &str, value: &str) {
    end.admins.restart_gateways_with(|config| match name {
        CORS_ORIGIN => {
            config.cors_origins = Vec::from_iter((value == ORIGIN).then(|| value.to_owned()))
        }
        _ => config.protections.set(name, value),
    });
}

/// Flips a bit in every replica of each body of [`ROTTING`], and lets `verify` find that.
#[boxed(?Send)]
pub(super) async fn rot(first: &Cluster, end: &End, random: &mut Random) -> Result<(), String> {
    // An idle disk records how far it is synced. Damage beyond that would pass for a torn write.
    sleep(NOTICED_WITHIN).await;
    let disks = end.of_cluster(first, |it| {
        Vec::from_iter(it.bays().into_iter().map(|bay| it.disk_in(bay)))
    })?;
    for disk in disks {
        for record in records_of(&disk.platter).map_err(|why| why.to_string())? {
            if matches!(&*record.entry, Entry::Chunk { owner, .. } if owner.key.split().0 == ROTTING)
            {
                let at = record.location;
                let payload = at.position.offset + HEAD_BYTES + u64::from(at.meta_len);
                let offset = payload + random.below(u64::from(at.payload_len));
                let file = LogReader::file_name(at.position.segment);
                disk.platter
                    .flip_bit(&file, offset, random.pick(&[0, 3, 7]));
            }
        }
    }
    type_in(first, end, "ringfort verify --objects")
        .await
        .map(drop)
}

/// Fails unless the site serves the whole body at the first try, or no longer has the version.
pub(super) async fn check_body(
    mut bucket: BucketClient,
    (key, id): &VersionName,
) -> Result<(), String> {
    let read = bucket.read_once(key, &[("versionId", id)]).await;
    match read.map_err(|why| format!("{key} {id} is unreadable: {why}"))? {
        it if it.status() == 404 || it.body.len() == ROTTING_BYTES => Ok(()),
        it => Err(format!("{key} {id} gets {}", outcome(&it))),
    }
}

/// Another program takes all the room on every disk, and then what compaction frees.
pub(super) async fn fill(first: &Cluster, end: &End) -> Result<(), String> {
    end.is_filled.set(true);
    for _ in 0..FILLS_MAX {
        end.of_cluster(first, |it| it.leave_free(0))?;
        sleep(NOTICED_WITHIN).await;
        if end.of_cluster(first, |it| it.engines().all(|it| it.is_full()))? {
            break;
        }
    }
    Ok(())
}

/// Undoes [`fill`]. A disk that a seed's fault has filled stays full until that fault ends.
pub(super) async fn make_room(first: &Cluster, end: &End) -> Result<(), String> {
    if !end.is_filled.replace(false) {
        return Ok(());
    }
    end.of_cluster(first, |cluster| {
        cluster.machines.iter().for_each(|it| it.lock().make_room());
    })?;
    sleep(NOTICED_WITHIN).await;
    Ok(())
}

/// The bucket's region, whether a web page may read it, and how an upload that names no encryption is stored. The upload is aborted. `None`: a quota refuses it.
pub(super) async fn probe_upload(mut bucket: BucketClient) -> Result<Option<String>, String> {
    const KEY: &str = "keep/probe";
    let head = bucket
        .ask(Method::HEAD, "", &[], &[("origin", ORIGIN)], "")
        .await?;
    let begun = bucket
        .ask(Method::POST, KEY, &[("uploads", "")], &[], "")
        .await?;
    if begun.code() == "QuotaExceeded" {
        return Ok(None);
    }
    if begun.status().is_success() {
        let document = Element::parse(&begun.body)?;
        let upload = [("uploadId", document.text_of("UploadId"))];
        bucket.ask(Method::DELETE, KEY, &upload, &[], "").await?;
    }
    let facts = [
        head.header("x-amz-bucket-region"),
        head.header("access-control-allow-origin"),
        begun.header("x-amz-server-side-encryption"),
        begun.header("x-amz-server-side-encryption-aws-kms-key-id"),
    ];
    Ok(Some(format!("{} {facts:?}", outcome(&begun))))
}
