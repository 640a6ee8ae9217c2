//! Tiers: storage classes whose bodies live in another S3 store.

use crate::client::REMOTE_TIMEOUT;
use crate::endpoints;
use crate::figures::bytes;
use crate::message::Deleted;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists tiers.
    pub GetTiers: GET "/admin/v1/tiers",
        response: TierList;

    /// Shows a tier.
    pub GetTier(name): GET "/admin/v1/tiers/{name}",
        response: TierInfo;

    /// Tests and defines a tier.
    pub PutTier(name): PUT "/admin/v1/tiers/{name}",
        body: AddTier, response: TierInfo, timeout: REMOTE_TIMEOUT;

    /// Tests or scans a tier, brings it home, or calls that off.
    pub PostTierAction(name): POST "/admin/v1/tiers/{name}",
        body: ChangeTier, response: TierInfo, timeout: REMOTE_TIMEOUT;

    /// Removes a tier that holds nothing.
    pub DeleteTier(name): DELETE "/admin/v1/tiers/{name}",
        response: Deleted, timeout: REMOTE_TIMEOUT;
}

/// A tier counts no more waiting work than this.
pub const WAITING_MAX: u64 = 1_000;

/// Where a tier keeps its bodies, and how they are read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TierSettings {
    /// A URL without a path.
    pub endpoint: String,
    /// The region to sign for until the store names another.
    pub region: Option<String>,
    /// The id of its access key.
    pub access_key: String,
    /// The bucket there.
    pub bucket: String,
    /// What the keys there begin with. A missing `/` is added.
    #[serde(default)]
    pub prefix: String,
    /// The storage class there.
    pub storage_class: Option<String>,
    /// Whether clients must call RestoreObject before they read.
    #[serde(default)]
    pub requires_restore: bool,
}

/// Defines a tier.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddTier {
    /// Where it is.
    pub settings: TierSettings,
    /// The secret of its access key.
    pub secret_key: String,
    /// Certificate authorities to trust besides the machine's, in PEM.
    pub ca_pem: Option<String>,
    /// The accounts that may use it; `null`: all. Absent: those that may now, or `root` if it is new.
    #[serde(
        default,
        deserialize_with = "crate::replication::present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<Vec<String>>)]
    pub accounts: Option<Option<Vec<String>>>,
    /// Whether to replace a tier of the same class.
    #[serde(default)]
    pub replace: bool,
}

/// What to do with a tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TierAction {
    /// Write, read, list and delete an object there.
    Test,
    /// Move what waits, check that all bodies are there, and delete what is no longer needed, now.
    Sweep,
    /// Move all bodies back, and send no more.
    BringHome,
    /// Send bodies there again.
    Resume,
}

/// An action on a tier.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeTier {
    /// What to do.
    pub action: TierAction,
}

/// A tier without its secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TierInfo {
    /// Its storage class.
    pub name: String,
    /// Where it is.
    pub settings: TierSettings,
    /// The accounts that may use it; `None`: all.
    pub accounts: Option<Vec<String>>,
    /// Whether it is being brought home.
    pub is_coming_home: bool,
    /// The bodies there, with those that await deletion. Above 10,000, as of the last scan.
    pub bodies: u64,
    /// Their size.
    pub bytes: u64,
    /// The versions that wait to move there or back; at most 1,000.
    pub moves_waiting: u64,
    /// The versions that wait for a restored copy; at most 1,000.
    pub restores_waiting: u64,
    /// Whether a scan is running or has been asked for.
    pub is_sweeping: bool,
    /// When the last scan ended, in milliseconds since 1970.
    pub swept_ms: Option<u64>,
    /// Whether no scan has ended for three days.
    pub is_sweep_overdue: bool,
    /// Bodies that no version here names, after a recovery or a rollback. They are never deleted.
    pub stranded: u64,
    /// What the last scan had to skip.
    pub failed: u64,
    /// Why the last scan, or the last call to the store, has failed.
    pub last_error: Option<String>,
    /// Why its definition cannot be read, and what to do. Then its settings are empty, and `is_coming_home` is unknown.
    pub definition_error: Option<String>,
    /// The buckets that need a new metadata backup, because their bodies here have got new names since the last.
    #[serde(default)]
    pub unsaved_buckets: Vec<String>,
    /// In the answer to a test or a definition: the checks that could not run.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// What the last scan has found out about the bodies; `None` if no scan has compared them.
    #[serde(default)]
    pub check: Option<TierCheck>,
    /// Always true. Without it, the command line of 0.6.0 would take a scan that compared nothing for a success.
    #[serde(default)]
    pub compares_bodies: bool,
}

/// The result of comparing the bodies that versions need with a tier's store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TierCheck {
    /// The bodies whose objects are there, with the right sizes.
    pub intact: u64,
    /// How many bodies were also read back, in part if they are large.
    pub sampled: u64,
    /// The bodies that are missing or damaged, without the losses that were accepted.
    pub missing: u64,
    /// The store's refusal to show its lifecycle rules.
    pub hidden_rules: Option<String>,
}

/// What the last scan says about a tier's bodies. The claim and the commands that wait both go by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanVerdict<'a> {
    /// So many are missing or damaged.
    Missing(u64),
    /// Some could not be checked, or a lifecycle rule would take them away.
    Failed,
    /// No scan has compared them.
    Unchecked,
    /// All are there.
    Intact(&'a TierCheck),
}

impl<'a> ScanVerdict<'a> {
    /// The scan's figures, if it has found all bodies.
    pub const fn intact(self) -> Option<&'a TierCheck> {
        match self {
            Self::Intact(check) => Some(check),
            Self::Missing(_) | Self::Failed | Self::Unchecked => None,
        }
    }
}

impl TierInfo {
    /// What the last scan says.
    pub const fn verdict(&self) -> ScanVerdict<'_> {
        match &self.check {
            Some(check) if check.missing > 0 => ScanVerdict::Missing(check.missing),
            _ if self.failed > 0 => ScanVerdict::Failed,
            Some(check) => ScanVerdict::Intact(check),
            None => ScanVerdict::Unchecked,
        }
    }

    /// Whether the scan that was asked for has ended, and the moves that it found. Asking makes a running scan start over.
    pub const fn has_swept(&self) -> bool {
        !self.is_sweeping && self.moves_waiting == 0
    }

    /// Why the last scan has not confirmed that the tier has its bodies, and what to do.
    pub fn sweep_failure(&self) -> Option<String> {
        match self.verdict() {
            ScanVerdict::Missing(count) => Some(format!(
                "bodies that are missing or damaged in the tier: {count}. `ringfort damage list` names their objects"
            )),
            ScanVerdict::Failed => Some(format!(
                "the scan could not confirm everything ({}): remove the cause, and repeat this command",
                self.last_error.as_deref().unwrap_or("see `ringfort jobs --errors`")
            )),
            ScanVerdict::Unchecked => Some(
                "the scan does not show that the bodies are there: upgrade all processes, check their clocks, and repeat this command".to_owned(),
            ),
            ScanVerdict::Intact(_) => None,
        }
    }

    /// The URL of its bucket and prefix.
    pub fn place(&self) -> String {
        let TierSettings { bucket, prefix, .. } = &self.settings;
        let endpoint = self.settings.endpoint.trim_end_matches('/');
        format!("{endpoint}/{bucket}/{prefix}")
    }

    /// Whether it was brought home, and holds nothing any more.
    pub const fn is_home(&self) -> bool {
        self.is_coming_home && !self.is_sweeping && self.bodies == 0
    }

    /// Its state in a word or two.
    pub const fn state(&self) -> &'static str {
        if self.definition_error.is_some() {
            "UNREADABLE"
        } else if matches!(self.verdict(), ScanVerdict::Missing(_)) {
            "DAMAGED"
        } else if self.last_error.is_some() {
            "FAILING"
        } else if self.is_home() {
            "home"
        } else if self.is_coming_home {
            "coming home"
        } else {
            "in use"
        }
    }

    /// Its state and contents in words, without the error.
    pub fn sentence(&self) -> String {
        let (name, state, size) = (&self.name, self.state(), bytes(self.bytes));
        let mut text = format!("{name}: {state}; {size}; bodies: {}", self.bodies);
        for (what, count) in [
            ("moves", self.moves_waiting),
            ("restores", self.restores_waiting),
        ] {
            if count > 0 {
                text += &format!("; {what} waiting: {}", waiting(count));
            }
        }
        text
    }
}

/// A count of waiting work, with a `+` if there may be more.
pub fn waiting(count: u64) -> String {
    format!("{count}{}", if count < WAITING_MAX { "" } else { "+" })
}

/// All tiers.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TierList {
    /// By name.
    pub tiers: Vec<TierInfo>,
}
