//! What makes a follower unfit to lead, although it has every version: other process settings, a lost body, or no room.
//!
//! Only what clients get afterwards is judged. The pair may refuse the switch, or mend the follower by itself.

use super::ends::End;
use super::refusals::type_in;
use super::view::{VersionName, outcome};
use crate::random::Random;
use crate::whole::cluster::Cluster;
use crate::whole::one_disk::records_of;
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
/// The flags that sites differ in, with what a site does without them.
const FLAGS: [(&str, &str); 2] = [
    (Protections::DEFAULT_ENCRYPTION, Protections::OFF),
    (Protections::REGION, "us-east-1"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ailment {
    Settings,
    LostBody,
    NoRoom,
}

impl Ailment {
    pub(super) const ALL: [Self; 3] = [Self::Settings, Self::LostBody, Self::NoRoom];
}

/// Restarts the follower with a default encryption or a region that the leader does not have. Returns that flag.
pub(super) async fn change_settings(
    [leader, follower]: [&End; 2],
    random: &mut Random,
) -> (&'static str, &'static str) {
    let mut offered = vec![
        (Protections::DEFAULT_ENCRYPTION, Protections::OFF),
        (Protections::DEFAULT_ENCRYPTION, "AES256"),
        (Protections::DEFAULT_ENCRYPTION, "aws:kms"),
        (Protections::REGION, "eu-west-1"),
    ];
    let own = leader.admins.config().protections;
    offered.retain(|(name, value)| own.get(name).unwrap_or(Protections::OFF) != *value);
    let (name, value) = random.pick(&offered);
    restart_with(follower, name, value).await;
    (name, value)
}

/// Gives the follower the leader's value of each flag that `text` names. Returns whether it names any.
pub(super) async fn copy_settings([leader, follower]: [&End; 2], text: &str) -> bool {
    let named = Vec::from_iter(
        FLAGS
            .iter()
            .filter(|it| text.contains(&format!("--{}", it.0))),
    );
    let own = leader.admins.config().protections;
    for (name, default) in &named {
        restart_with(follower, name, own.get(name).unwrap_or(default)).await;
    }
    !named.is_empty()
}

pub(super) async fn restart_with(end: &End, name: &str, value: &str) {
    end.admins.restart_gateways_with(|config| {
        config.protections.set(name, value);
        if name == Protections::REGION {
            // Clients go on signing for their own region.
            config.allow_any_region = !FLAGS.contains(&(name, value));
        }
    });
    sleep(NOTICED_WITHIN).await;
}

/// Flips a bit in every replica of each body of [`ROTTING`], and lets `verify` find that.
#[boxed(?Send)]
pub(super) async fn rot(first: &Cluster, end: &End) -> Result<(), String> {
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
                let middle = payload + u64::from(at.payload_len / 2);
                let file = LogReader::file_name(at.position.segment);
                // Each call flips another bit, so a body that has rotted before stays damaged.
                let bit = u8::try_from(first.world.trace.elapsed_ms() % 8).unwrap_or(0);
                disk.platter
                    .flip_bit(&file, middle + first.world.trace.elapsed_ms() % 999, bit);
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

/// Another program takes all the room on every disk.
pub(super) async fn fill(first: &Cluster, end: &End) -> Result<(), String> {
    end.of_cluster(first, |it| it.leave_free(0))?;
    sleep(NOTICED_WITHIN).await;
    Ok(())
}

pub(super) async fn make_room(first: &Cluster, end: &End) -> Result<(), String> {
    end.of_cluster(first, |cluster| {
        cluster.machines.iter().for_each(|it| it.lock().make_room());
    })?;
    sleep(NOTICED_WITHIN).await;
    Ok(())
}

/// The bucket's region, and how an upload that names no encryption is stored. The upload is aborted. `None`: a quota refuses it.
pub(super) async fn probe_upload(mut bucket: BucketClient) -> Result<Option<String>, String> {
    const KEY: &str = "keep/probe";
    let head = bucket.ask(Method::HEAD, "", &[], &[], "").await?;
    let begun = bucket
        .ask(Method::POST, KEY, &[("uploads", "")], &[], "")
        .await?;
    if begun.code() == "QuotaExceeded" {
        return Ok(None);
    }
    if begun.status().is_success() {
        let document = crate::clients::document::Element::parse(&begun.body)?;
        let upload = [("uploadId", document.text_of("UploadId"))];
        bucket.ask(Method::DELETE, KEY, &upload, &[], "").await?;
    }
    let facts = [
        head.header("x-amz-bucket-region"),
        begun.header("x-amz-server-side-encryption"),
        begun.header("x-amz-server-side-encryption-aws-kms-key-id"),
    ];
    Ok(Some(format!("{} {facts:?}", outcome(&begun))))
}
