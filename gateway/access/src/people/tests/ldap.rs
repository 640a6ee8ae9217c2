//! Sign-ins at the directory, and the check.

use super::*;
use ringfort_catalog::{KeyTerms, NewKey, PERSON_GROUPS_MAX, Provider, Role};
use ringfort_ring::id::Era;

#[tokio::test(start_paused = true)]
async fn a_persons_keys_follow_their_groups_and_stop_when_they_leave() {
    let company = Company::new().await;
    let session = company.sign_in("ann").await.unwrap();
    let key = company.create_key(&session).await.unwrap();
    assert!(company.reads(&key, "secret").await && company.reads(&session, "secret").await);

    // The directory spells the group in another way than its link does.
    let join =
        |it: &mut ringfort_directory::Entry| it.groups.push("CN=Interns, DC=example".to_owned());
    company.directory.edit("ann", join);
    company.check().await;
    assert!(company.reads(&key, "plain").await && !company.reads(&key, "secret").await);

    for is_disabled in [true, false] {
        company
            .directory
            .edit("ann", |it| it.is_disabled = is_disabled);
        company.check().await;
        assert_eq!(company.works(&key).await, !is_disabled);
        assert_eq!(company.works(&session).await, !is_disabled);
    }
    company.directory.edit("ann", |it| it.groups.clear());
    company.check().await;
    assert!(company.works(&key).await && !company.reads(&key, "plain").await);
}

#[tokio::test(start_paused = true)]
async fn a_missing_person_is_suspended_and_a_namesake_inherits_nothing() {
    let company = Company::new().await;
    let key = company.key_of("ann").await;
    let first = company.directory.0.lock().entries.pop().unwrap();
    company.directory.add("ann", &[STAFF]);
    let session = company.sign_in("ann").await.unwrap();
    let keys = company
        .send(Some(&session), &[("Action", "ListAccessKeys")])
        .await;
    assert!(!keys.unwrap().contains(element(&key, "AccessKeyId")));
    company.check().await;
    assert!(!company.works(&key).await);
    assert_eq!(company.user_names().await.len(), 2);

    // Nothing was deleted, so the key works again once a wrong filter is corrected.
    company.directory.0.lock().entries = vec![first];
    company.check().await;
    assert!(company.reads(&key, "plain").await);
}

#[tokio::test(start_paused = true)]
async fn a_local_user_is_never_adopted_and_a_renamed_person_keeps_their_user() {
    let company = Company::new().await;
    let new = NewIdentity {
        name: "ann".to_owned(),
        ..NewIdentity::default()
    };
    let catalog = company.catalog();
    let local = catalog
        .create_identity("root", IdentityKind::User, new)
        .await
        .unwrap();
    let user_id = async |login| {
        let session = company.sign_in(login).await.unwrap();
        let key = company.credentials(&session).await.unwrap();
        key.terms.user.clone().unwrap().id
    };
    assert_ne!(user_id("ann").await, local.id);

    company.directory.add("bob", &[STAFF]);
    let bob = user_id("bob").await;
    company.directory.edit("bob", |it| {
        (it.login, it.dn) = ("Röb (*)".to_owned(), r"cn=R\, B,dc=example".to_owned());
    });
    assert_eq!(user_id("röb (*)").await, bob);
}

/// A disabled person got a second user, which was enabled, once the directory showed another of their ids.
#[tokio::test(start_paused = true)]
async fn the_store_keeps_the_attribute_of_its_first_id() {
    let company = Company::new().await;
    let show = |names: &[&'static str]| company.directory.0.lock().id_attributes = names.to_vec();
    show(&["nsUniqueId"]);
    company.directory.add("bob", &[STAFF]);
    let (_, bob) = (company.key_of("ann").await, company.key_of("bob").await);
    let disabled = company.catalog().set_user_disabled("root", "ann", true);
    disabled.await.unwrap();

    show(&["entryUUID", "nsUniqueId"]);
    assert_eq!(company.sign_in("ann").await, Err("AccessDenied"));
    assert!(company.sign_in("bob").await.is_ok());

    show(&["entryUUID"]);
    let fault = company.service.people.check().await.unwrap();
    assert!(fault.unwrap().contains("shows no nsUniqueId"));
    assert_eq!(company.sign_in("ann").await, Err("ServiceUnavailable"));
    assert!(company.works(&bob).await);
    assert_eq!(company.user_names().await, ["ann", "bob"]);
}

#[tokio::test(start_paused = true)]
async fn a_link_needs_the_directorys_word() {
    let company = Company::new().await;
    let (people, link) = (&company.service.people, format!("ldap:{STAFF}"));
    assert_eq!(people.check_link("root", &link).await, Ok(()));
    let is_denied = |it| matches!(it, Err(SignInError::Denied(_)));
    assert!(is_denied(people.check_link("other", &link).await));
    company.directory.0.lock().hidden.push(STAFF.to_owned());
    assert!(is_denied(people.check_link("root", &link).await));

    company.directory.0.lock().is_down = true;
    let unchecked = people.check_link("root", &link).await;
    assert!(matches!(unchecked, Err(SignInError::Directory(_))));
    assert_eq!(people.check_link("root", "oidc:staff").await, Ok(()));
    let without = People::off(company.catalog().clone());
    assert!(without.check_link("root", &link).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn policies_see_the_directorys_spelling_of_a_name() {
    let company = Company::new().await;
    let home = policy("Allow", "s3:*", "arn:aws:s3:::homes/${ldap:username}");
    company.link("homes", "cn=homes", &home).await;
    company.directory.add("U1", &["cn=homes"]);
    let session = company.sign_in("u1").await.unwrap();
    assert!(company.reads(&session, "homes/U1").await);
    assert!(!company.reads(&session, "homes/u1").await);
}

#[tokio::test(start_paused = true)]
async fn strangers_get_one_answer_and_are_throttled() {
    let company = Company::new().await;
    company.directory.add("gone", &[STAFF]);
    company.directory.edit("gone", |it| it.is_disabled = true);
    let people = &company.service.people;
    let refusal = async |login, password, address: [u8; 4]| {
        let began = Instant::now();
        let signed_in = people.sign_in_with_password(login, password, Some(address.into()));
        (signed_in.await.err(), began.elapsed())
    };
    let (here, there) = ([127, 0, 0, 1], [127, 0, 0, 2]);
    let wrong = refusal("ann", "wrong", here).await;
    assert_eq!(wrong.0, Some(SignInError::WrongCredentials));
    assert_eq!(refusal("nobody", "wrong", here).await, wrong);
    assert_eq!(refusal("gone", directory::PASSWORD, here).await, wrong);
    assert_eq!(refusal("ann", "", here).await.0, wrong.0);

    for _ in 1..throttle::FAILURES_PER_NAME {
        assert_eq!(refusal("ANN", "wrong", here).await, wrong);
    }
    let throttled = refusal("ann", directory::PASSWORD, here).await;
    assert_eq!(throttled.0, Some(SignInError::Throttled));
    assert_eq!(refusal("ann", directory::PASSWORD, there).await.0, None);
    advance(Duration::from_secs(60)).await;
    assert_eq!(refusal("ann", directory::PASSWORD, here).await.0, None);
}

#[tokio::test(start_paused = true)]
async fn only_people_who_get_a_right_become_users() {
    let company = Company::new().await;
    company.directory.add("bob", &["cn=others,dc=example"]);
    assert_eq!(company.sign_in("bob").await, Err("AccessDenied"));
    assert!(company.user_names().await.is_empty());
    let people = &company.service.people;
    assert!(people.enrol("UID=bob, dc=example").await.unwrap().is_some());
    assert!(company.sign_in("bob").await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn with_the_directory_down_keys_work_until_they_pause() {
    let company = Company::new().await;
    let key = company.key_of("ann").await;
    company.directory.0.lock().is_down = true;
    assert_eq!(company.sign_in("ann").await, Err("ServiceUnavailable"));
    advance(HOUR - Duration::from_secs(30)).await;
    assert!(company.service.people.check().await.is_err());
    let questions = company.directory.0.lock().questions;
    assert!(company.reads(&key, "plain").await);
    advance(Duration::from_secs(30)).await;
    assert!(!company.works(&key).await);
    assert_eq!(company.directory.0.lock().questions, questions);

    company.directory.0.lock().is_down = false;
    company.check().await;
    advance(Duration::from_secs(1)).await;
    assert!(company.reads(&key, "plain").await);
}

#[tokio::test(start_paused = true)]
async fn a_truncated_answer_changes_nothing_and_pauses_only_that_person() {
    let company = Company::new().await;
    company.directory.add("bob", &[STAFF, INTERNS]);
    let (ann, bob) = (company.key_of("ann").await, company.key_of("bob").await);
    company.directory.0.lock().truncated.push("bob".to_owned());
    assert_eq!(company.sign_in("bob").await, Err("ServiceUnavailable"));
    for is_paused in [false, true] {
        advance(HOUR / 2).await;
        assert!(company.service.people.check().await.unwrap().is_some());
        assert_eq!(company.reads(&bob, "plain").await, !is_paused);
        assert!(!company.reads(&bob, "secret").await && company.works(&ann).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_group_filter_lifts_no_denial() {
    const TEAM: &str = "cn=team,dc=example";
    let company = Company::new().await;
    let allowed = policy("Allow", "iam:Get*", "*");
    let whose = ("root", IdentityKind::Group, "interns");
    company
        .catalog()
        .put_inline(whose, "q", &allowed)
        .await
        .unwrap();
    company.directory.add("bob", &[STAFF, TEAM]);
    company
        .directory
        .0
        .lock()
        .parents
        .insert(TEAM.to_owned(), INTERNS.to_owned());
    let bob = company.key_of("bob").await;
    let get_user = async || company.send(Some(&bob), &[("Action", "GetUser")]).await;
    assert!(get_user().await.is_ok());

    company.directory.0.lock().filtered = vec![TEAM.to_owned(), INTERNS.to_owned()];
    company.directory.add("new", &[STAFF, INTERNS]);
    let new = company.key_of("new").await;
    for _ in 0..2 {
        company.check().await;
        for key in [&bob, &new] {
            assert!(company.reads(key, "plain").await && !company.reads(key, "secret").await);
        }
        assert_eq!(get_user().await, Err("AccessDenied"));
    }

    // Only the group's own entry can confirm that somebody has left it.
    company.directory.edit("new", |it| it.groups.truncate(1));
    for hidden in [vec![INTERNS.to_owned()], Vec::new()] {
        company.directory.0.lock().hidden.clone_from(&hidden);
        let fault = company.service.people.check().await.unwrap();
        assert_eq!(fault.is_none(), hidden.is_empty());
        assert_eq!(company.reads(&new, "secret").await, hidden.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_filter_hides_no_group_that_somebody_joins_later() {
    const TEAM: &str = "cn=team,dc=example";
    let company = Company::new().await;
    company.directory.add("bob", &[STAFF]);
    let keys = [company.key_of("ann").await, company.key_of("bob").await];
    {
        let mut state = company.directory.0.lock();
        state.filtered = vec![TEAM.to_owned(), INTERNS.to_owned()];
        state.parents.insert(TEAM.to_owned(), INTERNS.to_owned());
        state.entries[0].groups.push(INTERNS.to_owned());
        state.entries[1].groups.push(TEAM.to_owned());
    }
    // A follower cannot store the denial.
    company.site.is_following.store(true, Ordering::SeqCst);
    assert_eq!(company.sign_in("ann").await, Err("AccessDenied"));
    company.site.is_following.store(false, Ordering::SeqCst);

    company.sign_in("ann").await.unwrap();
    assert!(!company.reads(&keys[0], "secret").await);
    company.check().await;
    for key in &keys {
        assert!(company.reads(key, "plain").await && !company.reads(key, "secret").await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_filter_may_hide_groups_that_have_no_link() {
    let company = Company::new().await;
    company.directory.0.lock().filtered = vec!["cn=choir".to_owned()];
    company.directory.add("bob", &[STAFF, "cn=choir"]);
    let bob = company.key_of("bob").await;
    company.check().await;
    assert!(company.reads(&bob, "secret").await);
    let (_, person) = company.catalog().people("root").await.unwrap().remove(0);
    assert!(person.unconfirmed_groups.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_rename_between_two_searches_lifts_no_denial() {
    let company = Company::new().await;
    company.directory.0.lock().filtered = vec![INTERNS.to_owned()];
    company.directory.add("bob", &[STAFF, INTERNS]);
    let (bob, directory) = (company.key_of("bob").await, company.directory.clone());
    let rename = async move { directory.edit("bob", |it| it.dn = "uid=bob,ou=moved".to_owned()) };
    company.directory.0.lock().meanwhile = Some(rename.boxed());
    company.check().await;
    assert!(company.reads(&bob, "plain").await && !company.reads(&bob, "secret").await);
}

#[tokio::test(start_paused = true)]
async fn a_check_asks_about_each_person_and_each_group_but_not_about_each_pair() {
    const EACH: usize = 8;
    let (company, document) = (Company::new().await, policy("Deny", "s3:*", "*"));
    for number in 0..EACH {
        let dn = format!("cn={number}");
        company.link(&format!("g{number}"), &dn, &document).await;
        let moved = (number < EACH / 2).then_some(dn);
        company.directory.0.lock().hidden.extend(moved);
    }
    for login in (0..EACH).map(|number| format!("p{number}")) {
        company.directory.add(&login, &[STAFF]);
        company.sign_in(&login).await.unwrap();
    }
    let before = company.directory.0.lock().questions;
    company.service.people.check().await.unwrap();
    let questions = company.directory.0.lock().questions - before;
    assert!(questions <= 1 + 2 * EACH + 2 * (EACH + 2), "{questions}");
}

#[tokio::test(start_paused = true)]
async fn a_wrong_filter_meets_no_condition_that_excludes_a_group() {
    let company = Company::new().await;
    let condition = json!({"ForAllValues:StringNotEquals": {"ldap:groups": INTERNS}});
    let allowed = json!({"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*", "Condition": condition}});
    company.link("all", "cn=all", &allowed.to_string()).await;
    company.directory.0.lock().filtered = vec![INTERNS.to_owned()];
    company.directory.add("bob", &["cn=all", INTERNS]);
    company.directory.add("cy", &["cn=all"]);
    let (bob, cy) = (company.key_of("bob").await, company.key_of("cy").await);
    assert!(company.reads(&cy, "plain").await && !company.reads(&bob, "plain").await);
}

#[tokio::test(start_paused = true)]
async fn a_denying_group_that_has_moved_frees_no_newcomer() {
    let company = Company::new().await;
    company.directory.0.lock().hidden.push(INTERNS.to_owned());
    company
        .directory
        .add("bob", &[STAFF, "cn=trainees,dc=example"]);
    let bob = company.key_of("bob").await;
    assert!(company.reads(&bob, "plain").await && !company.reads(&bob, "secret").await);
    let fault = company.service.people.check().await.unwrap();
    assert!(fault.unwrap().contains(INTERNS));
}

#[tokio::test(start_paused = true)]
async fn leaving_a_group_ends_its_rights_even_if_nothing_confirms_it() {
    let company = Company::new().await;
    company.directory.add("bob", &[STAFF]);
    let bob = company.key_of("bob").await;
    assert!(company.reads(&bob, "plain").await);
    company.directory.edit("bob", |it| it.groups.clear());
    company.directory.0.lock().is_listing_truncated = true;
    company.check().await;
    assert!(!company.reads(&bob, "plain").await);
}

#[tokio::test(start_paused = true)]
async fn turning_nested_groups_off_lifts_no_denial() {
    const TEAM: &str = "cn=team,dc=example";
    let company = Company::new().await;
    company.directory.add("bob", &[STAFF, TEAM]);
    company
        .directory
        .0
        .lock()
        .parents
        .insert(TEAM.to_owned(), INTERNS.to_owned());
    let bob = company.key_of("bob").await;
    company.directory.0.lock().is_flat = true;
    company.check().await;
    assert!(company.reads(&bob, "plain").await && !company.reads(&bob, "secret").await);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_filter_lifts_no_denial_that_tests_for_a_group() {
    let company = Company::new().await;
    let condition = json!({"ForAnyValue:StringEquals": {"ldap:groups": "cn=guests"}});
    let denial = json!({"Statement": {"Effect": "Deny", "Action": "*", "Resource": "arn:aws:s3:::secret", "Condition": condition}});
    let whose = ("root", IdentityKind::Group, "staff");
    company
        .catalog()
        .put_inline(whose, "q", &denial.to_string())
        .await
        .unwrap();
    company.directory.add("bob", &[STAFF, "cn=guests"]);
    let bob = company.key_of("bob").await;
    company
        .directory
        .0
        .lock()
        .filtered
        .push("cn=guests".to_owned());
    company.check().await;
    assert!(company.reads(&bob, "plain").await && !company.reads(&bob, "secret").await);
}

#[tokio::test(start_paused = true)]
async fn too_many_groups_suspend_a_person() {
    let company = Company::new().await;
    let key = company.key_of("ann").await;
    let more = (0..PERSON_GROUPS_MAX).map(|n| format!("cn={n}"));
    company.directory.edit("ann", |it| it.groups.extend(more));
    assert_eq!(company.sign_in("ann").await, Err("AccessDenied"));
    assert!(!company.works(&key).await);
}

#[tokio::test(start_paused = true)]
async fn a_check_without_changes_writes_only_its_timestamp() {
    let company = Company::new().await;
    for login in ["bob", "cy"] {
        company.directory.add(login, &[STAFF]);
        company.sign_in(login).await.unwrap();
    }
    let accepts = company.node.count("Accept");
    company.sign_in("bob").await.unwrap();
    company.check().await;
    assert_eq!(company.node.count("Accept"), accepts + 1);
}

#[tokio::test(start_paused = true)]
async fn the_directory_enables_nobody_whom_an_administrator_has_disabled() {
    let company = Company::new().await;
    let key = company.key_of("ann").await;
    company
        .catalog()
        .set_user_disabled("root", "ann", true)
        .await
        .unwrap();
    for is_disabled in [true, false] {
        company
            .directory
            .edit("ann", |it| it.is_disabled = is_disabled);
        company.check().await;
    }
    assert!(!company.works(&key).await);
    assert_eq!(company.sign_in("ann").await, Err("AccessDenied"));
}

#[tokio::test(start_paused = true)]
async fn a_slow_answer_does_not_undo_a_suspension() {
    let company = Company::new().await;
    let key = company.key_of("ann").await;
    let leave = || {
        let (directory, people) = (company.directory.clone(), company.service.people.clone());
        directory.edit("ann", |it| {
            (it.is_disabled, it.dn) = (false, format!("ou=moved,{}", it.dn))
        });
        let leave = async move {
            directory.edit("ann", |it| it.is_disabled = true);
            people.check().await.unwrap();
        };
        company.directory.0.lock().meanwhile = Some(leave.boxed());
    };
    // The first answer is late for a check, and the second for a sign-in.
    leave();
    company.check().await;
    assert!(!company.works(&key).await);
    leave();
    assert_eq!(company.sign_in("ann").await, Err("AccessDenied"));
    assert!(!company.works(&key).await);
}

#[tokio::test(start_paused = true)]
async fn a_suspension_arrives_even_if_its_writer_dies_before_announcing_it() {
    let company = Company::new().await;
    let key = company.key_of("ann").await;
    // Steady use keeps the key cached, once the gateway has seen the epoch that announced it.
    let use_for = async |seconds| {
        for _ in 0..seconds {
            tokio::time::sleep(Duration::from_secs(1)).await;
            company.works(&key).await;
        }
        company.works(&key).await
    };
    assert!(use_for(3).await);
    let (user, mut person) = company.catalog().people("root").await.unwrap().remove(0);
    person.suspension = Some(ringfort_catalog::Suspension::Missing);
    company.catalog().set_person(&user, &person).await.unwrap();
    assert!(use_for(1).await, "the test needs a cached key");
    assert!(!use_for(60).await);
}

#[tokio::test(start_paused = true)]
async fn after_a_recovery_keys_wait_for_a_check() {
    let company = Company::new().await;
    let key = company.key_of("ann").await;
    let recovered = Layout {
        era: Era(1),
        ..layout(Level::NEWEST)
    };
    company.layout.send_replace(Some(Arc::new(recovered)));
    company.catalog().settle_keys().await.unwrap();
    assert!(!company.works(&key).await);
    company.check().await;
    advance(Duration::from_secs(1)).await;
    assert!(company.works(&key).await);
}

#[tokio::test(start_paused = true)]
async fn an_imported_key_waits_until_the_directory_confirms_its_owner() {
    let company = Company::new().await;
    let imported = Person {
        dn: "UID=ann,DC=example".to_owned(),
        groups: vec![STAFF.to_owned()],
        ..Person::unconfirmed(Provider::Ldap, None, "ann".to_owned())
    };
    let catalog = company.catalog();
    let rights = IdentityRights::default();
    catalog
        .create_person("root", &imported, None, rights)
        .await
        .unwrap();
    let key = catalog.create_user_key(
        "root",
        "ann",
        NewKey::drawn(Role::ByPolicy),
        KeyTerms::default(),
    );
    let key = format!("<AccessKeyId>{}<", key.await.unwrap().id);
    assert!(!company.works(&key).await);
    company.check().await;
    assert!(company.reads(&key, "plain").await);

    // From now on the id counts, not the DN.
    company.directory.0.lock().entries.clear();
    company.directory.add("ann", &[STAFF]);
    company.check().await;
    assert!(!company.works(&key).await);
}

#[tokio::test(start_paused = true)]
async fn a_follower_admits_only_known_people_whose_groups_are_unchanged() {
    let company = Company::new().await;
    company.sign_in("ann").await.unwrap();
    company.site.is_following.store(true, Ordering::SeqCst);
    let accepts = company.node.count("Accept");
    company
        .directory
        .edit("ann", |it| it.dn = "uid=ann,ou=moved".to_owned());
    assert!(company.sign_in("ann").await.is_ok());
    company.directory.add("bob", &[STAFF]);
    company
        .directory
        .edit("ann", |it| it.groups.push(INTERNS.to_owned()));
    for login in ["ann", "bob"] {
        assert_eq!(company.sign_in(login).await, Err("AccessDenied"));
    }
    assert_eq!(company.node.count("Accept"), accepts);
}

#[tokio::test(start_paused = true)]
async fn the_job_suspends_a_leaver_within_ten_minutes_and_records_an_outage() {
    let company = Company::new().await;
    let key = company.key_of("ann").await;
    let people = company.service.people.clone();
    let job = tokio::spawn(people.clone().run_checks());
    company.directory.edit("ann", |it| it.is_disabled = true);
    tokio::time::sleep(LdapPeople::CHECK_EVERY + Duration::from_secs(20)).await;
    assert!(!company.works(&key).await);
    assert_eq!(people.check_status().await.unwrap().error, None);
    company.directory.0.lock().is_down = true;
    tokio::time::sleep(LdapPeople::CHECK_EVERY + Duration::from_secs(20)).await;
    let status = people.check_status().await.unwrap();
    assert_eq!(status.error.as_deref(), Some("it is down"));
    job.abort();
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_lacks_a_recorded_setting_signs_nobody_in_and_confirms_nobody() {
    let company = Company::new().await;
    let mut stated = ringfort_catalog::Protections::default();
    stated.set("ldap-url", "ldaps://directory");
    stated.set("people-account", "staff");
    let other = company.node.catalog().stating(stated);
    other.protections().await.unwrap();
    other.settle_keys().await.unwrap();
    assert!(company.sign_in("ann").await.is_err());
    assert!(company.service.people.check().await.is_err());
    assert!(company.user_names().await.is_empty());
}
