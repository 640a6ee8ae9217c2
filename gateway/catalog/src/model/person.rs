//! People: users whom a directory or an OpenID Connect provider vouches for (docs/internals/design/people.md).

use super::dn::dn_key;
use derive_more::Display;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::str::FromStr;

/// How many of the provider's groups a person may be in. Active Directory allows about as many.
pub const PERSON_GROUPS_MAX: usize = 1_024;
/// The longest DN, claim value or subject.
pub const PERSON_TEXT_BYTES_MAX: usize = 1_024;

/// A gateway reads a paused key again after this long, so that it resumes promptly.
const REREAD_PAUSED_AFTER_MS: u64 = 1_000;

/// Who vouches for a person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Display)]
pub enum Provider {
    /// The LDAP directory.
    #[display("ldap")]
    Ldap,
    /// An OpenID Connect provider, by its URL without the scheme.
    OpenId(String),
}

/// Why the provider does not vouch for a person now. Their keys and sessions stop until it does again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Display)]
pub enum Suspension {
    /// An import brought the person, and the provider has not confirmed them yet.
    #[display("not confirmed by the provider since the import")]
    Unconfirmed,
    /// The directory has no such entry, or its filter excludes it.
    #[display("not found in the directory")]
    Missing,
    /// The directory has disabled the account.
    #[display("disabled in the directory")]
    Disabled,
    /// The person is in too many groups to store them all.
    #[display("in too many groups")]
    TooManyGroups,
    /// The person's last token lacked a claim, or a policy that it named has been deleted.
    #[display("the last token lacked a claim, or named a deleted policy")]
    BadClaims,
}

/// What the provider last said about a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    /// Who said it.
    pub provider: Provider,
    /// The provider's permanent id for the person. `None` after an import from LDAP, until the directory has been asked for the DN.
    pub subject: Option<String>,
    /// The DN of their entry; empty with OpenID Connect.
    pub dn: String,
    /// Their name at the provider. With OpenID Connect, people may choose it, so it is only for display.
    pub login: String,
    /// Set while their keys and sessions are stopped.
    pub suspension: Option<Suspension>,
    /// The DNs of their groups, or the values of the groups claim. Sorted.
    pub groups: Vec<String>,
    /// Groups that the search no longer finds, although the directory has not confirmed that the person left them. Only their
    /// denials apply, so a wrong filter widens no right. Sorted.
    pub unconfirmed_groups: Vec<String>,
    /// The names of the managed policies in the policy claim. Sorted.
    pub policies: Vec<String>,
    /// With OpenID Connect, when the token that said this was issued, in milliseconds since 1970.
    pub signed_in_ms: u64,
    /// With OpenID Connect, how long their keys work after that.
    pub keys_last_ms: u64,
    /// What else that token said. It is stored beside the other fields. `None` if an import or a release before 0.7.0 stored those.
    #[serde(skip)]
    pub token: Option<TokenFacts>,
}

/// What a person's last token said, besides their groups and policies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenFacts {
    /// The claims that policies can use, each with its values.
    pub claims: Vec<(String, Vec<String>)>,
    /// Whether the person's policies include one of AWS's.
    pub names_aws_policy: bool,
}

/// Names one of the provider's groups. Its members are in the group that has this link.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
pub enum GroupLink {
    /// A group of the directory, by its DN. Written as `ldap:DN`.
    #[display("ldap:{_0}")]
    Ldap(String),
    /// A value of the groups claim. Written as `oidc:VALUE`.
    #[display("oidc:{_0}")]
    Claim(String),
}

/// For how long credentials that depend on a person work, as a gateway has read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// When they pause, in milliseconds since 1970.
    pub until_ms: u64,
    /// When the gateway began to read that.
    pub read_ms: u64,
    /// Whether the provider has said something against the person. That also ends the sessions of their sign-ins.
    pub ends_sessions: bool,
}

impl Confirmation {
    /// Whether the credentials work at this time.
    pub const fn holds_at(self, now_ms: u64) -> bool {
        now_ms < self.until_ms
    }

    /// Whether a gateway must read the credentials again, rather than use its cache.
    pub const fn is_stale_at(self, now_ms: u64) -> bool {
        !self.holds_at(now_ms) && now_ms.abs_diff(self.read_ms) >= REREAD_PAUSED_AFTER_MS
    }
}

impl Person {
    /// A person without groups, whom the provider has not confirmed yet.
    pub const fn unconfirmed(provider: Provider, subject: Option<String>, login: String) -> Self {
        Self {
            provider,
            subject,
            dn: String::new(),
            login,
            suspension: Some(Suspension::Unconfirmed),
            groups: Vec::new(),
            unconfirmed_groups: Vec::new(),
            policies: Vec::new(),
            signed_in_ms: 0,
            keys_last_ms: 0,
            token: None,
        }
    }

    /// Whether both describe the same person. DNs are reused, so they decide only while an id is unknown.
    pub fn is(&self, other: &Self) -> bool {
        self.provider == other.provider
            && match (&self.subject, &other.subject) {
                (Some(own), Some(others)) => own == others,
                _ => dn_key(&self.dn).is_some_and(|own| Some(own) == dn_key(&other.dn)),
            }
    }

    /// Whether a name in `policies` can mean one of AWS's. If not, deleting the account's policy of such a name gives no right.
    /// A release before 0.7.0 took any group's name for such a policy, so its records name none.
    pub fn may_name_aws_policy(&self) -> bool {
        self.token.as_ref().is_some_and(|it| it.names_aws_policy)
    }

    /// Suspends the person unless all policies in their claim were `found`. A deleted policy may have denied something, and it would
    /// fail the next sign-in too.
    pub fn require_policies(&mut self, found: usize) {
        if found < self.policies.len() {
            self.suspension.get_or_insert(Suspension::BadClaims);
        }
    }

    /// The [keys](GroupLink::key) of the links that name these groups of the person's provider.
    pub fn link_keys(&self, groups: &[String]) -> HashSet<GroupLink> {
        let link = match self.provider {
            Provider::Ldap => GroupLink::Ldap,
            Provider::OpenId(_) => GroupLink::Claim,
        };
        groups.iter().map(|it| link(it.clone()).key()).collect()
    }

    /// The names that a new user for this person may get, in order of preference.
    ///
    /// A directory's administrators choose its names, so a valid one comes first. People may choose their own names at an OpenID
    /// provider, and such a name must not open the folder `${aws:username}` of somebody else.
    pub fn user_names(&self) -> Vec<String> {
        let id = self.subject.clone().or_else(|| dn_key(&self.dn));
        let (prefix, issuer, own) = match &self.provider {
            Provider::Ldap => ("ldap", "", Some(self.login.clone())),
            Provider::OpenId(issuer) => ("oidc", issuer.as_str(), None),
        };
        let digest = blake3::hash(format!("{issuer} {}", id.unwrap_or_default()).as_bytes());
        let derived = format!("{prefix}-{}", &digest.to_hex()[..20]);
        own.into_iter().chain([derived]).collect()
    }
}

impl GroupLink {
    /// The DN, if the link names a group of the directory.
    pub const fn dn(&self) -> Option<&String> {
        match self {
            Self::Ldap(dn) => Some(dn),
            Self::Claim(_) => None,
        }
    }

    /// The same for all spellings of one link. DNs ignore case and spacing; the values of a claim do not.
    #[must_use]
    pub fn key(&self) -> Self {
        match self {
            Self::Ldap(dn) => Self::Ldap(dn_key(dn).unwrap_or_else(|| dn.clone())),
            Self::Claim(_) => self.clone(),
        }
    }
}

impl FromStr for GroupLink {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.len() > PERSON_TEXT_BYTES_MAX {
            return Err(format!(
                "a link can have at most {PERSON_TEXT_BYTES_MAX} bytes"
            ));
        }
        // YAML joins the lines of a list without dashes. Such a link would match nobody, and neither would its denials.
        let mut later = text.split([' ', ',', ';', '"', '\'']).skip(1);
        let is_joined = later.any(|it| it.starts_with("oidc:") || it.starts_with("ldap:"));
        if is_joined || text.contains(char::is_control) {
            return Err(format!(
                "{text:?} looks like several links: give each by itself, in a file with a dash before it"
            ));
        }
        match text.split_once(':') {
            Some(("ldap", dn)) if dn_key(dn).is_some() => Ok(Self::Ldap(dn.to_owned())),
            Some(("oidc", value))
                if !value.is_empty() && value.trim_matches([' ', ',']) == value =>
            {
                Ok(Self::Claim(value.to_owned()))
            }
            _ => Err(format!(
                "{text:?} names no group of a provider: write ldap:DN, as in ldap:cn=staff,dc=example,dc=com, or oidc:VALUE for a value of the groups claim"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_a_slip_has_made_is_refused() {
        for text in [
            "oidc:contractors oidc:interns",
            "oidc:contractors - oidc:interns",
            "oidc:contractors,oidc:interns",
            "oidc:contractors \"oidc:interns\"",
            "oidc:contractors ldap:cn=interns,dc=example",
            "ldap:cn=contractors,dc=example ldap:cn=interns,dc=example",
            "oidc:contractors\n",
            "oidc:contractors,",
            "oidc: contractors",
        ] {
            assert!(text.parse::<GroupLink>().is_err(), "{text}");
        }
        for text in [
            "oidc:Data Team",
            "oidc:/staff/data",
            "oidc:oidc:admins",
            "oidc:cn=staff, dc=example",
            "ldap:cn=Domain Users, dc=example",
        ] {
            let link = text.parse::<GroupLink>();
            assert_eq!(link.map(|it| it.to_string()).as_deref(), Ok(text));
        }
    }
}
