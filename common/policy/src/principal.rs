//! The principals that a statement applies to.

use crate::json::{Data, Member, Value, Wrong};
use crate::policy::{Effect, Grant};

/// Who asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller<'a> {
    /// The account; empty: none that policies could name.
    pub account: &'a str,
    /// Who it is in the account.
    pub who: Who<'a>,
    /// The id of its user or role, which is never reused; `None`: it is known by name alone.
    pub id: Option<&'a str>,
}

/// An identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who<'a> {
    /// A user, by name.
    User(&'a str),
    /// Somebody who has assumed a role.
    Session {
        /// The role's name.
        role: &'a str,
        /// What the session is called.
        name: &'a str,
    },
    /// A user of an identity provider: its URL without the scheme.
    Federated(&'a str),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Principal {
    Everyone,
    Account(String),
    User {
        account: String,
        user: Identity,
    },
    Role {
        account: String,
        role: Identity,
    },
    Session {
        account: String,
        role: Identity,
        name: String,
    },
    /// Any user of this identity provider: its URL without the scheme.
    Federated(String),
    /// An AWS service. None sends requests here.
    Nobody,
}

/// A user or a role in a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) name: String,
    /// The id that the name is bound to: see [`crate::Bindings`].
    pub(crate) id: Option<String>,
}

impl Identity {
    fn unbound(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            id: None,
        }
    }

    /// Whether it means the caller with this name and id. A denial also stays with the name, so recreating a user does not lift it.
    fn matches(&self, name: &str, id: Option<&str>, effect: Effect) -> bool {
        let has_name = self.name == name;
        let is_same = match self.id.as_deref() {
            None => has_name,
            Some("") => has_name && id.is_none(),
            bound => bound == id,
        };
        is_same || effect == Effect::Deny && has_name
    }
}

/// The principals of a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Principals {
    Named(Vec<Principal>),
    /// `NotPrincipal`.
    AllBut(Vec<Principal>),
}

/// The number that stands for an account in ARNs: twelve digits, always the same. An account may be named by its number.
pub fn account_id(account: &str) -> String {
    if is_account_id(account) {
        return account.to_owned();
    }
    let hash = blake3::hash(account.as_bytes());
    let (number, _) = hash.as_bytes().split_at(8);
    let number = number
        .iter()
        .fold(0, |sum: u64, byte| sum << 8 | u64::from(*byte));
    format!("{:012}", number % 1_000_000_000_000)
}

fn is_account_id(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}

impl Caller<'_> {
    /// Whether a policy names the caller's account, by name or by number.
    fn is_of(&self, account: &str) -> bool {
        self.account == account || is_account_id(account) && account_id(self.account) == account
    }
}

impl Principals {
    /// Anyone.
    pub(crate) fn everyone() -> Self {
        Self::Named(vec![Principal::Everyone])
    }

    /// The most specific way in which the caller is named; `None`: not at all.
    pub(crate) fn grant(&self, caller: Option<Caller<'_>>, effect: Effect) -> Option<Grant> {
        match self {
            Self::Named(named) => named
                .iter()
                .filter_map(|one| one.grant(caller, effect))
                .max(),
            Self::AllBut(excepted) => {
                // Where an account is listed along with some of its identities, only those are meant; and where a role is listed
                // along with some of its sessions, only those.
                let names_some = excepted.iter().any(|one| one.is_part_of(caller));
                let names_sessions = excepted.iter().any(|one| one.is_session_of(caller));
                let mut counting = excepted.iter().filter(|one| match one {
                    Principal::Account(_) => !names_some,
                    Principal::Role { .. } => !names_sessions,
                    _ => true,
                });
                // An exemption from a denial is a right.
                let is_excepted = counting.any(|one| one.grant(caller, Effect::Allow).is_some());
                (!is_excepted).then_some(Grant::Everyone)
            }
        }
    }

    /// Whether it may apply to anyone.
    pub(crate) fn has_everyone(&self) -> bool {
        match self {
            Self::Named(named) => named.contains(&Principal::Everyone),
            Self::AllBut(_) => true,
        }
    }

    /// Reads the element.
    pub(crate) fn read(value: &Value) -> Result<Vec<Principal>, Wrong> {
        let members = match &value.data {
            Data::Text(text) if text == "*" => return Ok(vec![Principal::Everyone]),
            Data::Object(members) if !members.is_empty() => members,
            _ => {
                let message = "a principal must be \"*\", or {\"AWS\": …} with accounts and users";
                return Err(Wrong::new(value.at, message));
            }
        };
        let mut principals = Vec::new();
        for member in members {
            for (at, text) in crate::read::texts(&member.value)? {
                principals.push(read_one(member, at, &text)?);
            }
        }
        Ok(principals)
    }
}

impl Principal {
    fn grant(&self, caller: Option<Caller<'_>>, effect: Effect) -> Option<Grant> {
        let is_caller = |wanted: &str| caller.is_some_and(|caller| caller.is_of(wanted));
        let who = caller.map(|caller| caller.who);
        let id = caller.and_then(|caller| caller.id);
        match self {
            Self::Everyone => Some(Grant::Everyone),
            Self::Account(account) if is_caller(account) => Some(Grant::Account),
            Self::User { account, user } if is_caller(account) => match who? {
                Who::User(name) if user.matches(name, id, effect) => Some(Grant::User),
                _ => None,
            },
            Self::Role { account, role } if is_caller(account) => match who? {
                Who::Session { role: assumed, .. } if role.matches(assumed, id, effect) => {
                    Some(Grant::User)
                }
                _ => None,
            },
            Self::Session {
                account,
                role,
                name,
            } if is_caller(account) => match who? {
                Who::Session {
                    role: assumed,
                    name: session,
                } if session == name && role.matches(assumed, id, effect) => Some(Grant::User),
                _ => None,
            },
            Self::Federated(provider) => {
                (who == Some(Who::Federated(provider))).then_some(Grant::User)
            }
            _ => None,
        }
    }

    /// Whether it names one identity of the caller's account.
    fn is_part_of(&self, caller: Option<Caller<'_>>) -> bool {
        let (Self::User { account, .. }
        | Self::Role { account, .. }
        | Self::Session { account, .. }) = self
        else {
            return false;
        };
        caller.is_some_and(|caller| caller.is_of(account))
    }

    /// Whether it names one session of the role that the caller has assumed.
    fn is_session_of(&self, caller: Option<Caller<'_>>) -> bool {
        let Self::Session {
            account,
            role: named,
            ..
        } = self
        else {
            return false;
        };
        caller.is_some_and(|caller| {
            caller.is_of(account)
                && matches!(caller.who, Who::Session { role, .. } if named.matches(role, caller.id, Effect::Deny))
        })
    }
}

fn read_one(kind: &Member, at: usize, text: &str) -> Result<Principal, Wrong> {
    let is_name = !text.is_empty() && !text.contains(['*', '?']) && !text.contains("${");
    match kind.name.as_str() {
        "AWS" if text == "*" => Ok(Principal::Everyone),
        "AWS" | "CanonicalUser" | "Federated" | "Service" if !is_name => Err(Wrong::new(
            at,
            format!(
                "{text:?} is not a valid principal: names cannot contain wildcards or variables; \"*\" alone stands for everyone"
            ),
        )),
        "AWS" => of_aws(text).map_err(|message| Wrong::new(at, message)),
        "CanonicalUser" => Ok(Principal::Account(text.to_owned())),
        "Federated" => Ok(Principal::Federated(provider(text).to_owned())),
        "Service" => Ok(Principal::Nobody),
        other => Err(Wrong::new(
            kind.at,
            format!(
                "{other:?} is not a principal type: use AWS, CanonicalUser, Federated or Service"
            ),
        )),
    }
}

fn of_aws(text: &str) -> Result<Principal, String> {
    if !text.starts_with("arn:") {
        return Ok(Principal::Account(text.to_owned()));
    }
    let fields: Vec<&str> = text.splitn(6, ':').collect();
    let ["arn", _, service @ ("iam" | "sts"), "", account, resource] = fields[..] else {
        return Err(no_arn(text));
    };
    let (kind, path) = resource.split_once('/').unwrap_or((resource, ""));
    let name = path.rsplit('/').next().unwrap_or_default();
    match (service, kind) {
        _ if account.is_empty() => Err(no_arn(text)),
        ("iam", "root") if path.is_empty() => Ok(Principal::Account(account.to_owned())),
        ("iam", "user") if !name.is_empty() => Ok(Principal::User {
            account: account.to_owned(),
            user: Identity::unbound(name),
        }),
        ("iam", "role") if !name.is_empty() => Ok(Principal::Role {
            account: account.to_owned(),
            role: Identity::unbound(name),
        }),
        ("sts", "assumed-role") => match path.split_once('/') {
            Some((role, session)) if !role.is_empty() && !session.is_empty() => {
                Ok(Principal::Session {
                    account: account.to_owned(),
                    role: Identity::unbound(role),
                    name: session.to_owned(),
                })
            }
            _ => Err(no_arn(text)),
        },
        ("sts", "federated-user") if !name.is_empty() => Ok(Principal::Nobody),
        _ => Err(no_arn(text)),
    }
}

/// An identity provider's URL without the scheme, from the ARN or URL that a policy names it by.
fn provider(text: &str) -> &str {
    let of_arn = text.split_once(":oidc-provider/").map(|(_, url)| url);
    let url = of_arn.unwrap_or(text);
    let bare = url.split_once("://").map_or(url, |(_, bare)| bare);
    bare.trim_end_matches('/')
}

fn no_arn(text: &str) -> String {
    format!(
        "{text:?} is not a valid principal: use arn:aws:iam::ACCOUNT:root, arn:aws:iam::ACCOUNT:user/NAME or \
         arn:aws:iam::ACCOUNT:role/NAME"
    )
}
