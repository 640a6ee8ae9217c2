//! Goes through a bucket's keys, and decides which values become files.
//!
//! A key's newest value says which versions count, as it does for a client. Anything less sure is written under `uncertain`.

use crate::ExtractOptions;
use crate::body::{self, BodyError};
use crate::buckets::Bucket;
use crate::disks::{Disks, Value};
use crate::error::Result;
use crate::names::{self, FileKind};
use crate::register::Register;
use crate::report::{Line, Object, Status};
use crate::target::Target;
use ringfort_kms::OfflineKeys;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::id_text;
use ringfort_types::extensions::encode;
use ringfort_types::manifest::{KeyState, ObjectHead};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

const PERHAPS_DELETED: &str = "it was perhaps deleted: a later copy of its partition lacks it";
const SUBSTITUTE: &str = "it is an older value: the newest is lost";
pub(crate) const UNDECIDED: &str = "it was perhaps deleted: the record that would say so is lost";

pub(crate) struct Walk<'a> {
    pub(crate) disks: &'a Disks,
    pub(crate) options: &'a ExtractOptions,
    pub(crate) keys: OfflineKeys,
    pub(crate) target: Target<'a>,
}

/// Whose value is being written.
#[derive(Clone, Copy)]
pub(crate) struct Subject<'a> {
    pub(crate) bucket: &'a Bucket,
    key: &'a str,
    pub(crate) is_latest: bool,
    pub(crate) doubt: Option<&'static str>,
    /// The position of a version that only snapshots show. Another version may have its id.
    pub(crate) hidden_at: Option<Ballot>,
}

/// A line of the report, and its new file.
type Outcome = (Object, Option<PathBuf>);

impl Walk<'_> {
    pub(crate) async fn bucket(&mut self, bucket: &Bucket) -> Result<()> {
        // A deleted bucket leaves tombstones behind.
        if !bucket.has_name && !self.has_objects(bucket, &self.options.prefix, |_| true)? {
            return Ok(());
        }
        let name = bucket.has_name.then(|| bucket.label.clone());
        self.target.report(Line::Bucket {
            id: bucket.id.to_string(),
            name,
        })?;
        let mut last_key = String::new();
        for register in self
            .disks
            .index
            .registers(bucket.id, &self.options.prefix)?
        {
            let register = register?;
            let (key, version) = register.row.key.split();
            if key != last_key {
                key.clone_into(&mut last_key);
                self.key(bucket, key, version.is_none().then_some(&register))
                    .await?;
                self.report_damage()?;
            }
        }
        Ok(())
    }

    pub(crate) fn report_damage(&mut self) -> Result<()> {
        let mut found = self.disks.take_damage().into_iter();
        found.try_for_each(|damage| self.target.report(Line::Damage(damage)))
    }

    /// `own` is the key's register. Without it, the disks hold only rows of its older versions.
    async fn key(&mut self, bucket: &Bucket, key: &str, own: Option<&Register>) -> Result<()> {
        if own.is_none() && !self.has_objects(bucket, &rows_prefix(key), |_| true)? {
            return Ok(());
        }
        let doubt = own.and_then(|it| doubt_of(self.disks, it));
        let subject = Subject::latest(bucket, key, doubt);
        let newest = own.and_then(|it| self.disks.newest(it));
        let is_lost = match own.zip(newest.as_ref()) {
            Some((register, value)) => {
                self.version(subject, register, value).await? == Status::Lost
            }
            None => self
                .publish((subject.without_record(), None))
                .map(|()| true)?,
        };
        let subject = Subject {
            is_latest: false,
            ..subject
        };
        if is_lost {
            self.substitute(subject, own, newest.is_some()).await?;
        }
        if self.options.has_versions {
            self.older_versions(subject, newest.as_ref().map(|it| &it.state))
                .await?;
        }
        Ok(())
    }

    async fn older_versions(
        &mut self,
        subject: Subject<'_>,
        of_key: Option<&KeyState>,
    ) -> Result<()> {
        let disks = self.disks;
        for row in counted_rows(disks, subject, of_key)? {
            let (id, register) = row?;
            let mut values = disks.values(&register);
            let newest = values.next().flatten();
            if newest.is_none() {
                self.publish((subject.without_record(), None))?;
            }
            let undecided = (of_key.is_none() || newest.is_none()).then_some(UNDECIDED);
            let doubt = subject.doubt.or(doubt_of(disks, &register)).or(undecided);
            let readable = newest.or_else(|| values.flatten().next());
            if let Some(value) = readable.and_then(|it| resolve(of_key, id, it)) {
                let mut subject = Subject { doubt, ..subject };
                subject.hidden_at = of_key.filter(|it| it.hides(id)).map(|_| id);
                self.version(subject, &register, &value).await?;
            }
        }
        Ok(())
    }

    async fn version(
        &mut self,
        subject: Subject<'_>,
        register: &Register,
        value: &Value,
    ) -> Result<Status> {
        let (mut object, mut draft) = self.attempt(subject, value).await?;
        if object.status == Status::Lost {
            // Before a rewrite, the same bytes were in other chunks.
            let disks = self.disks;
            for earlier in disks
                .values(register)
                .flatten()
                .filter(|it| has_other_body(it, value))
            {
                let (found, file) = self.attempt(subject, &earlier).await?;
                if found.path.is_some() {
                    (object.status, object.reason, object.path, draft) =
                        (found.status, found.reason, found.path, file);
                    break;
                }
            }
        }
        let status = object.status;
        if object.head.is_some() || (value.state.is_marked() && self.options.has_versions) {
            self.publish((object, draft))?;
        }
        Ok(status)
    }

    /// Writes the newest complete value before a lost one. It never reaches behind a deletion.
    async fn substitute(
        &mut self,
        subject: Subject<'_>,
        own: Option<&Register>,
        was_tried: bool,
    ) -> Result<()> {
        let disks = self.disks;
        let subject = Subject {
            doubt: Some(SUBSTITUTE),
            ..subject
        };
        let mut values = own.into_iter().flat_map(|it| disks.values(it)).flatten();
        let first = values.next();
        let of_key = first.as_ref().map(|it| it.state.clone());
        // With versioning, the key's earlier values may be versions that were removed since.
        let overwritten = values.take_while(|it| !it.state.has_noted_versions());
        let overwritten =
            overwritten.take_while(|_| !of_key.as_ref().is_some_and(KeyState::has_noted_versions));
        let versions = counted_rows(disks, subject, of_key.as_ref())?.filter_map(|row| {
            let value = row.map(|(id, register)| {
                let is_shown = of_key.as_ref().is_none_or(|it| !it.hides(id));
                resolve(of_key.as_ref(), id, disks.newest(&register)?).filter(|_| is_shown)
            });
            value.transpose()
        });
        let untried = first.filter(|_| !was_tried).into_iter();
        for value in untried.chain(overwritten).map(Ok).chain(versions) {
            let outcome = self.attempt(subject, &value?).await?;
            if outcome.0.status == Status::DeleteMarker {
                break;
            }
            if outcome.0.status != Status::Lost {
                return self.publish(outcome);
            }
        }
        Ok(())
    }

    async fn attempt(&mut self, subject: Subject<'_>, value: &Value) -> Result<Outcome> {
        let mut object = subject.describe(&value.state);
        let Some(head) = &value.state.head else {
            return Ok((object, None));
        };
        if let Some(body) = head.only_tiered() {
            object.status = Status::Tiered;
            object.reason = Some(format!(
                "its body is in the tier {}, with the id {}",
                body.tier, body.name.id
            ));
            return Ok((object, None));
        }
        object.status = match subject.doubt {
            Some(_) => Status::Uncertain,
            None if self.options.is_listing => Status::Listed,
            None => Status::Written,
        };
        if self.options.is_listing {
            return Ok((object, None));
        }
        let path = self.path(subject, object.version_id.as_deref().unwrap_or_default())?;
        match self.write(&path, head, value).await {
            Ok(draft) => Ok((
                Object {
                    path: Some(path),
                    ..object
                },
                draft,
            )),
            Err(BodyError::Unavailable(status, why)) => Ok((
                Object {
                    status,
                    reason: Some(why),
                    ..object
                },
                None,
            )),
            Err(BodyError::Fatal(error)) => Err(error),
        }
    }

    /// Returns the finished draft, unless an earlier run has written the file.
    async fn write(
        &mut self,
        path: &str,
        head: &ObjectHead,
        value: &Value,
    ) -> Result<Option<PathBuf>, BodyError> {
        let modified = file_time(path, head);
        if self.target.has(path, head.size, modified) {
            return Ok(None);
        }
        let key = body::unlock(&mut self.keys, head).await?;
        let mut draft = self.target.draft()?;
        let append = |bytes: &[u8]| self.target.append(&mut draft, bytes);
        let copied = body::copy(self.disks, head, &value.inline, key.as_ref(), append);
        if let Err(error) = copied {
            draft.discard()?;
            return Err(error);
        }
        Ok(Some(draft.finish(modified)?))
    }

    fn path(&self, subject: Subject<'_>, version_id: &str) -> Result<String> {
        let is_current = |it: &Register| it.row.key.split().1.is_none();
        let kind = if subject.doubt.is_some() {
            FileKind::Uncertain(version_id)
        } else if !subject.is_latest {
            FileKind::Version(version_id)
        } else if self.has_objects(subject.bucket, &format!("{}/", subject.key), is_current)? {
            FileKind::CurrentBesideFolder
        } else {
            FileKind::Current
        };
        Ok(names::path(&subject.bucket.label, subject.key, kind))
    }

    /// Whether one of these registers holds an object, or cannot be read.
    fn has_objects(
        &self,
        bucket: &Bucket,
        prefix: &str,
        counts: fn(&Register) -> bool,
    ) -> Result<bool> {
        for register in self.disks.index.registers(bucket.id, prefix)? {
            let register = register?;
            if counts(&register)
                && self
                    .disks
                    .newest(&register)
                    .is_none_or(|it| it.state.head.is_some())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn publish(&mut self, (object, draft): Outcome) -> Result<()> {
        self.target.publish(Line::Object(Box::new(object)), draft)
    }
}

impl<'a> Subject<'a> {
    pub(crate) fn latest(bucket: &'a Bucket, key: &'a str, doubt: Option<&'static str>) -> Self {
        Self {
            bucket,
            key,
            is_latest: true,
            doubt,
            hidden_at: None,
        }
    }

    /// The line of a version, as long as no body is known.
    pub(crate) fn describe(self, state: &KeyState) -> Object {
        let head = state.head.as_deref();
        let made_ms = state.versions().newest.map(|it| it.made_ms);
        let hidden = self.hidden_at.map(|it| format!("hidden-{}", id_text(it)));
        Object {
            bucket: self.bucket.label.clone(),
            key: self.key.to_owned(),
            version_id: hidden.or(VersionId::of_state(state).map(|it| it.as_str().to_owned())),
            is_latest: self.is_latest,
            status: Status::DeleteMarker,
            reason: self.doubt.map(str::to_owned),
            path: None,
            modified_ms: head.map(|it| it.modified_ms).or(made_ms),
            head: head.map(Into::into),
        }
    }

    pub(crate) fn without_record(self) -> Object {
        let record = match self.is_latest {
            true => "its newest record",
            false => "the record of a noncurrent version",
        };
        Object {
            status: Status::Lost,
            reason: Some(format!("these disks have no intact copy of {record}")),
            ..self.describe(&KeyState::default())
        }
    }
}

pub(crate) fn doubt_of(disks: &Disks, register: &Register) -> Option<&'static str> {
    let is_doubtful = disks.partitions.is_perhaps_deleted(register);
    is_doubtful.then_some(PERHAPS_DELETED)
}

fn rows_prefix(key: &str) -> String {
    format!("{key}\0")
}

/// The rows of a key's older versions, newest first. Without the key's value, all count but aliases.
pub(crate) fn counted_rows(
    disks: &Disks,
    subject: Subject<'_>,
    of_key: Option<&KeyState>,
) -> Result<impl Iterator<Item = Result<(Ballot, Register)>>> {
    let counted = move |register: Register| {
        let id = register.row.key.split().1?;
        let counts = of_key.map_or(id.time != Timestamp::MAX, |it| it.keeps_row(id));
        counts.then_some((id, register))
    };
    let registers = disks
        .index
        .registers(subject.bucket.id, &rows_prefix(subject.key))?;
    Ok(registers.filter_map(move |it| it.map(counted).transpose()))
}

/// An older or hidden version. `None` for the tombstone of its row.
pub(crate) fn resolve(of_key: Option<&KeyState>, id: Ballot, row: Value) -> Option<Value> {
    let state = match of_key {
        Some(of_key) => of_key.resolve_kept_row(id, Some(row.state))?,
        None => row.state.versions().newest.map(|_| row.state)?,
    };
    Some(Value {
        state,
        inline: row.inline,
    })
}

/// Whether both hold the same version, stored differently.
fn has_other_body(one: &Value, other: &Value) -> bool {
    let heads = one.state.head.as_ref().zip(other.state.head.as_ref());
    heads.is_some_and(|(one, other)| one.version == other.version && one.body != other.body)
}

/// Last-Modified, with a hash below the millisecond. By that, a later run tells its own file from that of another version, or of a
/// key that differs only in case. Where a file system rounds it, the bytes are compared instead.
fn file_time(path: &str, head: &ObjectHead) -> SystemTime {
    let [a, b, c, d, ..] = *blake3::hash(&encode(&(path, head.version))).as_bytes();
    let mark = Duration::from_nanos(u64::from(u32::from_le_bytes([a, b, c, d])) % 1_000_000);
    SystemTime::UNIX_EPOCH + Duration::from_millis(head.modified_ms) + mark
}
