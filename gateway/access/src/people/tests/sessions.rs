//! What a person's sessions may do, and when they end.

use super::*;
use ringfort_catalog::RoleTerms;

#[tokio::test(start_paused = true)]
async fn a_narrowed_session_creates_no_key() {
    let company = Company::new().await;
    let everything = policy("Allow", "*", "*");
    for narrowing in [
        ("Policy", everything.as_str()),
        (
            "PolicyArns.member.1.arn",
            "arn:aws:iam::aws:policy/AdministratorAccess",
        ),
    ] {
        let session = company
            .sign_in_with("ann", directory::PASSWORD, &[narrowing])
            .await
            .unwrap();
        assert!(company.reads(&session, "plain").await);
        assert_eq!(company.create_key(&session).await, Err("AccessDenied"));
    }
    let plain = policy("Allow", "s3:*", "arn:aws:s3:::plain");
    let session = company
        .sign_in_with("ann", directory::PASSWORD, &[("Policy", &plain)])
        .await
        .unwrap();
    assert!(company.reads(&session, "plain").await && !company.reads(&session, "secret").await);
}

#[tokio::test(start_paused = true)]
async fn a_person_manages_nobody_elses_keys() {
    let company = Company::new().await;
    company.directory.add("bob", &[STAFF]);
    company.sign_in("bob").await.unwrap();
    let session = company.sign_in("ann").await.unwrap();
    let form = [("Action", "CreateAccessKey"), ("UserName", "bob")];
    assert_eq!(
        company.send(Some(&session), &form).await,
        Err("AccessDenied")
    );
}

#[tokio::test(start_paused = true)]
async fn a_session_lasts_no_longer_than_a_key_would() {
    let company = Company::new().await;
    let week = [("DurationSeconds", "604800")];
    let session = company
        .sign_in_with("ann", directory::PASSWORD, &week)
        .await
        .unwrap();
    advance(HOUR - Duration::from_secs(30)).await;
    assert!(company.works(&session).await);
    advance(Duration::from_secs(30)).await;
    assert!(!company.works(&session).await);
}

#[tokio::test(start_paused = true)]
async fn no_role_outlasts_a_persons_keys() {
    let company = Company::new().await;
    let trust =
        json!({"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": "*"}});
    let terms = RoleTerms {
        trust: trust.to_string(),
        session_max_s: 7_200,
        description: String::new(),
    };
    let new = NewIdentity {
        name: "r".to_owned(),
        ..NewIdentity::default()
    };
    company
        .catalog()
        .create_role("root", new, terms, Vec::new(), None)
        .await
        .unwrap();
    let assume = [
        ("Action", "AssumeRole"),
        ("RoleArn", "arn:aws:iam::root:role/r"),
        ("RoleSessionName", "monday"),
        ("DurationSeconds", "7200"),
    ];
    let session = company.sign_in("ann").await.unwrap();
    assert_eq!(
        company.send(Some(&session), &assume).await,
        Err("AccessDenied")
    );
    let key = company.create_key(&session).await.unwrap();
    let assumed = company.send(Some(&key), &assume).await.unwrap();

    // Steady use keeps the session cached while the keys' period ends.
    advance(HOUR - Duration::from_secs(30)).await;
    assert!(company.works(&assumed).await);
    for _ in 0..30 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        company.works(&assumed).await;
    }
    assert!(!company.works(&assumed).await);
}

impl Company {
    async fn create_role(&self, name: &str, trust: Value) {
        let terms = RoleTerms {
            trust: json!({"Statement": trust}).to_string(),
            session_max_s: 3_600,
            description: String::new(),
        };
        let new = NewIdentity {
            name: name.to_owned(),
            ..NewIdentity::default()
        };
        let all = vec![("all".to_owned(), policy("Allow", "*", "*"))];
        let created = self.catalog().create_role("root", new, terms, all, None);
        created.await.unwrap();
    }

    /// Assumes a role with the credentials in a reply, or else with a token.
    async fn assume(&self, signer: Option<&str>, token: &str, role: &str) -> Outcome {
        let arn = format!("arn:aws:iam::root:role/{role}");
        let action = signer.map_or("AssumeRoleWithWebIdentity", |_| "AssumeRole");
        let form = [
            ("Action", action),
            ("RoleArn", &arn),
            ("RoleSessionName", "monday"),
            ("WebIdentityToken", token),
        ];
        self.send(signer, &form[..4 - usize::from(signer.is_some())])
            .await
    }

    /// A session of `first`, and one of `second` that it has started.
    async fn chain(&self, signer: Option<&str>, token: &str) -> [String; 2] {
        let first = self.assume(signer, token, "first").await.unwrap();
        let second = self.assume(Some(&first), "", "second").await.unwrap();
        assert!(self.works(&first).await && self.works(&second).await);
        [first, second]
    }
}

fn trusts_account() -> Value {
    json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "root"}})
}

#[tokio::test(start_paused = true)]
async fn roles_end_when_the_person_leaves_the_group_that_may_assume_them() {
    const ADMINS: &str = "cn=admins,dc=example";
    let company = Company::new().await;
    company
        .link("admins", ADMINS, &policy("Allow", "sts:AssumeRole", "*"))
        .await;
    for name in ["first", "second"] {
        company.create_role(name, trusts_account()).await;
    }
    company.directory.add("bob", &[STAFF, ADMINS]);
    let key = company.key_of("bob").await;
    let sessions = company.chain(Some(&key), "").await;
    for (groups, works) in [(vec![ADMINS], true), (vec![STAFF], false)] {
        let groups = groups.into_iter().map(str::to_owned).collect();
        company.directory.edit("bob", |it| it.groups = groups);
        company.check().await;
        assert!(company.works(&key).await);
        for session in &sessions {
            assert_eq!(company.works(session).await, works);
        }
    }

    // Once a session is cached, its requests read nothing.
    company
        .directory
        .edit("bob", |it| it.groups.push(ADMINS.to_owned()));
    company.check().await;
    let first = company.credentials(&sessions[1]).await.unwrap();
    assert!(Arc::ptr_eq(
        &first,
        &company.credentials(&sessions[1]).await.unwrap()
    ));
}

#[tokio::test(start_paused = true)]
async fn roles_from_a_token_end_with_what_is_later_known_about_the_person() {
    for case in [
        "leaves the group",
        "is disabled",
        "gets a user and is disabled",
        "is deleted",
    ] {
        let company = Company::new().await;
        let is_admin = json!({"ForAnyValue:StringEquals": {"localhost/realm:groups": "admins"}});
        let trust = json!({"Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": "localhost/realm"}, "Condition": is_admin});
        company.create_role("first", trust).await;
        company.create_role("second", trusts_account()).await;
        let issued_s = company.service.now_ms() / 1_000;
        let claims = json!({"groups": ["staff", "admins"], "iat": issued_s});
        if case != "gets a user and is disabled" {
            company.present(claims.clone()).await.unwrap();
        }
        let sessions = company.chain(None, &company.token(claims.clone())).await;

        advance(Duration::from_secs(2)).await;
        company
            .present(json!({"groups": ["admins", "staff", "choir"]}))
            .await
            .unwrap();
        assert!(company.works(&sessions[1]).await, "{case}");
        let (catalog, name) = (company.catalog(), &company.user_names().await[0]);
        match case {
            "leaves the group" => drop(company.present(json!({})).await.unwrap()),
            "is deleted" => catalog
                .purge_identity("root", IdentityKind::User, name)
                .await
                .unwrap(),
            _ => drop(catalog.set_user_disabled("root", name, true).await.unwrap()),
        }
        for session in &sessions {
            assert!(!company.works(session).await, "{case}");
        }
        let again = company.assume(None, &company.token(claims), "first").await;
        assert_eq!(again.is_ok(), case == "is deleted", "{case}");
    }
}

/// Deleting the user also deleted the mark, so the person signed in again at once.
#[tokio::test(start_paused = true)]
async fn a_disabled_person_stays_out_until_an_administrator_enables_them() {
    let company = Company::new().await;
    let (catalog, kind) = (company.catalog(), IdentityKind::User);
    company.sign_in("ann").await.unwrap();
    catalog
        .set_user_disabled("root", "ann", true)
        .await
        .unwrap();
    for refused in [
        catalog.purge_identity("root", kind, "ann").await,
        catalog.withdraw_identity("root", kind, "ann").await,
        catalog
            .delete_inline(("root", kind, "ann"), "minio-disabled")
            .await,
        catalog.delete_identity("root", kind, "ann").await,
    ] {
        assert!(
            matches!(refused, Err(IdentityError::DeleteConflict(why)) if why.contains("user enable"))
        );
    }
    assert_eq!(company.sign_in("ann").await, Err("AccessDenied"));
    catalog
        .set_user_disabled("root", "ann", false)
        .await
        .unwrap();
    company.sign_in("ann").await.unwrap();
    catalog.purge_identity("root", kind, "ann").await.unwrap();
}
