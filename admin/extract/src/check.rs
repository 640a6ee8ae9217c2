//! Predicts which versions a restore would bring back. It decrypts no body, because digests cover the stored bytes,
//! but it unwraps the key of each.
//!
//! The check is stricter than an extraction, which takes bytes from wherever they survive. A restored store serves only a row's
//! newest value, only from chunks that were not deleted, and only in a bucket that has its record.

use crate::body::{self, BodyError};
use crate::buckets::{self, Bucket};
use crate::disks::{Disks, Value};
use crate::error::Result;
use crate::index::IndexWriter;
use crate::register::Register;
use crate::report::{Line, Object, Status, Summary};
use crate::walk::{Subject, UNDECIDED, counted_rows, doubt_of, resolve};
use crate::{Event, Source, scan};
use ringfort_engine::restore::PinChoice;
use ringfort_kms::{Envelope, NamedKey, OfflineKeys};
use ringfort_ring::layout::Layout;
use ringfort_types::data_key::StoredKey;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::ObjectHead;
use std::path::PathBuf;

/// The catalog's record of the master key. A version byte and the [`NamedKey`] come first in it.
const MASTER_KEY: &str = "kms/master";
const NO_BUCKET: &str = "its bucket was deleted, or has lost its record";

/// How to check a backup.
#[derive(Clone, Debug)]
pub struct CheckOptions {
    /// An existing folder for the scratch index. Nothing remains there, even if the process is killed.
    pub scratch: PathBuf,
    /// The pin that the restore would use.
    pub pin: PinChoice,
    /// The copies of the layout that lie beside the disks.
    pub layouts: Vec<Layout>,
}

/// Reports every version in these copies to `observe`, and whether it would come back. It blocks its thread, and awaits only Vault.
///
/// `keys` are those that the restored store would have. With `None`, it is taken to have all that it needs.
///
/// # Errors
/// If the check cannot begin or go on. Damage is no error.
pub async fn check(
    sources: &[Source],
    options: &CheckOptions,
    keys: Option<OfflineKeys>,
    observe: &mut dyn FnMut(Event<'_>),
) -> Result<Summary> {
    let logs = scan::open(sources, Some(options.pin))?;
    let mut writer = IndexWriter::for_check(&options.scratch)?;
    scan::run(&logs, &mut writer, observe)?;
    let mut disks = Disks::new(logs, writer.finish()?)?;
    let holed = disks.holed()?;
    disks.ignore_former_members(&options.layouts, &holed);

    let summary = Summary {
        is_complete: true,
        replicas_min: disks.partitions.copies_min(),
        ..Summary::default()
    };
    let mut check = Check {
        disks: &disks,
        keys,
        observe,
        summary,
        read_bytes: 0,
    };
    for gap in disks.gaps(&options.layouts, &holed)? {
        check.report(&gap?);
    }
    check.catalog()?;
    // If no record can be missing, a bucket without one was deleted, and its objects merely await collection.
    let has_all_records = check.summary.is_complete;
    check.master_key().await?;
    for bucket in buckets::select(&disks, &[])? {
        if bucket.has_name || !has_all_records {
            check.bucket(&bucket).await?;
        }
    }
    check.report_damage();
    Ok(check.summary)
}

struct Check<'a> {
    disks: &'a Disks,
    keys: Option<OfflineKeys>,
    observe: &'a mut dyn FnMut(Event<'_>),
    summary: Summary,
    read_bytes: u64,
}

impl Check<'_> {
    /// Reports the buckets, access keys, users and other records that no copy can read.
    fn catalog(&mut self) -> Result<()> {
        for register in self.disks.index.registers(BucketId::SYSTEM, "")? {
            let register = register?;
            if self.disks.newest(&register).is_none() {
                let name = register.row.key.as_str().to_owned();
                self.report(&Line::LostRecord { name });
            }
        }
        Ok(())
    }

    /// Reports the master key if it is missing. The restored store could then open no access key.
    async fn master_key(&mut self) -> Result<()> {
        for register in self.disks.index.registers(BucketId::SYSTEM, MASTER_KEY)? {
            let register = register?;
            let name = register.row.key.as_str().to_owned();
            if name == MASTER_KEY
                && let Some(keys) = &mut self.keys
                && let Some(value) = self.disks.newest(&register)
                && let Some(record) = value.inline.get(1..)
                && let Ok((key, _)) = postcard::take_from_bytes::<NamedKey>(record)
                && let Err(error) = keys.generation(&key.current.key).await
            {
                let reason = error.to_string();
                self.report(&Line::LockedRecord { name, reason });
            }
        }
        Ok(())
    }

    /// Fails unless the restored store could unwrap a body's key. For SSE-C, that is up to the client.
    async fn unlock(&mut self, head: &ObjectHead) -> Result<(), BodyError> {
        let is_of_client = matches!(head.body.key(), Some(StoredKey::Wrapped(envelope))
            if Envelope::decode(envelope).is_ok_and(|it| it.key().is_none()));
        match &mut self.keys {
            Some(keys) if !is_of_client => body::unlock(keys, head).await.map(drop),
            _ => Ok(()),
        }
    }

    async fn bucket(&mut self, bucket: &Bucket) -> Result<()> {
        let mut last_key = String::new();
        for register in self.disks.index.registers(bucket.id, "")? {
            let register = register?;
            let (key, version) = register.row.key.split();
            if key != last_key {
                key.clone_into(&mut last_key);
                self.key(bucket, key, version.is_none().then_some(&register))
                    .await?;
                self.report_damage();
            }
        }
        Ok(())
    }

    /// `own` is the key's register. Without it, the disks hold only rows of its older versions.
    async fn key(&mut self, bucket: &Bucket, key: &str, own: Option<&Register>) -> Result<()> {
        let disks = self.disks;
        let mut subject = Subject::latest(bucket, key, own.and_then(|it| doubt_of(disks, it)));
        let newest = own.and_then(|it| disks.newest(it));
        match &newest {
            Some(value) => self.version(subject, value).await?,
            None if own.is_some() => self.report_object(subject.without_record()),
            None => {}
        }

        let of_key = newest.as_ref().map(|it| &it.state);
        let doubt = of_key.map_or(Some(UNDECIDED), |_| subject.doubt);
        subject.is_latest = false;
        for row in counted_rows(disks, subject, of_key)? {
            let (id, register) = row?;
            subject.doubt = doubt.or(doubt_of(disks, &register));
            subject.hidden_at = of_key.filter(|it| it.hides(id)).map(|_| id);
            match disks.newest(&register).map(|it| resolve(of_key, id, it)) {
                Some(Some(value)) => self.version(subject, &value).await?,
                Some(None) => {}
                None => self.report_object(subject.without_record()),
            }
        }
        Ok(())
    }

    async fn version(&mut self, subject: Subject<'_>, value: &Value) -> Result<()> {
        let mut object = subject.describe(&value.state);
        let Some(head) = &value.state.head else {
            if value.state.is_marked() {
                self.report_object(object);
            }
            return Ok(());
        };

        let unlocked = self.unlock(head).await;
        let count = |bytes: u64| {
            self.read_bytes += bytes;
            (self.observe)(Event::Copying(self.read_bytes));
        };
        let verified = if !subject.bucket.is_served {
            Err(body::lost(NO_BUCKET))
        } else if let Err(error) = unlocked {
            Err(error)
        } else if head.only_tiered().is_some() {
            Ok(Status::Tiered)
        } else {
            let status = subject.doubt.map_or(Status::Intact, |_| Status::Uncertain);
            body::verify(self.disks, head, &value.inline, count).map(|()| status)
        };
        match verified {
            Ok(status) => object.status = status,
            Err(BodyError::Unavailable(status, why)) => {
                object.status = status;
                object.reason = Some(why);
            }
            Err(BodyError::Fatal(error)) => return Err(error),
        }
        self.report_object(object);
        Ok(())
    }

    fn report_damage(&mut self) {
        for damage in self.disks.take_damage() {
            self.report(&Line::Damage(damage));
        }
    }

    fn report_object(&mut self, object: Object) {
        self.report(&Line::Object(Box::new(object)));
    }

    fn report(&mut self, line: &Line) {
        self.summary.count(line);
        (self.observe)(Event::Reported(line));
    }
}
