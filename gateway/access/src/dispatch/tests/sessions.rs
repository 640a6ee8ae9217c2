//! What sessions keep from the credentials that started them.

use super::*;

fn assume() -> String {
    format!("AssumeRole&RoleArn={ROLE}&RoleSessionName=monday")
}

impl Account {
    async fn give_role(&self, statements: Value) {
        let policy = document(statements);
        self.run(&format!(
            "PutRolePolicy&RoleName=target&PolicyName=p&PolicyDocument={policy}"
        ))
        .await;
    }

    async fn log_in(&self, token: &str) -> Outcome {
        let form = format!(
            "AssumeRoleWithWebIdentity&RoleArn={ROLE}&RoleSessionName=monday&WebIdentityToken={token}"
        );
        self.send(None, &form, HeaderMap::new()).await
    }
}

#[tokio::test(start_paused = true)]
async fn sessions_of_a_deleted_key_stay_ended_when_its_id_is_reused() {
    let account = Account::new().await;
    account.give_role(allow_all()).await;
    let first = account.run(&assume()).await;
    let chained = account
        .ask(&account.credentials(&first).await.unwrap(), &assume())
        .await
        .unwrap();
    assert!(account.credentials(&chained).await.is_some());
    let (catalog, id) = (account.service.catalog(), &account.admin.id);
    catalog.delete_key(id).await.unwrap();
    catalog
        .create_key(NewKey {
            id: Some(id.clone()),
            ..NewKey::drawn(Role::Admin)
        })
        .await
        .unwrap();
    for reply in [first, chained] {
        assert!(account.credentials(&reply).await.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_may_do_what_one_of_its_policies_allows() {
    let account = Account::new().await;
    account.give_role(allow_all()).await;
    let inline = document(json!({"Effect": "Allow", "Action": "iam:UpdateRole", "Resource": "*"}));
    let reply = account
        .run(&format!(
            "{}&Policy={inline}&PolicyArns.member.1.arn={READ_ONLY}",
            assume()
        ))
        .await;
    let session = account.credentials(&reply).await.unwrap();
    account.ask(&session, "ListUsers").await.unwrap();
    account
        .ask(&session, "UpdateRole&RoleName=target")
        .await
        .unwrap();
    assert_eq!(
        account.ask(&session, "DeleteUser&UserName=target").await,
        Err("AccessDenied")
    );

    let reply = account
        .run(&format!("{}&PolicyArns.member.1.arn={POLICY}", assume()))
        .await;
    account
        .run(&format!("DeletePolicy&PolicyArn={POLICY}"))
        .await;
    let session = account.credentials(&reply).await.unwrap();
    assert_eq!(
        account.ask(&session, "ListUsers").await,
        Err("AccessDenied")
    );
    for wrong in [
        "PolicyArns",
        "PolicyArns.member.1",
        "PolicyArns.member.2.arn",
    ] {
        let form = format!("{}&{wrong}={READ_ONLY}", assume());
        assert_eq!(
            account.ask(&account.admin, &form).await,
            Err("ValidationError")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_without_a_role_cannot_escape_a_denial_through_a_role() {
    let account = Account::new().await;
    let denial = json!({"Effect": "Deny", "Action": "s3:Delete*", "Resource": "*"});
    let inline = document(json!([allow_all(), denial]));
    for (form, code) in [
        ("AssumeRole".to_owned(), None),
        (format!("AssumeRole&Policy={inline}"), Some("AccessDenied")),
    ] {
        let reply = account.run(&form).await;
        let session = account.credentials(&reply).await.unwrap();
        assert_eq!(account.ask(&session, &assume()).await.err(), code);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_without_a_role_cannot_shed_its_policy() {
    let account = Account::new().await;
    let inline = document(json!({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}));
    let reply = account.run(&format!("AssumeRole&Policy={inline}")).await;
    let session = account.credentials(&reply).await.unwrap();
    assert_eq!(session.arn(), account.admin.arn());
    for form in [
        "AssumeRole",
        "GetSessionToken",
        "CreateAccessKey",
        &assume(),
    ] {
        assert_eq!(
            account.ask(&session, form).await,
            Err("AccessDenied"),
            "{form}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn tokens_are_read_as_providers_and_clients_send_them() {
    let account = Account::new().await;
    let audience = only_if("Allow", &format!("{PROVIDER}/:aud"), "store");
    let suspended = only_if("Deny", &format!("{PROVIDER}:groups"), "suspended");
    account.set_trust(&trust(&[audience, suspended])).await;
    for (header, claims, code) in [
        (json!({"ver": 1}), json!({}), None),
        (
            json!({"crit": ["ver"], "ver": "1"}),
            json!({}),
            Some("InvalidIdentityToken"),
        ),
        (
            json!({}),
            json!({"aud": ["account", "other", "store"]}),
            None,
        ),
        (
            json!({}),
            json!({"aud": "account", "azp": "store"}),
            Some("InvalidIdentityToken"),
        ),
        (
            json!({}),
            json!({"aud": "other", "AUD": "store"}),
            Some("AccessDenied"),
        ),
        (
            json!({}),
            json!({"groups": ["staff", "suspended"]}),
            Some("AccessDenied"),
        ),
    ] {
        let file = format!("\u{feff}{}\r\n", account.token(header.clone(), &claims));
        assert_eq!(account.log_in(&file).await.err(), code, "{header} {claims}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_policies_of_a_role_see_the_subject() {
    let account = Account::new().await;
    let own = format!("arn:aws:iam::*:group/${{{PROVIDER}:sub}}");
    account
        .give_role(json!({"Effect": "Allow", "Action": "*", "Resource": own}))
        .await;
    for (subject, code) in [
        ("target", None),
        ("other", Some("AccessDenied")),
        ("*", Some("AccessDenied")),
    ] {
        let token = account.token(json!({}), &json!({"sub": subject}));
        let session = account
            .credentials(&account.log_in(&token).await.unwrap())
            .await
            .unwrap();
        assert_eq!(
            account
                .ask(&session, "GetGroup&GroupName=target")
                .await
                .err(),
            code
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_policies_of_a_role_see_the_claims_that_fit_into_its_token() {
    let account = Account::new().await;
    let own = "arn:aws:iam::*:group/${jwt:nickname}";
    let own = json!({"Effect": "Allow", "Action": "*", "Resource": own});
    let guests = only_if("Deny", "jwt:groups", "guests");
    account.give_role(json!([own, guests])).await;
    let many = Vec::from_iter((0..1_000).map(|n| n.to_string()));
    for (nickname, groups, is_allowed) in [
        ("target", json!(["staff"]), true),
        ("other", json!(["staff"]), false),
        ("target", json!(["staff", "guests"]), false),
        ("target", json!(many), false),
    ] {
        let token = account.token(json!({}), &json!({"nickname": nickname, "groups": groups}));
        let reply = account.log_in(&token).await.unwrap();
        let session = account.credentials(&reply).await.unwrap();
        let outcome = account.ask(&session, "GetGroup&GroupName=target").await;
        assert_eq!(outcome.is_ok(), is_allowed, "{nickname}");
    }
}

#[tokio::test(start_paused = true)]
async fn whatever_a_limited_key_creates_shares_its_limit() {
    let account = Account::new().await;
    account.give_role(allow_all()).await;
    account
        .run(&format!(
            "AttachUserPolicy&UserName=target&PolicyArn={POLICY}"
        ))
        .await;
    let trust = trust(&[allow_all()]);
    account
        .run(&format!(
            "CreateRole&RoleName=free&AssumeRolePolicyDocument={trust}"
        ))
        .await;
    let (catalog, id) = (account.service.catalog(), &account.admin.id);
    let set_limit = async |requests| {
        let limit = ringfort_catalog::RateLimit {
            requests: Some(requests),
            bytes: None,
        };
        catalog.set_key_rate_limit(id, limit).await.unwrap();
        catalog.access_key(id).await.unwrap().unwrap()
    };
    let limited = set_limit(5).await;
    let mut replies = Vec::new();
    let mut obtain = async |reply: Outcome| {
        let reply = reply.unwrap();
        let key = account.credentials(&reply).await.unwrap();
        assert_eq!(key.shared_limit(), limited.shared_limit(), "{reply}");
        replies.push(reply);
        key
    };
    let for_user = "CreateAccessKey&UserName=target";
    let rotated = obtain(account.ask(&limited, "CreateAccessKey").await).await;
    obtain(account.ask(&rotated, "GetSessionToken").await).await;
    let user = obtain(account.ask(&rotated, for_user).await).await;
    let session = obtain(account.ask(&user, &assume()).await).await;

    // A provider's token needs no key, so the role keeps the limit.
    let token = account.token(json!({}), &json!({}));
    let update = format!("UpdateAssumeRolePolicy&RoleName=target&PolicyDocument={trust}");
    account.ask(&session, &update).await.unwrap();
    let person = obtain(account.log_in(&token).await).await;
    obtain(account.ask(&person, for_user).await).await;
    let create = format!("CreateRole&RoleName=new&AssumeRolePolicyDocument={trust}");
    account.ask(&person, &create).await.unwrap();
    let other = |name| assume().replace("role/target", &format!("role/{name}"));
    obtain(account.ask(&person, &other("new")).await).await;
    assert_eq!(
        account.ask(&person, &other("free")).await,
        Err("AccessDenied")
    );

    let lowered = set_limit(2).await.shared_limit();
    for reply in replies {
        let key = account.credentials(&reply).await.unwrap();
        assert_eq!(key.shared_limit(), lowered, "{reply}");
    }
}

impl Account {
    /// A key of the user `target`, who may assume every role. The account trusts itself with the role `next` too.
    async fn key_that_assumes(&self) -> Arc<AccessKey> {
        self.give_role(allow_all()).await;
        let trust = trust(&[allow_all()]);
        self.run(&format!(
            "CreateRole&RoleName=next&AssumeRolePolicyDocument={trust}"
        ))
        .await;
        self.run(
            "AttachRolePolicy&RoleName=next&PolicyArn=arn:aws:iam::aws:policy/AdministratorAccess",
        )
        .await;
        self.run(&format!(
            "AttachGroupPolicy&GroupName=target&PolicyArn={POLICY}"
        ))
        .await;
        self.run("AddUserToGroup&UserName=target&GroupName=target")
            .await;
        let key = self.run("CreateAccessKey&UserName=target").await;
        self.credentials(&key).await.unwrap()
    }

    /// Assumes a role with the credentials in a reply.
    async fn go_on(&self, reply: &str, role: &str, session: &str) -> String {
        let form =
            format!("AssumeRole&RoleArn=arn:aws:iam::root:role/{role}&RoleSessionName={session}");
        self.ask(&self.credentials(reply).await.unwrap(), &form)
            .await
            .unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_chain_of_sessions_ends_where_a_right_was_taken_away() {
    let set_trust = |role: &str, statements: &[Value]| {
        format!(
            "UpdateAssumeRolePolicy&RoleName={role}&PolicyDocument={}",
            trust(statements)
        )
    };
    let denial = document(json!({"Effect": "Deny", "Action": "sts:AssumeRole", "Resource": "*"}));
    let needs = |key, value| [only_if("Allow", key, value)];
    for (change, first_works, second_works) in [
        (
            "TagRole&RoleName=target&Tags.member.1.Key=a&Tags.member.1.Value=b".to_owned(),
            true,
            true,
        ),
        (
            "UpdateUser&UserName=target&NewUserName=renamed".to_owned(),
            true,
            true,
        ),
        (
            set_trust("target", &needs("sts:ExternalId", "agreed")),
            true,
            true,
        ),
        (
            set_trust("target", &needs("sts:RoleSessionName", "monday")),
            true,
            true,
        ),
        (
            set_trust("target", &needs("aws:SourceIp", "192.0.2.1")),
            true,
            true,
        ),
        (
            set_trust("target", &needs("sts:ExternalId", "another")),
            false,
            false,
        ),
        (
            set_trust("target", &needs("aws:SecureTransport", "true")),
            false,
            false,
        ),
        (
            "RemoveUserFromGroup&UserName=target&GroupName=target".to_owned(),
            false,
            false,
        ),
        (
            format!("DetachGroupPolicy&GroupName=target&PolicyArn={POLICY}"),
            false,
            false,
        ),
        (
            format!("PutUserPolicy&UserName=target&PolicyName=p&PolicyDocument={denial}"),
            false,
            false,
        ),
        (
            "DeleteRolePolicy&RoleName=target&PolicyName=p".to_owned(),
            true,
            false,
        ),
        (
            set_trust("next", &needs("aws:PrincipalTag/env", "test")),
            true,
            false,
        ),
    ] {
        let account = Account::new().await;
        let key = account.key_that_assumes().await;
        let first = account
            .ask(&key, &format!("{}&ExternalId=agreed", assume()))
            .await
            .unwrap();
        let second = account.go_on(&first, "next", "tuesday").await;
        account.run(&change).await;
        assert_eq!(
            account.credentials(&first).await.is_some(),
            first_works,
            "{change}"
        );
        assert_eq!(
            account.credentials(&second).await.is_some(),
            second_works,
            "{change}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn roles_that_assume_each_other_keep_short_tokens_and_end_with_the_first_right() {
    let account = Account::new().await;
    let key = account.key_that_assumes().await;
    let mut reply = account.ask(&key, &assume()).await.unwrap();
    for hour in 0..100 {
        let role = ["next", "target"][hour % 2];
        reply = account.go_on(&reply, role, &format!("hour{hour}")).await;
    }
    assert!(element(&reply, "SessionToken").len() < 1_500);
    account
        .run("RemoveUserFromGroup&UserName=target&GroupName=target")
        .await;
    assert!(account.credentials(&reply).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_session_from_a_token_ends_when_the_role_no_longer_trusts_its_claims() {
    let of = |claim: &str, value: &str| {
        let condition = json!({"ForAnyValue:StringEquals": {format!("{PROVIDER}:{claim}"): value}});
        json!({"Effect": "Allow", "Action": "*", "Condition": condition})
    };
    let many = Vec::from_iter((0..1_000).map(|n| n.to_string()));
    for (teams, later, works) in [
        (
            json!(["7"]),
            vec![of("teams", "7"), of("sub", "somebody")],
            true,
        ),
        (json!(["7"]), vec![of("sub", "target")], true),
        (json!(["7"]), vec![of("teams", "8")], false),
        (
            json!(["7"]),
            vec![
                of("teams", "7"),
                only_if("Deny", &format!("{PROVIDER}:rank"), "guest"),
            ],
            false,
        ),
        // These do not fit into the session's token.
        (json!(many), vec![of("teams", "7")], true),
        (json!(many), vec![of("teams", "none")], false),
    ] {
        let account = Account::new().await;
        account.set_trust(&trust(&[of("teams", "7")])).await;
        let token = account.token(json!({}), &json!({"teams": teams, "rank": "guest"}));
        let reply = account.log_in(&token).await.unwrap();
        account.set_trust(&trust(&later)).await;
        assert_eq!(
            account.credentials(&reply).await.is_some(),
            works,
            "{later:?}"
        );
    }
}
