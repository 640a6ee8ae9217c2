//! How a Ringfort learns what its destination can do beyond the first protocol.
//!
//! The destination lists its capabilities in a header of GetBucketVersioning, which every run at a link asks first. A release
//! without that header, or a cluster below the feature level, has none. Unknown names are ignored.

use ringfort_catalog::Catalog;
use ringfort_ring::level::{self, Level};
use ringfort_s3::error::{ErrorCode, S3Error};

/// A group of requests. Its name is sent between clusters, and never changes its meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// The receiver orders versions and labels itself, so that a late one never covers a later one.
    Merge,
    /// Buckets have roles, and tell them.
    Roles,
    /// The receiver takes a large body in pieces, and keeps them across a break.
    Pieces,
    /// The paired site takes owners and ACLs, and describes its copies.
    Mirror,
    /// The paired site takes the leader's locks, or refuses them, and compares whole versions.
    Exact,
}

impl Capability {
    const ALL: &[Self] = &[
        Self::Merge,
        Self::Roles,
        Self::Pieces,
        Self::Mirror,
        Self::Exact,
    ];

    /// From this level on, no gateway of a cluster is too old for its requests.
    pub(crate) const fn level(self) -> Level {
        match self {
            Self::Merge | Self::Roles | Self::Pieces => Level(4),
            Self::Mirror => Level(5),
            Self::Exact => level::EXACT_MIRRORS,
        }
    }

    /// Whether only the paired site may use it.
    pub(crate) const fn is_of_pair(self) -> bool {
        matches!(self, Self::Mirror | Self::Exact)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Merge => "merge",
            Self::Roles => "roles",
            Self::Pieces => "pieces",
            Self::Mirror => "mirror",
            Self::Exact => "exact",
        }
    }

    /// Whether a value of the header names it.
    #[must_use]
    pub fn is_in(self, header: &str) -> bool {
        header.split(',').any(|it| it.trim() == self.name())
    }

    /// Whether this cluster has it.
    #[must_use]
    pub fn is_offered(self, catalog: &Catalog) -> bool {
        catalog.level().is_some_and(|level| level >= self.level())
    }

    /// Refuses a request that needs it, unless this cluster has it. The sender may have asked a gateway that knew the level sooner.
    pub(crate) fn require(self, catalog: &Catalog) -> Result<(), S3Error> {
        if self.is_offered(catalog) {
            return Ok(());
        }
        let why = "The destination's feature level is too low for this request.";
        Err(S3Error::with_message(ErrorCode::ServiceUnavailable, why))
    }
}

/// The value of the header; `None` if this cluster has no capabilities.
#[must_use]
pub fn capabilities(catalog: &Catalog) -> Option<String> {
    let offered = Capability::ALL.iter().filter(|it| it.is_offered(catalog));
    let names: Vec<_> = offered.map(|it| it.name()).collect();
    (!names.is_empty()).then(|| names.join(","))
}
