//! Finds the users and groups that stand for the directory's entries, which `mc idp ldap` names by DN or login.
//!
//! Only a call that gives something asks the directory, and only after its caller's rights are checked. Taking away and listing use
//! what is stored, so they work for people and groups that the directory no longer has.

use super::call::Call;
use super::{AdminError, AdminResult};
use crate::identities::Names;
use ringfort_access::people::SignInError;
use ringfort_catalog::{
    CatalogError, GroupLink, Identity, IdentityError, IdentityKind, NewIdentity, Person, Provider,
    count_max, dn_key, dn_name, name_bytes_max,
};
use ringfort_directory::{Directory, EntryKey};
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;

const USER: IdentityKind = IdentityKind::User;
const GROUP: IdentityKind = IdentityKind::Group;
/// A link adds members.
const LINK: [&str; 2] = ["iam:CreateGroup", "iam:AddUserToGroup"];

/// Whether a name means an entry of the directory. Older clients send a DN to the calls for MinIO's own users.
pub(super) fn is_meant(call: &Call, name: &str) -> bool {
    call.is_for_directory() || call.people.ldap().is_some() && dn_key(name).is_some()
}

/// The person behind a user, if they are from the directory. For display: an undecodable record counts as none.
pub(super) fn person_of(user: &Identity) -> Option<Person> {
    user.person()
        .ok()?
        .filter(|it| it.provider == Provider::Ldap)
}

/// Whether this is the DN or the login of a person from the directory.
pub(super) fn is_name_of(person: &Person, name: &str) -> bool {
    person.provider == Provider::Ldap
        && match dn_key(name) {
            None => person.login.to_lowercase() == name.to_lowercase() && !name.is_empty(),
            key => dn_key(&person.dn) == key,
        }
}

/// The DNs that a group links to. For display: an undecodable record counts as none.
pub(super) fn dns_of(group: &Identity) -> Vec<String> {
    let links = group.group_links().unwrap_or_default();
    links.iter().filter_map(GroupLink::dn).cloned().collect()
}

/// The stored user of a person, if the caller may perform these actions on it. A leaver yields to a namesake.
#[boxed]
pub(super) async fn known_user(call: &Call, name: &str, actions: &[&str]) -> AdminResult<Identity> {
    call.require(actions, &call.arn("*"), &call.context)?;
    let mut people = call.catalog.people(call.account()).await?;
    people.retain(|(_, person)| is_name_of(person, name));
    let found = people
        .into_iter()
        .min_by_key(|(_, it)| it.suspension.is_some());
    let (user, _) = found.ok_or_else(|| AdminError::no_such(USER))?;
    call.require_on(actions, &user, USER)?;
    Ok(user)
}

/// The user of the person who has this name in the directory now. It is created if they have never signed in.
#[boxed]
pub(super) async fn enrolled_user(
    call: &Call,
    name: &str,
    actions: &[&str],
) -> AdminResult<Identity> {
    call.require(actions, &call.arn("*"), &call.context)?;
    let key = dn_key(name).map_or(EntryKey::Login(name), |_| EntryKey::Dn(name));
    directory(call)?;
    let entry = call.people.look_up(key).await?;
    let entry = entry.ok_or_else(|| AdminError::no_such(USER))?;
    let person = Person {
        dn: entry.dn,
        ..Person::unconfirmed(Provider::Ldap, Some(entry.id), entry.login)
    };
    if call
        .catalog
        .find_person(call.account(), &person)
        .await?
        .is_none()
    {
        for name in person.user_names() {
            let (arn, actions) = (
                call.arn(&format!("user/{name}")),
                [actions, &["iam:CreateUser"]].concat(),
            );
            call.require(&actions, &arn, &call.context)?;
        }
    }
    let user = call.people.enrol(&person.dn).await?;
    let user = user.ok_or_else(|| AdminError::no_such(USER))?;
    call.require_on(actions, &user, USER)?;
    Ok(user)
}

/// The group that gives this DN any of these policies; `None`: there is none.
#[boxed]
pub(super) async fn known_group(
    call: &Call,
    dn: &str,
    policies: &BTreeSet<String>,
) -> AdminResult<Option<Identity>> {
    let mut groups = call.catalog.identities(call.account(), GROUP).await?;
    groups.retain(|group| {
        dns_of(group).iter().any(|it| dn_key(it) == dn_key(dn))
            && group.attached.iter().any(|it| policies.contains(&it.name))
    });
    match &groups[..] {
        [] => Ok(None),
        // Detaching a denial from a shared group would lift it for others too.
        [group] if has_only(call, group, dn).await? => Ok(groups.pop()),
        _ => Err(AdminError::invalid(
            "This DN has these policies through several groups, or one with other members: use `ringfort policy detach --group NAME`",
        )),
    }
}

/// A group whose only members are those of this DN. It is created if there is none.
#[boxed]
pub(super) async fn linked_group(call: &Call, dn: &str, actions: &[&str]) -> AdminResult<Identity> {
    let (catalog, mut own) = (&call.catalog, None);
    let groups = catalog.identities(call.account(), GROUP).await?;
    for group in &groups {
        if own.is_none() && has_only(call, group, dn).await? {
            own = Some(group);
        }
    }
    let (directory, actions_to_create) = (directory(call)?, [actions, &LINK].concat());
    match own {
        Some(group) => call.require_on(actions, group, GROUP)?,
        None => call.require(&actions_to_create, &call.arn("*"), &call.context)?,
    }
    let found = directory.find_group(dn).await.map_err(SignInError::from)?;
    let dn = found.ok_or_else(|| AdminError::no_such(GROUP))?;
    if let Some(group) = own {
        return Ok(group.clone());
    }

    let text = format!("ldap:{dn}");
    let link: GroupLink = text.parse().map_err(AdminError::invalid)?;
    call.people.check_link(call.account(), &text).await?;
    let taken = groups.iter().map(|it| it.name.as_str());
    let mut names = Names::new(taken, count_max(GROUP), name_bytes_max(GROUP));
    let name = names
        .claim(&dn_name(&dn).unwrap_or_default())
        .map_err(AdminError::invalid)?;
    call.require(
        &actions_to_create,
        &call.arn(&format!("group/{name}")),
        &call.context,
    )?;
    let new = NewIdentity {
        name,
        ..NewIdentity::default()
    };
    let group = match catalog.create_identity(call.account(), GROUP, new).await {
        // The same script may be running twice. Its client repeats the call, and finds that group.
        Err(IdentityError::AlreadyExists(_)) => return Err(CatalogError::Busy.into()),
        created => created?,
    };
    Ok(catalog
        .edit_group_links(&group, &|links| links.push(link.clone()))
        .await?)
}

/// Whether a group has no members but those of this DN.
async fn has_only(call: &Call, group: &Identity, dn: &str) -> AdminResult<bool> {
    let links = Vec::from_iter(group.group_links()?.iter().map(GroupLink::key));
    Ok(links == [GroupLink::Ldap(dn.to_owned()).key()]
        && call.catalog.members(group).await?.is_empty())
}

/// Other accounts must not learn who is in the directory.
fn directory(call: &Call) -> AdminResult<&dyn Directory> {
    let ldap = call.people.require_ldap()?;
    if call.account() != call.people.account() {
        let why = "The directory's people belong to another account: see --people-account";
        return Err(AdminError::denied(why));
    }
    Ok(ldap.directory.as_ref())
}
