//! Rights over the cluster, and the one account whose policies can grant them.

/// The account of the people who run the cluster. An account's administrator controls every policy and user in it, so policies
/// of other accounts never grant a [`Right`].
pub const OPERATORS_ACCOUNT: &str = "ringfort:operators";

macro_rules! rights {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A right over the cluster.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Right {
            $($(#[$doc])* $name,)*
        }

        impl Right {
            /// Every right.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Its action in policies.
            pub const fn action(self) -> &'static str {
                match self {
                    $(Self::$name => concat!("admin:", stringify!($name)),)*
                }
            }
        }
    };
}

// Read-only operators have `admin:Read*`, so a right with such a name must change nothing and reveal no secret.
rights! {
    /// See health, layout, jobs and traffic.
    ReadCluster,
    /// See the buckets, keys, users and policies of all accounts.
    ReadAccounts,
    /// Scan the objects of any bucket, and see their names.
    InspectObjects,
    /// Put any versioned bucket back to a point in time, and see the names of its objects.
    RestoreObjects,
    /// Take snapshots of any bucket.
    CreateSnapshots,
    /// Delete any bucket's snapshots, set their schedule, and let its older versions expire.
    ManageSnapshots,
    /// Start scrubs, repairs and other jobs, and turn change feeds on and off.
    Maintain,
    /// Add, drain and remove nodes and disks, and raise the feature level.
    ChangeLayout,
    /// Set quotas and rate limits.
    SetLimits,
    /// Change the keys, users and roles of any account but the operators', and create its buckets.
    ManageAccounts,
    /// Do the same in the operators' account.
    ManageOperators,
    /// Create and revoke join tokens.
    ManageJoinTokens,
    /// Manage encryption keys, and rewrite stored objects.
    ManageKms,
    /// Define, test and remove the targets of event notifications.
    ManageTargets,
    /// Export metadata, secrets included.
    Backup,
    /// Import metadata.
    Restore,
    /// Copy buckets from another store into any account but the operators'.
    Import,
    /// Define remotes, and copy any bucket to them.
    ManageReplication,
    /// Define tiers, and bring their objects home.
    ManageTiers,
    /// Trace requests, and see recent changes from the audit log. They name objects and quote policies.
    InspectAudit,
    /// Give up lost data.
    Recover,
}
