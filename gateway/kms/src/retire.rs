//! Changes which generations the cluster depends on. Only records change: no material is touched.

use crate::error::KmsError;
use crate::kms::{CURRENT_FOR, Kms};
use crate::manage::{ATTEMPTS_MAX, busy};
use crate::name::KeyName;
use crate::registry::{GENERATIONS_MAX, Generation, KeyVersion, NamedKey};
use ringfort_wire::task::boxed;

impl Kms {
    /// The generations with these numbers or fingerprints; without any, all of a named key.
    ///
    /// # Errors
    /// `NoSuchKey`; `Invalid` for a generation that is unknown, ambiguous or current.
    pub async fn select_to_retire(
        &self,
        name: &KeyName,
        wanted: &[String],
    ) -> Result<Vec<Generation>, KmsError> {
        select(&self.record(name).await?, wanted)
    }

    /// Records that these generations may be gone. Nothing checks them afterwards, and nothing new is encrypted with them.
    ///
    /// # Errors
    /// If the record cannot be changed. It is safe to repeat the call.
    #[boxed]
    pub async fn retire(&self, name: &KeyName, selected: &[Generation]) -> Result<(), KmsError> {
        for _ in 0..ATTEMPTS_MAX {
            let found = self.record(name).await?;
            let mut record = found.clone();
            for generation in record.generations_mut() {
                generation.is_retired |= selected.iter().any(|it| it.key == generation.key);
            }
            if record == found || self.registry.swap(Some(&found), &record).await? {
                if record.current.is_retired {
                    tokio::time::sleep(CURRENT_FOR).await;
                }
                self.checks.note_retirement();
                return Ok(());
            }
        }
        Err(busy())
    }

    /// Records that a version from a backup needs a generation, so that it is checked from now on. With `is_new`, that version
    /// was not here yet, and ends a retirement.
    ///
    /// # Errors
    /// If the record cannot be changed.
    #[boxed]
    pub async fn note_needed(&self, key: &KeyVersion, is_new: bool) -> Result<(), KmsError> {
        let foreign = Generation {
            key: key.clone(),
            created_ms: self.sources.environment.now_ms(),
            is_used: true,
            // If the nodes have it, an operator has imported it from a file.
            is_exported: true,
            is_retired: false,
        };
        // A source may know a newer generation, which new objects should use.
        match self.current(&key.name).await {
            Ok(_) | Err(KmsError::NoSuchKey(_) | KmsError::KeyMissing(_)) => {}
            Err(error) => return Err(error),
        }
        for _ in 0..ATTEMPTS_MAX {
            let found = self.registry.read(&key.name).await?;
            let record = match found.clone() {
                Some(record) => with_needed(record, &foreign, is_new),
                None => NamedKey::with(None, foreign.clone())?,
            };
            if found.as_ref() == Some(&record) {
                return Ok(());
            }
            if self.registry.swap(found.as_ref(), &record).await? {
                self.checks.note_change();
                return Ok(());
            }
        }
        Err(busy())
    }
}

fn select(record: &NamedKey, wanted: &[String]) -> Result<Vec<Generation>, KmsError> {
    let name = record.name();
    if wanted.is_empty() {
        if name.is_master() {
            let why = "the master key cannot be retired as a whole: name an older generation with --generation";
            return Err(KmsError::Invalid(why.to_owned()));
        }
        return Ok(record.generations().cloned().collect());
    }
    let mut selected = Vec::new();
    for text in wanted {
        let generation = find(record, text)?;
        if *generation == record.current && !generation.is_retired {
            let whole = match name.is_master() {
                true => String::new(),
                false => format!(", or retire the whole key with `ringfort kms retire {name}`"),
            };
            return Err(KmsError::Invalid(format!(
                "new objects use generation {} of {name}: first run `ringfort kms rotate {name}`, with --force if it is lost{whole}",
                generation.key.generation
            )));
        }
        if !selected.contains(generation) {
            selected.push(generation.clone());
        }
    }
    Ok(selected)
}

fn find<'a>(record: &'a NamedKey, text: &str) -> Result<&'a Generation, KmsError> {
    let name = record.name();
    let is_named = |it: &&Generation| {
        text.parse() == Ok(it.key.generation) || it.key.fingerprint.to_string() == text
    };
    match record.generations().filter(is_named).collect::<Vec<_>>()[..] {
        [one] => Ok(one),
        [] => Err(KmsError::Invalid(format!(
            "the KMS key {name} has no such generation: `ringfort kms list` shows their numbers and fingerprints"
        ))),
        _ => Err(KmsError::Invalid(format!(
            "several generations of {name} have the number {text}: give the fingerprint that `ringfort kms list` shows"
        ))),
    }
}

fn with_needed(mut record: NamedKey, needed: &Generation, is_new: bool) -> NamedKey {
    let is_it = |it: &&mut Generation| it.key.fingerprint == needed.key.fingerprint;
    let known = record.generations_mut().find(is_it);
    if let Some(known) = known {
        known.is_used = true;
        known.is_retired &= !is_new;
    } else if record.older.len() + 1 < GENERATIONS_MAX {
        // The verification of versions covers what a full record cannot hold.
        record.older.insert(0, needed.clone());
    }
    record
}
