//! Binds the users and roles that a policy names to their ids, which are never reused
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_elements_principal.html>).
//!
//! A bound principal follows its identity through renames, and the next holder of the name gains nothing from it. The caller looks
//! the ids up and stores them.

use crate::arn::IAM_PREFIX;
use crate::policy::{Effect, Policy};
use crate::principal::{Principal, Principals, account_id};
use std::collections::BTreeMap;

/// Ids by [`PrincipalName::arn`]. An empty id stands for the callers of that name that have no id.
pub type Bindings = BTreeMap<String, String>;

/// An account, a user or a role, as a policy spells it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PrincipalName {
    /// An account's name or number.
    Account(String),
    /// An account, and the name of one of its users.
    User(String, String),
    /// An account, and the name of one of its roles.
    Role(String, String),
}

impl PrincipalName {
    /// The account's name or number.
    pub fn account(&self) -> &str {
        let (Self::Account(account) | Self::User(account, _) | Self::Role(account, _)) = self;
        account
    }

    /// Its ARN, with the account's number and without a path.
    pub fn arn(&self) -> String {
        let number = account_id(self.account());
        match self {
            Self::Account(_) => format!("{IAM_PREFIX}{number}:root"),
            Self::User(_, name) => format!("{IAM_PREFIX}{number}:user/{name}"),
            Self::Role(_, name) => format!("{IAM_PREFIX}{number}:role/{name}"),
        }
    }

    fn of(principal: &Principal) -> Option<Self> {
        match principal.clone() {
            Principal::Account(account) => Some(Self::Account(account)),
            Principal::User { account, user } => Some(Self::User(account, user.name)),
            Principal::Role { account, role } | Principal::Session { account, role, .. } => {
                Some(Self::Role(account, role.name))
            }
            Principal::Everyone | Principal::Federated(_) | Principal::Nobody => None,
        }
    }
}

impl Policy {
    /// Everyone whom the policy names, and whether a statement denies them something by that name.
    pub fn principal_names(&self) -> BTreeMap<PrincipalName, bool> {
        let mut names = BTreeMap::new();
        for statement in &self.statements {
            let (principals, is_denied) = match &statement.principals {
                Principals::Named(named) => (named, statement.effect == Effect::Deny),
                Principals::AllBut(excepted) => (excepted, false),
            };
            for name in principals.iter().filter_map(PrincipalName::of) {
                *names.entry(name).or_insert(false) |= is_denied;
            }
        }
        names
    }

    /// Replaces the bindings. A principal without one matches by name.
    pub fn bind(&mut self, bindings: Bindings) {
        for statement in &mut self.statements {
            let (Principals::Named(principals) | Principals::AllBut(principals)) =
                &mut statement.principals;
            for principal in principals {
                let id = PrincipalName::of(principal).and_then(|name| bindings.get(&name.arn()));
                if let Principal::User { user: identity, .. }
                | Principal::Role { role: identity, .. }
                | Principal::Session { role: identity, .. } = principal
                {
                    identity.id = id.cloned();
                }
            }
        }
        self.bindings = bindings;
    }

    /// What was passed to [`Policy::bind`].
    pub const fn bindings(&self) -> &Bindings {
        &self.bindings
    }
}
