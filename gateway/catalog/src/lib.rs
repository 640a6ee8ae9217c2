//! Buckets, access keys, users and their policies, as registers of the system bucket (docs/internals/design/buckets.md).
//!
//! Changes are visible at once through any gateway. Each is one compare-and-set of a whole value. Only Live buckets are cached,
//! and an entry of any age is safe: every request for a bucket's rows names the generation that it was checked against. Cached
//! access keys are valid for at most a second after the last successful check of their epoch.

mod access;
mod access_keys;
mod accounts;
mod alias;
pub mod audit;
mod bucket_cache;
mod bucket_grants;
mod bucket_register;
mod bucket_role;
mod bucket_tags;
mod buckets;
mod clones;
mod closed_buckets;
mod compression;
mod credentials;
mod declared;
mod definitions;
mod directory_check;
mod emptiness;
mod error;
pub mod failure;
mod feed_log;
mod feed_state;
mod identities;
mod import_jobs;
mod join_tokens;
mod kept_copies;
mod key_cache;
mod key_lookup;
mod key_rules;
mod kms_registry;
mod known_secrets;
mod leading_slash;
mod mirror;
mod model;
mod name_index;
mod object_lock;
mod paired_bucket;
mod poll;
mod protections;
mod quota;
mod rate_limit;
mod record;
mod registers;
mod replication;
mod role;
mod saved;
mod settings;
mod shared_limit;
mod sharing;
mod sightings;
mod sign_outs;
mod single_flight;
mod site_key;
pub mod skip;
mod snapshot_finality;
mod snapshot_notes;
mod snapshot_schedule;
mod snapshot_survey;
mod snapshots;
mod state;
mod strangers;
mod subscriptions;
#[allow(clippy::unwrap_used, reason = "test code")]
pub mod testing;
mod tier_ledger;
mod token_key;
mod traffic;
mod unconfirmed;
mod versioning;

pub use bucket_role::SWITCHING;
pub use buckets::{BucketNames, CreateOutcome, SHARD_COUNT, SHARDS_MAX};
pub use clones::{CloneEnd, CloneJob, CloneProgress, CloneRecord};
pub use closed_buckets::BucketOrigin;
pub use declared::DeclaredBucket;
pub use definitions::{
    AllowedAccounts, ClientCache, DEFINITIONS_PREFIX, Definition, DefinitionBackup,
    DefinitionError, DefinitionHead, DefinitionKind, Definitions, NewDefinition,
};
pub use directory_check::{DIRECTORY_JOB_REGISTER, DirectoryCheck, OwnCheck};
pub use error::CatalogError;
pub use feed_log::{Batch, FeedLog, Progress, StuckEvent};
pub use feed_state::FeedOwner;
pub use identities::{
    DeclaredRole, Identity, IdentityError, IdentityKind, IdentityRights, KEYS_MAX, KnownIds,
    LINKS_MAX, LinkedGroups, ManagedPolicy, NewIdentity, POLICIES_MAX, PolicyVersion,
    PrincipalResolver, QUOTAS, RoleTerms, SessionSeed, aws_policies, count_max, is_name_char,
    mark_disabled, name_bytes_max, read_role_arn, rules as identity_rules,
};
pub use import_jobs::ImportPages;
pub use key_rules::{check_id as check_key_id, check_secret as check_key_secret};
pub use key_rules::{check_owner as check_account, check_shown};
pub use known_secrets::OfferedSecret;
pub use mirror::{BucketAccess, IdentityRecord, MirrorWrite};
pub use model::bucket::{
    Bucket, BucketImport, BucketPairing, BucketPolicy, BucketRole, KeptCopy, PolicySource,
    RoleState, Sharing, Term,
};
pub use model::compression::Compression;
pub use model::dn::{dn_key, dn_name};
pub use model::feed::{FeedState, LogPosition, Subscription};
pub use model::key::{
    AccessKey, IdentityRef, KeyNotes, KeyTerms, NamedPolicy, NewKey, Principal, ROOT_ACCOUNT,
    Session, SessionRole, iam_arn, session_arn,
};
pub use model::leading_slash::LeadingSlash;
pub use model::limits::{Quota, RateLimit, SharedLimit};
pub use model::person::{
    Confirmation, GroupLink, PERSON_GROUPS_MAX, PERSON_TEXT_BYTES_MAX, Person, Provider,
    Suspension, TokenFacts,
};
pub use model::protections::{Protections, ProviderSettings};
pub use model::snapshots::{
    RecoveryHold, SNAPSHOT_NAME_BYTES_MAX, SNAPSHOTS_MAX, Snapshot, SnapshotError, SnapshotNotes,
    SnapshotSchedule, Snapshots, check_snapshot_name,
};
pub use poll::CachedPoll;
pub use record::{Record, Stored, StoredValue};
pub use registers::{Register, Registers, Update};
pub use role::Role;
pub use saved::{BackupEntry, BucketBackup};
pub use settings::CHANGED_MEANWHILE;
pub use sightings::{Sighting, Sightings};
pub use single_flight::SingleFlight;
pub use site_key::{SITE_KEY_ID, site_key_secret};
pub use snapshot_schedule::{ScheduleJob, ScheduleProgress};
pub use tier_ledger::LedgerRegister;
pub use traffic::{BUCKETS_MEASURED_MAX, BucketTraffic};

pub use key_cache::CacheGeneration;
use key_cache::KeyCache;
use quick_cache::sync::Cache;
use ringfort_coordinator::{CatalogDigest, Coordinator};
use ringfort_kms::{Kms, KmsConfig};
use ringfort_policy::Policy;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_s3::names::BucketName;
use ringfort_types::id::BucketId;
use ringfort_wire::message::After;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use strangers::UnknownKeyLimiter;

/// How many buckets a gateway caches.
const BUCKETS_CACHED: usize = 10_000;

/// For how many bucket names a gateway remembers that it has just read them.
const RECENT_READS_REMEMBERED: usize = 256;

/// How many existing accounts a gateway remembers.
const ACCOUNTS_CACHED: usize = 10_000;

/// How many parsed policies of users and groups a gateway caches. Each is shared by many keys.
const DOCUMENTS_CACHED: usize = 1_000;

/// For how many accounts the linked groups are cached. Only one account gets new people.
const LINKED_ACCOUNTS_CACHED: usize = 16;

/// For how many bucket removals a gateway remembers its scan position. A forgotten scan starts over.
const REMOVALS_REMEMBERED: usize = 1_000;

/// Buckets and access keys. Cheap to clone.
#[derive(Clone)]
pub struct Catalog {
    registers: Registers,
    kms: Kms,
    audit_log: audit::AuditLog,
    unsaved_sightings: Arc<ringfort_wire::locks::RwLock<sightings::Unsaved>>,
    /// Whether a request has read a credential that is not sealed.
    has_unsealed: Arc<AtomicBool>,
    coordinator: Arc<Coordinator>,
    live: Arc<Cache<BucketName, Arc<Bucket>>>,
    traffic: Arc<Cache<BucketName, Arc<BucketTraffic>>>,
    /// When [`Catalog::recent_bucket`] last read each name, and whether a bucket had it.
    recent_reads: Arc<Cache<BucketName, (tokio::time::Instant, bool)>>,
    without_snapshots: Arc<state::WithoutSnapshots>,
    /// The bucket that each generated alias belongs to.
    aliased_names: Arc<Cache<BucketName, BucketName>>,
    bucket_reads: Arc<Cache<BucketName, Arc<SingleFlight<state::Lookup>>>>,
    /// How far each bucket that is being removed has been scanned, by the generation of the removal.
    looked_up_to: Arc<Cache<(BucketId, Generation), After>>,
    unfinal: Arc<state::FinalityQueue>,
    keys: Arc<KeyCache>,
    keys_raise: Arc<state::SharedRaise>,
    key_names_raise: Arc<state::SharedRaise>,
    key_index: Arc<state::SharedIndex<Ballot>>,
    bucket_index: Arc<state::SharedIndex<CatalogDigest>>,
    /// By the prefix of the counted registers.
    counts: Arc<Cache<String, Arc<state::SharedCount>>>,
    last_digest: Arc<state::LastDigest>,
    accounts: Arc<Cache<String, ()>>,
    documents: Arc<Cache<String, Arc<Policy>>>,
    /// By account.
    linked: Arc<Cache<String, (CacheGeneration, Arc<LinkedGroups>)>>,
    strangers: Arc<UnknownKeyLimiter>,
    import_updates: tokio::sync::watch::Sender<()>,
    clone_started: Arc<tokio::sync::Notify>,
    /// See [`Catalog::pinned_to`].
    pin: Option<Arc<state::PinnedName>>,
    /// See [`Catalog::replacing`].
    replaced: Option<Arc<str>>,
    /// See [`Catalog::for_start`].
    is_start: bool,
    /// The region if neither the process nor the store names one.
    default_region: Arc<str>,
    protections: Arc<protections::KnownProtections>,
    leading_slash: Arc<state::CachedRule>,
    token_key: Arc<std::sync::OnceLock<Arc<[u8]>>>,
    session_key: Arc<std::sync::OnceLock<Arc<[u8]>>>,
}

impl Catalog {
    /// A catalog over this coordinator. New buckets are in `region`, unless the [`Protections`] name another.
    pub fn new(coordinator: Arc<Coordinator>, region: &str) -> Self {
        Self::with_kms(coordinator, region, KmsConfig::default())
    }

    /// A catalog with keys from a file or Vault.
    pub fn with_kms(coordinator: Arc<Coordinator>, region: &str, kms: KmsConfig) -> Self {
        let registers = Registers::new(Arc::clone(&coordinator));
        let registry = Arc::new(kms_registry::KmsRegistry(registers.clone()));
        Self {
            // A count is valid for only a second, so few are needed at once.
            counts: Arc::new(Cache::new(registers.cached_max() / 64)),
            registers,
            kms: Kms::new(Arc::clone(&coordinator), registry, kms),
            audit_log: audit::AuditLog::new(coordinator.environment().clone()),
            unsaved_sightings: Arc::default(),
            has_unsealed: Arc::default(),
            coordinator,
            live: Arc::new(Cache::new(BUCKETS_CACHED)),
            // The cache evicts as soon as one of its shards is full.
            traffic: Arc::new(Cache::new(2 * BUCKETS_MEASURED_MAX)),
            recent_reads: Arc::new(Cache::new(RECENT_READS_REMEMBERED)),
            without_snapshots: Arc::default(),
            aliased_names: Arc::new(Cache::new(BUCKETS_CACHED)),
            bucket_reads: Arc::new(Cache::new(BUCKETS_CACHED)),
            looked_up_to: Arc::new(Cache::new(REMOVALS_REMEMBERED)),
            unfinal: Arc::default(),
            keys: Arc::default(),
            keys_raise: Arc::default(),
            key_names_raise: Arc::default(),
            key_index: Arc::default(),
            bucket_index: Arc::default(),
            last_digest: Arc::default(),
            accounts: Arc::new(Cache::new(ACCOUNTS_CACHED)),
            documents: Arc::new(Cache::new(DOCUMENTS_CACHED)),
            linked: Arc::new(Cache::new(LINKED_ACCOUNTS_CACHED)),
            strangers: Arc::default(),
            clone_started: Arc::default(),
            import_updates: Default::default(),
            pin: None,
            replaced: None,
            is_start: false,
            default_region: Arc::from(region),
            protections: Arc::default(),
            leading_slash: Arc::default(),
            token_key: Arc::default(),
            session_key: Arc::default(),
        }
    }

    /// The registers of the system bucket, where jobs keep their records.
    pub fn registers(&self) -> &Registers {
        &self.registers
    }

    /// The encryption keys.
    pub fn kms(&self) -> &Kms {
        &self.kms
    }

    /// Where this process records changes.
    pub fn audit_log(&self) -> &audit::AuditLog {
        &self.audit_log
    }

    /// The coordinator that it reads and writes through.
    pub fn coordinator(&self) -> &Arc<Coordinator> {
        &self.coordinator
    }
}

#[cfg(test)]
mod tests {
    mod pins;
}
