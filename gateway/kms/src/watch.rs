//! Tells other processes which keys a gateway has. Nobody can call a gateway, so a job's status carries that.

use crate::error::KmsError;
use crate::key_file::KeyFile;
use crate::kms::Kms;
use crate::metrics;
use crate::name::KeyName;
use crate::secret_key::SecretKey;
use ringfort_jobs::report;
use ringfort_wire::link::Pulse;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::time::Duration;

/// The job that runs [`Kms::watch_keys`].
pub const WATCH_KEYS_JOB: &str = "watch-keys";
/// The job that runs [`Kms::keep_token_alive`]. Only a process with settings for Vault has it.
pub const RENEW_TOKEN_JOB: &str = "renew-vault-token";

const WATCH_EVERY: Duration = Duration::from_secs(5);
/// A rotation waits until every gateway has seen the new line.
const WATCH_FILE_EVERY: Duration = Duration::from_secs(1);
/// How much of a fingerprint is shown. It guards against mistakes only.
const MARK_CHARS: usize = 12;

impl Kms {
    /// Keeps reporting the key file as the job's subject, and a missing master key as its error. Never returns.
    #[boxed]
    pub async fn watch_keys(&self) {
        let pulse = Pulse::new(self.sources.environment.now_ms());
        let has_file = self.sources.key_file.is_some();
        let period = if has_file {
            WATCH_FILE_EVERY
        } else {
            WATCH_EVERY
        };
        let mut known = None;
        loop {
            if has_file {
                let file = self.sources.file().await;
                if known.as_ref() != Some(&file) {
                    known = Some(file.clone());
                    self.checks.note_change();
                }
                report::subject(match file {
                    Ok(file) => subject(&file),
                    Err(_) => "an unusable key file".to_owned(),
                });
            }
            let error = self.master_key_error();
            metrics::master_key_is_missing(error.is_some());
            if let Some(why) = error {
                report::error(why);
            }
            report::pass_finished();
            pulse.wait(period).await;
        }
    }

    /// A text that the subject of another process's job contains if its key file has the same newest line for `name` as this
    /// one's. For a named key, all newest lines must be the same. `None` if this process has no such line.
    ///
    /// # Errors
    /// If the key file cannot be read.
    #[boxed]
    pub async fn key_file_mark(&self, name: &KeyName) -> Result<Option<String>, KmsError> {
        let file = self.sources.file().await?;
        Ok(file.newest(name).map(|key| match name.is_master() {
            true => mark("master", key),
            false => file_mark(&file),
        }))
    }
}

fn subject(file: &KeyFile) -> String {
    match file.newest(&KeyName::master()) {
        Some(key) => format!("{}, {}", file_mark(file), mark("master", key)),
        None => file_mark(file),
    }
}

/// Depends only on the newest line of each name.
fn file_mark(file: &KeyFile) -> String {
    let newest: BTreeMap<_, _> = file.0.iter().map(|(name, key)| (name, key)).collect();
    let mut digest = SecretKey::new([0; 32]);
    for (name, key) in newest {
        digest = digest.derive(name.as_str(), key.as_bytes());
    }
    mark("key file", &digest)
}

fn mark(what: &str, key: &SecretKey) -> String {
    format!("{what} {:.MARK_CHARS$}", key.fingerprint().to_string())
}
