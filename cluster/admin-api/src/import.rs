//! Imports, which copy buckets with their history from another S3 store.

use crate::endpoint::segment;
use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

endpoints! {
    /// Lists imports.
    pub GetImports: GET "/admin/v1/imports",
        response: ImportList;

    /// Shows an import.
    pub GetImport(name): GET "/admin/v1/imports/{name}",
        response: ImportInfo;

    /// Starts an import. Identities also need `admin:ManageAccounts`.
    pub PutImport(name): PUT "/admin/v1/imports/{name}",
        query: ConsentQuery, body: StartImport, response: ImportInfo;

    /// Makes another pass, or finishes or cancels an import.
    pub PostImportAction(name): POST "/admin/v1/imports/{name}",
        query: ConsentQuery, body: ImportAction, response: ImportInfo;

    /// Shows a page of what the current or last pass has not carried over.
    pub GetImportReport(name): GET "/admin/v1/imports/{name}/report",
        query: ReportQuery, response: ImportReport;
}

/// The largest export of MinIO that a request may carry.
pub const EXPORT_BYTES_MAX: usize = 8 << 20;

/// Starts an import, or gives an unfinished one new settings and another pass. It holds secrets, so it has no `Debug`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StartImport {
    /// The URL of the source's S3 endpoint.
    pub source: String,
    /// The source's region, if it does not tell.
    pub region: Option<String>,
    /// The id of a key that may read everything there.
    pub access_key: String,
    /// Its secret.
    pub secret_key: String,
    /// Its session token, if it is temporary.
    pub session_token: Option<String>,
    /// Further certificate authorities to trust, in PEM.
    pub ca_pem: Option<String>,
    /// Empty: all.
    pub buckets: Vec<String>,
    /// The account that gets the buckets and identities; `root` by default.
    pub account: Option<String>,
    /// MinIO's IAM export, in hexadecimal. Without it, MinIO is asked for one.
    pub iam_export: Option<String>,
    /// MinIO's bucket export, likewise.
    pub bucket_export: Option<String>,
    /// Leaves out users, groups, service accounts and their policies.
    pub no_identities: bool,
    /// The source's ETags are not MD5 digests, so bodies are not checked against them.
    pub opaque_etags: bool,
    /// How many keys are copied at once: 1 to 256, and 32 by default.
    pub parallel: Option<u16>,
    /// Limits the reading of bodies.
    pub bytes_per_s: Option<u64>,
    /// Only counts and reports.
    pub dry_run: bool,
    /// Makes this pass the last one.
    pub finish: bool,
}

/// What to do with an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "snake_case", deny_unknown_fields)]
pub enum ImportAction {
    /// Makes another pass.
    Sync,
    /// Makes the last pass, compares both stores and opens the buckets.
    Finish {
        /// Opens them despite failed items and differences.
        #[serde(default)]
        force: bool,
    },
    /// Ends the import.
    Cancel {
        /// Whether its buckets are deleted, or opened as they are. Required if it has created any.
        delete_buckets: Option<bool>,
    },
}

/// What the operator allows one pass to do. Each code comes from an item of the report, and covers only what that describes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportConsent {
    /// Codes of deletions.
    pub deletions: Vec<String>,
    /// Codes of public policies and ACLs.
    pub public: Vec<String>,
    /// Whether the buckets may open although MinIO may have keys that it does not list.
    pub allows_hidden_keys: bool,
}

impl ImportConsent {
    /// For the audit log: as a request's query, with its `?`; empty if nothing is allowed.
    pub fn query(&self) -> String {
        let mut query = String::new();
        let hidden_keys = Vec::from_iter(self.allows_hidden_keys.then(|| "true".to_owned()));
        for (name, codes) in [
            ("allow_deletions", &self.deletions),
            ("allow_public", &self.public),
            ("allow_hidden_keys", &hidden_keys),
        ] {
            if !codes.is_empty() {
                let separator = if query.is_empty() { '?' } else { '&' };
                query += &format!("{separator}{name}={}", segment(&codes.join(",")));
            }
        }
        query
    }
}

/// An [`ImportConsent`] in a request.
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ConsentQuery {
    /// Codes from the report, separated by commas: the deletions that this pass may make.
    allow_deletions: Option<String>,
    /// Likewise, the policies and ACLs that may make buckets public.
    allow_public: Option<String>,
    /// Opens the buckets although MinIO may have keys that it does not list.
    allow_hidden_keys: Option<bool>,
}

impl From<ImportConsent> for ConsentQuery {
    fn from(consent: ImportConsent) -> Self {
        let list = |codes: Vec<String>| (!codes.is_empty()).then(|| codes.join(","));
        Self {
            allow_deletions: list(consent.deletions),
            allow_public: list(consent.public),
            allow_hidden_keys: consent.allows_hidden_keys.then_some(true),
        }
    }
}

impl From<ConsentQuery> for ImportConsent {
    fn from(query: ConsentQuery) -> Self {
        let codes = |list: Option<String>| -> Vec<String> {
            let list = list.unwrap_or_default();
            list.split_terminator(',').map(str::to_owned).collect()
        };
        Self {
            deletions: codes(query.allow_deletions),
            public: codes(query.allow_public),
            allows_hidden_keys: query.allow_hidden_keys == Some(true),
        }
    }
}

/// What an import is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ImportState {
    /// It counts what the source has.
    Scanning,
    /// It makes a pass.
    Copying,
    /// It compares both stores after the last pass.
    Comparing,
    /// It applies locks, settings and identities, and opens the buckets.
    Opening,
    /// It deletes or opens its buckets.
    Cancelling,
    /// It waits for the operator. Its buckets are closed.
    Ready,
    /// Its buckets are open, or it was a dry run.
    Done,
    /// It was cancelled.
    Cancelled,
}

impl ImportState {
    /// Whether the import moves on by itself.
    pub const fn is_busy(self) -> bool {
        !matches!(self, Self::Ready | Self::Done | Self::Cancelled)
    }
}

/// An amount of data. Its layout is on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportAmount {
    /// Versions, delete markers included.
    pub versions: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl std::ops::AddAssign for ImportAmount {
    fn add_assign(&mut self, more: Self) {
        self.versions = self.versions.saturating_add(more.versions);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

/// An import and its current or last pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportInfo {
    /// Its name.
    pub name: String,
    /// The source's URL.
    pub source: String,
    /// The account that gets the buckets.
    pub account: String,
    /// Whether it only counts and reports.
    pub is_dry_run: bool,
    /// What it is doing.
    pub state: ImportState,
    /// When it was started, in milliseconds since 1970.
    pub started_ms: u64,
    /// The number of the pass, from 1.
    pub pass: u64,
    /// How long the pass has taken. The last one ends when the buckets are open.
    pub pass_ms: u64,
    /// How many buckets it covers.
    pub buckets: u64,
    /// The one that it works on.
    pub bucket: Option<String>,
    /// What the source had at the last count.
    pub total: ImportAmount,
    /// How much of that is behind it.
    pub checked: ImportAmount,
    /// What the pass has copied.
    pub copied: ImportAmount,
    /// Versions that it has deleted, because the source no longer has them.
    pub deleted: u64,
    /// Versions whose tags it has changed.
    pub relabelled: u64,
    /// An estimate of the seconds until the state changes.
    pub eta_s: Option<u64>,
    /// The room for objects when it was started.
    pub free_bytes: Option<u64>,
    /// Whether the total fits into that.
    pub fits: Option<bool>,
    /// The report's notes.
    pub notes: u64,
    /// Its skipped items.
    pub skipped: u64,
    /// Its failed items.
    pub failed: u64,
    /// Why it is paused, or why the buckets were not opened.
    pub error: Option<String>,
}

/// How an import has fared so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportOutcome {
    /// Nothing was left behind.
    Complete,
    /// Items cannot be carried over, or an operator has opened the buckets without them.
    Incomplete,
    /// It cannot end as it is, or was cancelled.
    Failed,
}

impl ImportInfo {
    /// The verdict that exit codes and `doctor` present.
    pub fn outcome(&self) -> ImportOutcome {
        let is_too_large = self.is_dry_run && self.fits == Some(false);
        let is_open = self.state == ImportState::Done && !self.is_dry_run;
        if self.error.is_some()
            || is_too_large
            || self.state == ImportState::Cancelled
            || (self.failed > 0 && !is_open)
        {
            ImportOutcome::Failed
        } else if self.skipped > 0 || self.failed > 0 {
            ImportOutcome::Incomplete
        } else {
            ImportOutcome::Complete
        }
    }
}

/// All imports.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ImportList {
    /// By name.
    pub imports: Vec<ImportInfo>,
}

/// What an item of a report means. The order of the variants is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ImportSeverity {
    /// Something differs, but no data is lost.
    Note,
    /// It cannot be carried over.
    Skipped,
    /// It may succeed once the cause is removed. The buckets stay closed until then.
    Failed,
}

/// Something that was not carried over as it is. Its layout is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportItem {
    /// What it means.
    pub severity: ImportSeverity,
    /// Its bucket.
    pub bucket: Option<String>,
    /// Its key.
    pub key: Option<String>,
    /// Its version.
    pub version_id: Option<String>,
    /// What happened.
    pub message: String,
}

/// A page of the report on the current or last pass.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ImportReport {
    /// Its items.
    pub items: Vec<ImportItem>,
    /// Where to continue.
    pub next_page: Option<u64>,
}

/// Selects a page of a report.
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ReportQuery {
    /// From 0.
    pub page: Option<u64>,
}
