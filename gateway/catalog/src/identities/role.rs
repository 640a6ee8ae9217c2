//! Roles: who may assume them, for how long, and what their sessions may do.

use super::bindings;
use super::change::POLICY_NAME_BYTES_MAX;
use super::error::IdentityError;
use super::record::{Identity, IdentityKind};
use super::rules::{NewIdentity, check_description, check_document, check_inline, check_name};
use crate::error::corrupt;
use crate::key_rules::{check_owner, draw_id};
use crate::model::key::{IdentityRef, Principal, ROOT_ACCOUNT};
use crate::record::RecordError;
use crate::{Catalog, CatalogError, SharedLimit};
use ringfort_policy::{Policy, PrincipalName, account_id};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

const ROLE_TERMS: Extension<StoredRole> = Extension::new(ExtensionTag::ROLE_TERMS);

/// The range that a role's session limit must be in, as in IAM.
const SESSION_S: RangeInclusive<u32> = 3_600..=43_200;

/// Random bytes generated for each role, from which its sessions' secret keys are derived. Knowing the old secrets reveals
/// nothing about those of a recreated role.
pub type SessionSeed = [u8; 32];

/// The settings that only roles have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleTerms {
    /// Who may assume it, as a policy.
    pub trust: String,
    /// How long a session may last, in seconds.
    pub session_max_s: u32,
    /// A free-form description.
    pub description: String,
}

impl RoleTerms {
    /// Checks the settings.
    ///
    /// # Errors
    /// `Invalid`, `MalformedPolicy`.
    pub fn check(&self) -> Result<(), IdentityError> {
        let invalid = |why: String| Err(IdentityError::Invalid(why));
        if !SESSION_S.contains(&self.session_max_s) {
            let (least, most) = (SESSION_S.start(), SESSION_S.end());
            return invalid(format!(
                "The maximum session duration of a role must be {least} to {most} seconds"
            ));
        }
        check_description(&self.description)?;
        parse_trust(&self.trust).map(drop)
    }
}

fn parse_trust(document: &str) -> Result<Policy, IdentityError> {
    Policy::parse_trust(document).map_err(|wrong| IdentityError::MalformedPolicy(wrong.to_string()))
}

/// The part of a record that only roles have.
#[derive(Serialize, Deserialize)]
struct StoredRole {
    terms: RoleTerms,
    seed: SessionSeed,
}

#[cfg(test)]
ringfort_pins::pin!("catalog-role", extensions: [ROLE_TERMS]);

impl Identity {
    /// The role's settings.
    ///
    /// # Errors
    /// If they cannot be decoded, or this is not a role.
    pub fn role_terms(&self) -> Result<RoleTerms, CatalogError> {
        Ok(self.stored()?.terms)
    }

    /// The seed for the secret keys of the role's sessions.
    ///
    /// # Errors
    /// As [`Identity::role_terms`].
    pub fn session_seed(&self) -> Result<SessionSeed, CatalogError> {
        Ok(self.stored()?.seed)
    }

    fn stored(&self) -> Result<StoredRole, CatalogError> {
        let stored = self.extensions.get(ROLE_TERMS).ok().flatten();
        stored.ok_or_else(|| self.malformed("its terms"))
    }

    /// Replaces the role's part of the record. Extensions written by later releases are kept.
    fn store(&mut self, stored: &StoredRole) {
        self.extensions.set(ROLE_TERMS, Some(stored));
    }

    /// Makes this a role with these settings. `trust` is their trust policy, with its principals bound.
    pub(super) fn set_role(&mut self, terms: RoleTerms, trust: &Policy, seed: SessionSeed) {
        bindings::write(&mut self.extensions, &terms.trust, trust.bindings());
        self.store(&StoredRole { terms, seed });
    }

    /// Who may assume the role.
    ///
    /// # Errors
    /// As [`Identity::role_terms`].
    pub fn trust(&self) -> Result<Policy, CatalogError> {
        let document = self.role_terms()?.trust;
        let mut trust =
            Policy::parse_trust(&document).map_err(|_| self.malformed("its trust policy"))?;
        trust.bind(
            bindings::read(&self.extensions, &document)
                .map_err(|_| self.malformed("its principals"))?,
        );
        Ok(trust)
    }

    fn malformed(&self, what: &str) -> CatalogError {
        corrupt(
            format!("the role {}", self.name),
            RecordError::Malformed(what.to_owned()),
        )
    }
}

/// The account (a name or its number) and the role name in an ARN; `None` if it is not a role's ARN.
pub fn read_role_arn(arn: &str) -> Option<(&str, &str)> {
    let fields: Vec<&str> = arn.splitn(6, ':').collect();
    let ["arn", _, "iam", "", account, resource] = fields[..] else {
        return None;
    };
    let name = resource.strip_prefix("role/")?.rsplit('/').next()?;
    (!account.is_empty() && !name.is_empty()).then_some((account, name))
}

impl Catalog {
    /// Creates a role with these named inline policies. It can be assumed at once, so it has all of them from the start.
    /// `shared`: the requester's rate limit.
    ///
    /// # Errors
    /// `AlreadyExists`, `Invalid`, `MalformedPolicy`, `LimitExceeded`; or if the register could not be changed.
    #[boxed]
    pub async fn create_role(
        &self,
        account: &str,
        new: NewIdentity,
        terms: RoleTerms,
        policies: Vec<(String, String)>,
        shared: Option<SharedLimit>,
    ) -> Result<Identity, IdentityError> {
        terms.check()?;
        check_owner(account)?;
        let mut role = self.new_identity(account, IdentityKind::Role, new)?;
        role.inline = policies;
        role.inline.sort();
        check_policies(&role)?;
        // The role can trust itself, although it is not stored yet.
        let mut itself = Policy::default();
        let arn = PrincipalName::Role(role.account.clone(), role.name.clone()).arn();
        itself.bind([(arn, role.id.clone())].into());
        let trust = self
            .admit_policy(parse_trust(&terms.trust)?, Some(&itself))
            .await?;
        let mut seed = SessionSeed::default();
        self.coordinator.environment().fill(&mut seed);
        role.set_role(terms, &trust, seed);
        role.set_shared_limit(shared.as_ref());
        self.check_account_id(account).await?;
        self.insert_identity(IdentityKind::Role, &role).await?;
        Ok(role)
    }

    /// Changes who may assume a role. The sessions of those whom it no longer trusts end. `shared`: the requester's rate limit.
    ///
    /// # Errors
    /// `NoSuchEntity`, `MalformedPolicy`; or if a register could not be read or changed.
    #[boxed]
    pub async fn set_trust(
        &self,
        role: &Identity,
        document: &str,
        shared: Option<SharedLimit>,
    ) -> Result<(), IdentityError> {
        let trust = self
            .admit_policy(parse_trust(document)?, Some(&role.trust()?))
            .await?;
        let change = |role: &mut Identity| {
            let mut stored = role.stored()?;
            self.check_replaced(&stored.terms.trust)?;
            document.clone_into(&mut stored.terms.trust);
            role.store(&stored);
            role.set_shared_limit(shared.as_ref());
            bindings::write(&mut role.extensions, document, trust.bindings());
            Ok(())
        };
        self.change_role_terms(role, change).await.map(drop)
    }

    /// Changes a role's maximum session duration and its description, where they are given, and returns the role.
    ///
    /// # Errors
    /// `NoSuchEntity`, `Invalid`; or if the register could not be changed.
    #[boxed]
    pub async fn change_role(
        &self,
        role: &Identity,
        session_max_s: Option<u32>,
        description: Option<&str>,
    ) -> Result<Identity, IdentityError> {
        let change = |role: &mut Identity| {
            let mut stored = role.stored()?;
            let terms = &mut stored.terms;
            terms.session_max_s = session_max_s.unwrap_or(terms.session_max_s);
            if let Some(description) = description {
                description.clone_into(&mut terms.description);
            }
            terms.check()?;
            role.store(&stored);
            Ok(())
        };
        self.change_role_terms(role, change).await
    }

    /// Returns once every gateway enforces the new terms.
    async fn change_role_terms(
        &self,
        role: &Identity,
        change: impl Fn(&mut Identity) -> Result<(), IdentityError> + Send + Sync,
    ) -> Result<Identity, IdentityError> {
        let changed = self.change_identity((&role.account, IdentityKind::Role, &role.name), change);
        self.settled(changed.await).await
    }

    /// The role with this ARN; `None`: there is none. `asker`: the requester's account, if it has one.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn role_by_arn(
        &self,
        arn: &str,
        asker: Option<&str>,
    ) -> Result<Option<Identity>, CatalogError> {
        let Some((named, name)) = read_role_arn(arn) else {
            return Ok(None);
        };
        let number = account_id(named);
        let is_meant = |account: &&str| account_id(account) == number;
        let mut likely = asker.into_iter().chain([ROOT_ACCOUNT]);
        let account = match likely.find(is_meant) {
            Some(account) => Some(account.to_owned()),
            None if named != number => Some(named.to_owned()),
            None => {
                let mut accounts = self.accounts_with_identities().await?.into_iter();
                accounts.find(|account| is_meant(&account.as_str()))
            }
        };
        let Some(account) = account else {
            return Ok(None);
        };
        match self.identity(&account, IdentityKind::Role, name).await {
            Ok(role) => Ok(Some(role)),
            Err(IdentityError::Catalog(error)) => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// The principal of a role's session, the seed for its secret key, and the role's rate limit; `None`: the role is gone.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn principal_of_session(
        &self,
        account: &str,
        role: &IdentityRef,
        session: &str,
    ) -> Result<Option<(Principal, SessionSeed, Option<SharedLimit>)>, CatalogError> {
        // Roles cannot be renamed, so a deleted one costs a single read rather than a full listing.
        let role = match self.identity(account, IdentityKind::Role, &role.name).await {
            Ok(found) if found.id == role.id => found,
            Err(IdentityError::Catalog(error)) => return Err(error),
            Ok(_) | Err(_) => return Ok(None),
        };
        let (seed, shared) = (role.session_seed()?, role.shared_limit()?);
        let principal = Principal {
            kind: "AssumedRole",
            arn: role.arn(IdentityKind::Role),
            id: format!("{}:{session}", role.id),
            policies: self.policies_of(IdentityKind::Role, &role).await?,
            tags: role.tags,
            ..Principal::default()
        };
        Ok(Some((principal, seed, shared)))
    }

    /// Generates an access key id for a session, in AWS's format.
    pub fn draw_session_id(&self) -> String {
        let mut random = [0; 16];
        self.coordinator.environment().fill(&mut random);
        format!("ASIA{}", draw_id(&random))
    }
}

/// Checks the policies of a new role. They must be sorted by name.
fn check_policies(role: &Identity) -> Result<(), IdentityError> {
    for (name, document) in &role.inline {
        check_name("policy", name, POLICY_NAME_BYTES_MAX)?;
        check_document(document)?;
    }
    let mut pairs = role.inline.windows(2);
    if let Some(pair) = pairs.find(|pair| pair[0].0 == pair[1].0) {
        let why = format!("Two policies are named {}", pair[0].0);
        return Err(IdentityError::Invalid(why));
    }
    check_inline(role)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_types::manifest::Extensions;

    const TRUST: &str = r#"{"Statement": {"Effect": "Allow", "Principal": {"AWS": "a"}, "Action": "sts:AssumeRole"}}"#;

    fn terms() -> RoleTerms {
        RoleTerms {
            trust: TRUST.to_owned(),
            session_max_s: 3_600,
            description: String::new(),
        }
    }

    fn role(inline: &[(&str, &str)]) -> Identity {
        let mut role = Identity {
            account: "a".to_owned(),
            name: "r".to_owned(),
            path: "/".to_owned(),
            id: "AROA1".to_owned(),
            created_ms: 1,
            renames: 0,
            inline: inline
                .iter()
                .map(|(name, document)| ((*name).to_owned(), (*document).to_owned()))
                .collect(),
            attached: Vec::new(),
            groups: Vec::new(),
            keys: Vec::new(),
            tags: Vec::new(),
            extensions: Extensions::new(),
        };
        role.store(&StoredRole {
            terms: terms(),
            seed: [7; 32],
        });
        role
    }

    #[test]
    fn the_terms_of_a_role_read_back() {
        let mut role = role(&[]);
        assert_eq!(role.role_terms().unwrap(), terms());
        assert_eq!(role.session_seed().unwrap(), [7; 32]);
        assert_eq!(role.trust().unwrap().statements.len(), 1);
        role.extensions.set(ROLE_TERMS, None);
        assert!(role.role_terms().is_err());
    }

    #[test]
    fn a_change_of_the_terms_keeps_what_a_later_release_has_noted() {
        let mut role = role(&[]);
        let later = (u16::MAX, vec![1, 2, 3]);
        role.extensions = [std::slice::from_ref(&later), &role.extensions]
            .concat()
            .into();
        let mut stored = role.stored().unwrap();
        stored.terms.session_max_s = 7_200;
        role.store(&stored);
        assert_eq!(role.extensions.len(), 2);
        assert!(role.extensions.contains(&later));
        assert_eq!(role.role_terms().unwrap().session_max_s, 7_200);
    }

    #[test]
    fn a_role_is_made_with_policies_that_are_right() {
        let allow = r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}"#;
        let check = |inline: &[(&str, &str)]| check_policies(&role(inline));
        check(&[("a", allow), ("b", allow)]).unwrap();
        let malformed = check(&[("a", allow), ("b", "{")]).unwrap_err();
        assert!(matches!(malformed, IdentityError::MalformedPolicy(_)));
        for wrong in [&[("a b", allow)][..], &[("a", allow), ("a", allow)]] {
            let refused = check(wrong).unwrap_err();
            assert!(matches!(refused, IdentityError::Invalid(_)), "{refused:?}");
        }
        let long = format!("{allow}{}", " ".repeat(15_000));
        let refused = check(&[("a", long.as_str()), ("b", long.as_str())]).unwrap_err();
        assert!(matches!(refused, IdentityError::LimitExceeded(_)));
    }

    #[test]
    fn a_role_has_a_trust_policy_and_a_limit_for_sessions() {
        terms().check().unwrap();
        let with = |change: fn(&mut RoleTerms)| {
            let mut terms = terms();
            change(&mut terms);
            terms.check().unwrap_err()
        };
        for wrong in [
            with(|it| it.session_max_s = 3_599),
            with(|it| it.session_max_s = 43_201),
            with(|it| it.description = "a".repeat(1_001)),
        ] {
            assert!(matches!(wrong, IdentityError::Invalid(_)), "{wrong:?}");
        }
        let malformed = with(|it| it.trust = it.trust.replace("sts:AssumeRole", "s3:GetObject"));
        assert!(matches!(malformed, IdentityError::MalformedPolicy(_)));
    }

    #[test]
    fn an_arn_names_an_account_and_a_role() {
        let read = read_role_arn;
        assert_eq!(read("arn:aws:iam::a:role/r"), Some(("a", "r")));
        assert_eq!(read("arn:aws:iam::1:role/team/x/r"), Some(("1", "r")));
        for wrong in [
            "",
            "r",
            "arn:aws:iam::a:role/",
            "arn:aws:iam::a:user/r",
            "arn:aws:iam:::role/r",
            "arn:aws:sts::a:assumed-role/r/s",
        ] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
