//! An operator's requests. They only change the job's record; a gateway does the work.

use crate::consent::Consent;
use crate::job::{Goal, Job};
use crate::{ImportError, SourceClient, buckets, exports, progress, record, source};
use futures_util::FutureExt as _;
use ringfort_admin_api::import::{
    ImportAction, ImportConsent, ImportInfo, ImportReport, StartImport,
};
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::{Catalog, ROOT_ACCOUNT};
use ringfort_minio::{BucketExport, IamExport};
use ringfort_remote::{RemoteError, RemoteStore};
use ringfort_s3::names::BucketName;
use ringfort_types::extensions::Extensions;
use std::time::Duration;

const NAME_CHARS_MAX: usize = 64;
const URL_BYTES_MAX: usize = 1024;
const PARALLEL_MAX: u16 = 256;
/// Shorter than a command waits for an answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);

/// The imports of a cluster. Each method fails with an [`ImportError`].
#[derive(Clone, Copy)]
pub struct Imports<'a>(pub &'a Catalog);

impl Imports<'_> {
    /// Checks the request and the source, and begins a pass. `free_bytes` is the cluster's room for objects.
    pub async fn start(
        self,
        name: &str,
        request: &StartImport,
        consent: &ImportConsent,
        client: &SourceClient,
        free_bytes: Option<u64>,
    ) -> Result<ImportInfo, ImportError> {
        validate(request)?;
        let consent = Consent::parse(consent)?;
        let known = self.find(name).await?;
        known.iter().try_for_each(refuse_volume)?;
        let account = request.account.as_deref().unwrap_or(ROOT_ACCOUNT);
        if account == OPERATORS_ACCOUNT
            || (account != ROOT_ACCOUNT && !self.0.has_account(account).await?)
        {
            return Err(invalid(
                "--account must name an existing account other than the operators': check its name, or create it with `ringfort account create`",
            ));
        }
        let remote = client.connect(self.0, request)?;
        let revision = source::next_revision(self.0, known.as_ref().map_or(0, |it| it.secrets.0));
        let mut new = Job {
            source: request.source.trim_end_matches('/').to_owned(),
            account: account.to_owned(),
            started_ms: self.now_ms(),
            secrets: (revision, 0),
            free_bytes,
            goal: match (request.dry_run, request.finish) {
                (true, _) => Goal::DryRun,
                (_, true) => Goal::Finish { force: false },
                _ => Goal::Sync,
            },
            ..Job::default()
        };
        let continued = known
            .as_ref()
            .filter(|it| !it.is_over() && it.goal != Goal::DryRun);
        let continued = continued.map(|it| it.secrets);
        // A request that will be refused must not leave its secrets behind.
        new.clone().start(known)?;
        // An earlier request that cannot be read any more, as after the loss of the master key, must be replaceable.
        if let Some(secrets) = continued
            && let Ok(earlier) = source::load_request(&self.0.import_secrets(name), secrets).await
        {
            refuse_widening(&earlier, request)?;
        }
        tokio::time::timeout(PROBE_TIMEOUT, probe(&remote, &request.buckets).boxed())
            .await
            .map_err(|_| ImportError::Source("it does not answer".to_owned()))?
            .map_err(|error| ImportError::Source(error.to_string()))?;
        new.secrets.1 =
            source::store_request(&self.0.import_secrets(name), revision, request).await?;
        let start = |known: Option<Job>, extensions: &mut Extensions| {
            let started = new.clone().start(known);
            started.inspect(|job| consent.store(job, extensions))
        };
        let job = record::update(self.0, name, start).await?;
        Ok(job.info(name, self.now_ms()))
    }

    /// Continues, finishes or cancels an import.
    pub async fn change(
        self,
        name: &str,
        action: ImportAction,
        consent: &ImportConsent,
    ) -> Result<ImportInfo, ImportError> {
        let consent = Consent::parse(consent)?;
        let job = self.get(name).await?;
        refuse_volume(&job)?;
        if !job.is_over() {
            // Without its secrets, no gateway would find the job.
            source::load_request(&self.0.import_secrets(name), job.secrets).await?;
        }
        if let ImportAction::Cancel { delete_buckets } = action {
            let created = buckets::closed_by(self.0, name).await?;
            if delete_buckets.is_none() && !created.is_empty() {
                return Err(invalid(
                    "the import has created buckets: add --delete-buckets, or --keep-buckets to open them as they are",
                ));
            }
            if delete_buckets == Some(true) && created.iter().any(|it| it.lock.is_some()) {
                return Err(ImportError::Conflict(
                    "some of its buckets have object lock by now: finish the import, or use --keep-buckets",
                ));
            }
        }
        let change = |known: Option<Job>, extensions: &mut Extensions| {
            known
                .ok_or_else(|| ImportError::NotFound(name.to_owned()))?
                .apply(action, self.now_ms())
                .inspect(|job| consent.store(job, extensions))
        };
        Ok(record::update(self.0, name, change)
            .await?
            .info(name, self.now_ms()))
    }

    /// An import.
    pub async fn info(self, name: &str) -> Result<ImportInfo, ImportError> {
        Ok(self.get(name).await?.info(name, self.now_ms()))
    }

    /// All imports, by name.
    pub async fn list(self) -> Result<Vec<ImportInfo>, ImportError> {
        let mut imports = Vec::new();
        for name in self.0.registers().names_below(record::PREFIX).await? {
            imports.push(self.info(&name).await?);
        }
        Ok(imports)
    }

    /// The imports that have not ended, by name. Dry runs leave nothing behind, and are left out.
    pub async fn unfinished(self) -> Result<Vec<ImportInfo>, ImportError> {
        let mut imports = Vec::new();
        for name in self.0.registers().names_below(record::PREFIX).await? {
            let job = self.find(&name).await?;
            let job = job.filter(|it| !it.is_over() && it.goal != Goal::DryRun);
            imports.extend(job.map(|it| it.info(&name, self.now_ms())));
        }
        Ok(imports)
    }

    /// A page of the report on an import's current or last pass.
    pub async fn report(self, name: &str, page: u64) -> Result<ImportReport, ImportError> {
        let pass = self.get(name).await?.pass;
        let mut items = Vec::new();
        if page < pass.report_pages {
            let bytes = self.0.import_report(name).read(pass.report, page).await?;
            items =
                bytes
                    .as_deref()
                    .and_then(progress::decode_page)
                    .ok_or(ImportError::Conflict(
                        "another pass has replaced the report: ask again",
                    ))?;
        }
        let next_page = page.checked_add(1).filter(|next| *next < pass.report_pages);
        Ok(ImportReport { items, next_page })
    }

    async fn get(self, name: &str) -> Result<Job, ImportError> {
        self.find(name)
            .await?
            .ok_or_else(|| ImportError::NotFound(name.to_owned()))
    }

    async fn find(self, name: &str) -> Result<Option<Job>, ImportError> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        if !(1..=NAME_CHARS_MAX).contains(&name.len()) || !name.chars().all(is_allowed) {
            return Err(invalid(format!(
                "an import's name has 1 to {NAME_CHARS_MAX} letters, digits, hyphens and underscores"
            )));
        }
        Ok(record::read(self.0, name).await?.record.map(|it| it.job))
    }

    fn now_ms(self) -> u64 {
        self.0.coordinator().environment().now_ms()
    }
}

/// Only the process that has the folders changes such a job. Its record also keeps a finished takeover from running again.
fn refuse_volume(job: &Job) -> Result<(), ImportError> {
    if job.is_from_volume() {
        return Err(ImportError::Conflict(
            "this import is the takeover of MinIO's volume, which only the server's own start can change: choose another --name",
        ));
    }
    Ok(())
}

/// Somebody who repeats `start` for a new key may forget an option. That must not bring in more buckets, or let the source's users in.
fn refuse_widening(earlier: &StartImport, request: &StartImport) -> Result<(), ImportError> {
    if earlier.no_identities && !request.no_identities {
        return Err(ImportError::Conflict(
            "this import began with --no-identities: give it again, or cancel the import",
        ));
    }
    if !earlier.buckets.is_empty() && request.buckets.is_empty() {
        return Err(ImportError::Conflict(
            "this import began with --bucket: name its buckets again, and any further ones",
        ));
    }
    Ok(())
}

fn validate(request: &StartImport) -> Result<(), ImportError> {
    let mistakes = [
        (
            request.source.len() > URL_BYTES_MAX,
            "the source's URL is too long",
        ),
        (
            request.access_key.is_empty() || request.secret_key.is_empty(),
            "give the source's access key and its secret",
        ),
        (request.bytes_per_s == Some(0), "--rate must be more than 0"),
        (
            request.dry_run && request.finish,
            "give either --dry-run or --finish",
        ),
        (
            request.no_identities && request.iam_export.is_some(),
            "give either --iam-export or --no-identities",
        ),
    ];
    if let Some((_, mistake)) = mistakes.iter().find(|it| it.0) {
        return Err(invalid(*mistake));
    }
    if request
        .parallel
        .is_some_and(|it| !(1..=PARALLEL_MAX).contains(&it))
    {
        return Err(invalid(format!(
            "--parallel must be between 1 and {PARALLEL_MAX}"
        )));
    }
    if let Some(name) = request
        .buckets
        .iter()
        .find(|it| BucketName::parse(it).is_err())
    {
        return Err(invalid(format!(
            "{name:?} is not a bucket name: give the name alone, without s3:// or a path"
        )));
    }
    if let Some(export) = &request.iam_export {
        exports::decode(export, IamExport::read)
            .map_err(|why| invalid(format!("--iam-export: {why}")))?;
    }
    if let Some(export) = &request.bucket_export {
        exports::decode(export, BucketExport::read)
            .map_err(|why| invalid(format!("--bucket-export: {why}")))?;
    }
    Ok(())
}

/// Finds a wrong URL or key at once. The report names what is wrong with further buckets.
async fn probe(remote: &RemoteStore, buckets: &[String]) -> Result<(), RemoteError> {
    match buckets.first() {
        Some(bucket) => remote
            .list_histories(bucket, "", None)
            .next_page()
            .await
            .map(drop),
        None => remote.list_buckets().await.map(drop),
    }
}

fn invalid(message: impl Into<String>) -> ImportError {
    ImportError::Invalid(message.into())
}
