//! Shows an operator what a person's sign-in would find, and what to change.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::people::{self, AccountFacts};
use ringfort_access::people::SignInError;
use ringfort_admin_api::people::{GetSignInTest, SignInTest};
use ringfort_catalog::{Identity, IdentityKind, Person, Provider};
use ringfort_wire::task::boxed;

/// A person's user, if they have one, and what their provider says.
type Found = (Option<Identity>, Person);

pub(crate) async fn run(
    state: AdminState,
    _: Caller,
    GetSignInTest { name }: GetSignInTest,
) -> Result<SignInTest, ApiError> {
    let mut test = SignInTest {
        account: people::account(&state).await?,
        ..SignInTest::default()
    };
    if let Some(found) = find(&state, &name, &mut test).await? {
        describe(&state, &found, &mut test).await?;
        judge(&state, &found, &mut test).await?;
    }
    Ok(test)
}

/// Asks the directory. Failing that, it returns the stored person of this user name or login.
#[boxed]
async fn find(
    state: &AdminState,
    name: &str,
    test: &mut SignInTest,
) -> Result<Option<Found>, ApiError> {
    let (people, catalog) = (&state.identities.people, &state.catalog);
    let users = catalog.identities(&test.account, IdentityKind::User);
    let mut known = catalog.effective_people(&users.await?).await?;
    // Anybody may choose another's user name as their login at an OpenID provider.
    match known
        .iter()
        .any(|(user, _)| user.name.eq_ignore_ascii_case(name))
    {
        true => known.retain(|(user, _)| user.name.eq_ignore_ascii_case(name)),
        false => known.retain(|(_, person)| person.login == name || has_user_name(person, name)),
    }
    let stored = known
        .first()
        .cloned()
        .map(|(user, person)| (Some(user), person));
    let mut examined = people.examine(name).await;
    if let (Ok(None), Some((_, person))) = (&examined, &stored)
        && person.provider == Provider::Ldap
        && person.login != name
    {
        examined = people.examine(&person.login).await;
    }
    let is_openid = stored
        .as_ref()
        .is_some_and(|(_, it)| it.provider != Provider::Ldap);
    let problem = match examined {
        Ok(Some(found)) => return Ok(Some((found.user, found.person))),
        Err(SignInError::Identity(error)) => return Err(error.into()),
        _ if is_openid && people.openid().is_some() => None,
        _ if is_openid => Some("This process admits no people from OpenID Connect: ask a gateway, or give it --oidc-groups-claim or --oidc-policy-claim".to_owned()),
        Ok(None) => Some("The directory has no such person: check the name, --ldap-user-base and --ldap-user-filter".to_owned()),
        Err(SignInError::Off(_)) if stored.is_none() && people.openid().is_some() => Some(
            "Nobody has signed in with this name, and Ringfort cannot ask an OpenID Connect provider: the console tells the person why a sign-in fails".to_owned(),
        ),
        Err(error) => Some(error.to_string()),
    };
    test.problems.extend(problem);
    if known.len() > 1 {
        let users = Vec::from_iter(known.iter().map(|(user, _)| user.name.as_str())).join(", ");
        test.warnings.push(format!(
            "Several people have this login: test one of the users {users}"
        ));
    }
    Ok(stored)
}

/// Whether the person's last token had this user name. Their login is their e-mail address, if they have one.
fn has_user_name(person: &Person, name: &str) -> bool {
    let mut claims = person.token.iter().flat_map(|it| &it.claims);
    claims.any(|(claim, values)| claim == "preferred_username" && values == &[name])
}

#[boxed]
async fn describe(
    state: &AdminState,
    found: &Found,
    test: &mut SignInTest,
) -> Result<(), ApiError> {
    let (catalog, (user, person)) = (&state.catalog, found);
    let facts = AccountFacts::read(state, &test.account).await?;
    let id = user.as_ref().map_or("", |it| it.id.as_str());
    let mut info = facts.describe(id, person);
    // Gateways go by the stored person, whatever the directory says now.
    if let Some((_, stored)) = catalog.effective_people(user.as_slice()).await?.first() {
        let enforced = facts.describe(id, stored);
        (info.keys_pause_ms, info.is_paused) = (enforced.keys_pause_ms, enforced.is_paused);
    }
    test.person = Some(info);
    let scheme = if person.provider == Provider::Ldap {
        "ldap"
    } else {
        "oidc"
    };
    test.provider_groups = person
        .groups
        .iter()
        .map(|it| format!("{scheme}:{it}"))
        .collect();
    test.user_exists = user.is_some();
    test.user = match user {
        Some(user) => Some(user.name.clone()),
        None => catalog.free_user_name(&test.account, person).await?,
    };
    let groups = match user {
        Some(user) => {
            test.policies.extend(policies(user, "the user"));
            catalog.groups_as(user, Some(person)).await?
        }
        None => facts.linked.matching(person, &person.groups),
    };
    for group in &groups {
        test.policies
            .extend(policies(group, &format!("group {}", group.name)));
    }
    test.policies
        .extend(person.policies.iter().map(|it| format!("{it} (the claim)")));
    Ok(())
}

fn policies(holder: &Identity, origin: &str) -> Vec<String> {
    let inline = holder.inline.iter().map(|(name, _)| name);
    let names = holder.attached.iter().map(|it| &it.name).chain(inline);
    names.map(|name| format!("{name} ({origin})")).collect()
}

#[boxed]
async fn judge(state: &AdminState, found: &Found, test: &mut SignInTest) -> Result<(), ApiError> {
    let ((user, person), info) = (found, test.person.clone().unwrap_or_default());
    let stored = user.as_ref().map(Identity::person).transpose()?.flatten();
    // An OpenID provider cannot be asked, so nothing newer than the stored person is known.
    let is_known = person.provider != Provider::Ldap
        || stored.is_some_and(|it| {
            (&it.groups, it.suspension) == (&person.groups, person.suspension)
                && it.unconfirmed_groups == person.unconfirmed_groups
        });
    let mut problem_if =
        |is_so: bool, what: &str| test.problems.extend(is_so.then(|| what.to_owned()));
    if let Some(why) = &info.suspension {
        problem_if(
            true,
            &format!("The person is suspended ({why}): correct that at the provider"),
        );
    }
    problem_if(
        user.as_ref().is_some_and(Identity::is_disabled),
        "An administrator has disabled the user: `ringfort user enable` undoes that",
    );
    problem_if(
        test.user.is_none(),
        "Local users or keys have every name that the user could get: rename one",
    );
    problem_if(
        !is_known && state.sites.is_following().await?,
        "This site follows another, which does not know the person's current groups yet: they must sign in there first",
    );
    if info.linked_groups.is_empty() && test.policies.is_empty() && person.suspension.is_none() {
        let advice = match test.provider_groups.is_empty() && person.provider == Provider::Ldap {
            true => {
                "The search finds no group of the person: check --ldap-group-base, --ldap-group-filter and --ldap-nested-groups"
            }
            false => {
                "No group links to any of the person's groups: run `ringfort group add-user GROUP --link LINK`"
            }
        };
        // Somebody who has a user can still sign in.
        match user {
            Some(_) => test.warnings.push(advice.to_owned()),
            None => test.problems.push(advice.to_owned()),
        }
    } else if test.policies.is_empty() && person.suspension.is_none() {
        test.warnings
            .push("The linked groups have no policy: see `ringfort policy attach`".to_owned());
    }
    for group in &info.unconfirmed_groups {
        test.warnings.push(format!(
            "Only the denials of the group {group} apply, because the search misses its link: correct --ldap-group-base, --ldap-group-filter or --ldap-nested-groups, or link the group's new DN and then remove the old link"
        ));
    }
    if !is_known && user.is_some() && !info.is_paused {
        let why = "The directory has changed, but the person's keys keep their earlier rights until the next check";
        test.warnings.push(why.to_owned());
    }
    if info.is_paused && person.suspension.is_none() {
        test.warnings.push(format!(
            "A sign-in works, but {}",
            people::why_paused(person)
        ));
    }
    Ok(())
}
