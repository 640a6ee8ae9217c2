//! Every case in which a check is skipped or a failure is let pass. A checker has no other way to excuse the product.

use super::promise::Promise;
use super::tally;
use serde::{Deserialize, Serialize};

/// Why an exemption exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ground {
    /// The product is wrong. The fix removes the exemption.
    KnownFault,
    /// The promise does not cover the case.
    Design,
}

macro_rules! exemptions {
    ($($name:ident: $promise:ident, $ground:ident, $reason:literal;)*) => {
        /// A case in which the product is not held to a promise.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Exemption {
            $(#[doc = $reason] $name,)*
        }

        impl Exemption {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            const ROWS: &[(Promise, Ground, &'static str)] =
                &[$((Promise::$promise, Ground::$ground, $reason),)*];
        }
    };
}

exemptions! {
    // The cluster
    DamagedDiskNotRestarted: DisksReopen, Design, "a disk that has lost synced bytes may refuse to open";
    SingleReplica: SurvivesClocks, Design, "with fewer than three replicas, writes need every node";
    SkewedRequests: ValidAnswers, Design, "a gateway whose clock is far off refuses signatures";
    FutureGarbage: Heals, Design, "replicas differ in garbage that is dated far ahead, so their chunks are not compared";

    // Health and administration

    // Objects
    FutureVersions: RulesWork, Design, "a version that is dated far ahead expires only after that date";

    // Change feeds

    // Snapshots

    // Other stores

    // Two sites
}

impl Exemption {
    /// The exemption of that name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|one| format!("{one:?}") == name)
    }

    /// Counts a use, and returns whether the exemption is on.
    ///
    /// Ask last, once its case is known to apply. For a known fault, ask only after the check has failed: the count then says
    /// how often seeds find the fault.
    #[must_use]
    pub fn excuses(self) -> bool {
        tally::note_use(self)
    }

    /// The promise that it weakens.
    #[must_use]
    pub fn promise(self) -> Promise {
        Self::ROWS[self as usize].0
    }

    /// Whether the product or the promise falls short.
    #[must_use]
    pub fn ground(self) -> Ground {
        Self::ROWS[self as usize].1
    }

    /// Its case, in a sentence.
    #[must_use]
    pub fn reason(self) -> &'static str {
        Self::ROWS[self as usize].2
    }
}
