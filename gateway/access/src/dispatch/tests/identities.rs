//! Names, ARNs and keys as IAM shows them.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_caller_has_one_arn_and_names_ignore_case() {
    let account = Account::new().await;
    account
        .run(&format!(
            "AttachUserPolicy&UserName=TARGET&PolicyArn={READ_ONLY}"
        ))
        .await;
    let user = account
        .credentials(&account.run("CreateAccessKey&UserName=Target").await)
        .await
        .unwrap();
    for key in [&user, &account.admin] {
        let by_iam = account.ask(key, "GetUser").await.unwrap();
        let by_sts = account.ask(key, "GetCallerIdentity").await.unwrap();
        assert_eq!(element(&by_iam, "Arn"), element(&by_sts, "Arn"));
    }
    let role = account
        .run("UpdateRoleDescription&RoleName=TARGET&Description=new")
        .await;
    assert_eq!(
        [element(&role, "RoleName"), element(&role, "Description")],
        ["target", "new"]
    );
    account.run("DeleteGroup&GroupName=TARGET").await;
    account
        .run("DeletePolicy&PolicyArn=arn:aws:iam::root:policy/TARGET")
        .await;
    assert!(
        account
            .run("GetAccountSummary")
            .await
            .contains("UsersQuota</key><value>5000<")
    );
}

#[tokio::test(start_paused = true)]
async fn an_admin_key_rotates_itself_and_no_other() {
    let account = Account::new().await;
    let namesake = NewKey {
        name: account.admin.id.clone(),
        owner: Some("other".to_owned()),
        ..NewKey::drawn(Role::Admin)
    };
    for other in [namesake, NewKey::drawn(Role::Admin)] {
        let other = account.service.catalog().create_key(other).await.unwrap();
        let form = format!("DeleteAccessKey&AccessKeyId={}", other.id);
        assert_eq!(
            account.ask(&account.admin, &form).await,
            Err("NoSuchEntity")
        );
    }
    let reader = account
        .service
        .catalog()
        .create_key(NewKey::drawn(Role::ReadOnly))
        .await
        .unwrap();
    assert_eq!(
        account.ask(&Arc::new(reader), "CreateAccessKey").await,
        Err("AccessDenied")
    );
    let revocations = ["UpdateAccessKey&Status=Inactive", "DeleteAccessKey"]
        .map(|form| format!("{form}&AccessKeyId={}", account.admin.id));
    for form in &revocations {
        assert_eq!(
            account.ask(&account.admin, form).await,
            Err("DeleteConflict")
        );
    }
    let next = account
        .credentials(&account.run("CreateAccessKey").await)
        .await
        .unwrap();
    assert_eq!(next.arn(), account.admin.arn());
    for form in &revocations {
        account.ask(&next, form).await.unwrap();
    }
    let listed = account.ask(&next, "ListAccessKeys").await.unwrap();
    assert_eq!(
        (
            listed.matches("<member>").count(),
            element(&listed, "AccessKeyId")
        ),
        (1, next.id.as_str())
    );
}
