//! Reads a site's items, and sums each up in a digest. A process reads an item again only if its register has changed.
//!
//! An item is named like its register, such as `key/ID` or `bucket/NAME`. A bucket's other settings are the item `settings/NAME`.

use crate::record::Pair;
use crate::{SiteError, Sites, run_all};
use futures_util::FutureExt as _;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::skip::MaybeDamage as _;
use ringfort_catalog::{Bucket, BucketAccess, CatalogError};
use ringfort_kms::{Fingerprint, SecretKey};
use ringfort_replication::site_destination;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::BucketName;
use ringfort_s3::versioning::Versioning;
use ringfort_types::extensions::encode;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(crate) const BUCKET: &str = "bucket/";
pub(crate) const SETTINGS: &str = "settings/";
/// The ledger of so many items still fits into a register.
const ITEMS_MAX: usize = 100_000;

/// Items by name.
pub(crate) type Inventory = BTreeMap<String, Entry>;

/// What a comparison needs to know of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) digest: u64,
    /// Which bucket it is.
    pub(crate) origin: Option<BucketId>,
    pub(crate) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum State {
    Plain,
    /// A key or a user that is switched off.
    Inactive,
    /// A bucket with neither a role nor a link to the other site, or a copy whose versioning was suspended. Or settings of which some
    /// are only saved.
    Loose,
    /// A bucket that no longer follows. It moves to the operators, and is `Local` then.
    Closed,
    /// It belongs to this site's operators or to an import. It is neither sent nor replaced.
    Local,
    /// Its record is damaged, or its secret is lost.
    Unreadable,
}

/// An item's contents. It may hold a secret.
#[derive(Serialize, Deserialize)]
pub(crate) enum Item {
    Identity(Vec<u8>),
    /// With the number of its shards, which only a new bucket gets.
    Bucket(BucketAccess, u16),
    /// As in a set-up file, in JSON.
    Settings(String),
}

/// What a scan has found in one register.
#[derive(Clone)]
struct Scanned {
    version: Ballot,
    entries: Vec<(String, Entry)>,
    link: Option<LinkState>,
}

/// A bucket's link to the other site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkState {
    Absent,
    /// The other site takes this bucket's writes.
    Resting,
    /// Its rules leave some changes out.
    Partial,
    Whole {
        version_deletes: bool,
    },
}

/// The last scan. Its digests hold only for the secret with that fingerprint.
#[derive(Default)]
pub(crate) struct ScanCache(Option<Fingerprint>, BTreeMap<String, Scanned>);

impl ScanCache {
    /// The names of the directory's checks that it has seen.
    pub(crate) fn checks(&self) -> Vec<String> {
        self.1.keys().filter(|it| is_check(it)).cloned().collect()
    }
}

/// A site's items at some time after the scan began.
pub(crate) struct Scan {
    pub(crate) inventory: Inventory,
    /// By bucket.
    pub(crate) links: BTreeMap<String, LinkState>,
    /// The items that this process had not seen in this state.
    pub(crate) changed: Vec<String>,
    pub(crate) listing_digest: [u8; 32],
}

impl LinkState {
    pub(crate) fn of(bucket: &Bucket) -> Self {
        let (destination, rules) = (
            site_destination(bucket),
            bucket.settings.replication.clone(),
        );
        let rules = rules.unwrap_or_default();
        let whole = rules.rules_to(&destination).find(|it| {
            it.is_enabled
                && it.prefix().is_empty()
                && it.filter.tags.is_empty()
                && it.delete_markers == Some(true)
                && it.existing_objects == Some(true)
                && it.kms_objects != Some(false)
        });
        match whole {
            _ if bucket.is_demoted() => Self::Resting,
            Some(rule) => Self::Whole {
                version_deletes: rule.version_deletes == Some(true),
            },
            None if is_linked(bucket) => Self::Partial,
            None => Self::Absent,
        }
    }
}

/// Whether an enabled rule of the bucket names its copy at the other site.
pub(crate) fn is_linked(bucket: &Bucket) -> bool {
    let (destination, mut rules) = (site_destination(bucket), bucket.settings.replication.iter());
    rules.any(|it| it.destinations().contains(&destination))
}

/// The bucket that an item belongs to.
pub(crate) fn bucket_of(item: &str) -> Option<&str> {
    item.strip_prefix(BUCKET)
        .or_else(|| item.strip_prefix(SETTINGS))
}

/// Whether an item is the directory's last check of an account's people. It lets their keys work, and changes every few minutes.
pub(crate) fn is_check(item: &str) -> bool {
    item.starts_with("directory/")
}

/// It is keyed, so that a ledger gives no hint of a secret, and nobody can choose names that collide.
pub(crate) fn digest(secret: &SecretKey, bytes: &[u8]) -> u64 {
    let key = blake3::derive_key("ringfort site digest", secret.as_bytes());
    let hash = blake3::keyed_hash(&key, bytes);
    u64::from_be_bytes(std::array::from_fn(|at| hash.as_bytes()[at]))
}

pub(crate) fn listing_digest(listed: &[(String, Ballot)]) -> [u8; 32] {
    blake3::hash(&encode(&listed)).into()
}

impl Sites {
    #[boxed]
    pub(crate) async fn scan(&self, pair: &Pair) -> Result<Scan, SiteError> {
        let listed = self.catalog.list_mirrored().await?;
        let fingerprint = Some(pair.pairing.fingerprint);
        let ScanCache(was_for, mut known) = std::mem::take(&mut *self.shared.scanned.lock());
        let is_first = was_for != fingerprint;
        let (mut registers, mut reads) = (BTreeMap::new(), Vec::new());
        for (name, version) in &listed {
            match known
                .remove(name)
                .filter(|it| !is_first && it.version == *version)
            {
                Some(scanned) => drop(registers.insert(name.clone(), scanned)),
                None => reads.push(self.scan_register(pair, name, *version).boxed()),
            }
        }
        let mut changed = Vec::new();
        for read in run_all(reads).await {
            let (name, scanned) = read?;
            let names = scanned.entries.iter().map(|(name, _)| name.clone());
            changed.extend(names.filter(|_| !is_first));
            registers.insert(name.to_owned(), scanned);
        }
        let entries = registers.values().flat_map(|it| it.entries.iter().cloned());
        let links = registers
            .iter()
            .filter_map(|(name, it)| Some((bucket_of(name)?.to_owned(), it.link?)));
        let scan = Scan {
            inventory: entries.collect(),
            links: links.collect(),
            changed,
            listing_digest: listing_digest(&listed),
        };
        // A lost key may be found again without a write.
        registers.retain(|_, it| {
            it.entries
                .iter()
                .all(|(_, it)| it.state != State::Unreadable)
        });
        *self.shared.scanned.lock() = ScanCache(fingerprint, registers);
        if scan.inventory.len() > ITEMS_MAX {
            return Err(SiteError::Invalid(format!(
                "a paired site may have at most {ITEMS_MAX} keys, users, groups, roles, policies and buckets; a bucket counts twice"
            )));
        }
        Ok(scan)
    }

    async fn scan_register<'a>(
        &self,
        pair: &Pair,
        register: &'a str,
        version: Ballot,
    ) -> Result<(&'a str, Scanned), SiteError> {
        let (mut entries, mut link) = (Vec::new(), None);
        let mut names = vec![register.to_owned()];
        names.extend(bucket_of(register).map(|it| format!("{SETTINGS}{it}")));
        for name in names {
            if let Some(found) = self.read_item(&pair.secret, &name).await? {
                link = link.or(found.link);
                entries.push((name, found.entry));
            }
        }
        let scanned = Scanned {
            version,
            entries,
            link,
        };
        Ok((register, scanned))
    }

    /// An item as it is now.
    #[boxed]
    pub(crate) async fn read_item(
        &self,
        secret: &SecretKey,
        name: &str,
    ) -> Result<Option<Found>, SiteError> {
        let read = match bucket_of(name) {
            Some(bucket) => {
                self.read_bucket(secret, bucket, name.starts_with(SETTINGS))
                    .await
            }
            None => self.read_identity(secret, name).await,
        };
        match read {
            Err(SiteError::Catalog(error))
                if error.is_secret_lost()
                    || error.damage().is_some()
                    || matches!(
                        error,
                        CatalogError::Record { .. } | CatalogError::Invalid(_)
                    ) =>
            {
                let entry = Entry {
                    digest: 0,
                    origin: None,
                    state: State::Unreadable,
                };
                Ok(Some(Found {
                    entry,
                    item: None,
                    link: None,
                }))
            }
            read => read,
        }
    }

    async fn read_identity(
        &self,
        secret: &SecretKey,
        name: &str,
    ) -> Result<Option<Found>, SiteError> {
        Ok(self.catalog.identity_record(name).await?.map(|record| {
            let state = match record.is_disabled {
                _ if record.account == OPERATORS_ACCOUNT => State::Local,
                true => State::Inactive,
                false => State::Plain,
            };
            let entry = Entry {
                digest: digest(secret, &record.bytes),
                origin: None,
                state,
            };
            Found {
                entry,
                item: Some(Item::Identity(record.bytes)),
                link: None,
            }
        }))
    }

    async fn read_bucket(
        &self,
        secret: &SecretKey,
        name: &str,
        wants_settings: bool,
    ) -> Result<Option<Found>, SiteError> {
        let Ok(name) = BucketName::parse(name) else {
            return Ok(None);
        };
        let Some((bucket, access)) = self.catalog.bucket_access(&name).await? else {
            return Ok(None);
        };
        let is_loose = (bucket.role.is_none() && !is_linked(&bucket))
            || (bucket.is_demoted() && bucket.versioning != Versioning::Enabled);
        let mut state = if bucket.owner == OPERATORS_ACCOUNT || bucket.is_closed() {
            State::Local
        } else if access.is_closed {
            State::Closed
        } else if !wants_settings && is_loose {
            State::Loose
        } else {
            State::Plain
        };
        let origin = Some(access.origin);
        let (digest, item) = if wants_settings {
            let (settings, has_refused) = self.export_settings(&bucket).await?;
            if has_refused && state == State::Plain {
                state = State::Loose;
            }
            (
                digest(secret, settings.as_bytes()),
                Item::Settings(settings),
            )
        } else {
            let shards = bucket.reference.shard_count;
            (
                digest(secret, &encode(&access)),
                Item::Bucket(access, shards),
            )
        };
        Ok(Some(Found {
            entry: Entry {
                digest,
                origin,
                state,
            },
            item: Some(item),
            link: Some(LinkState::of(&bucket)),
        }))
    }
}

/// An item that exists.
pub(crate) struct Found {
    pub(crate) entry: Entry,
    /// `None` if it is unreadable.
    pub(crate) item: Option<Item>,
    link: Option<LinkState>,
}
