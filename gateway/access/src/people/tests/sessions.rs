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
