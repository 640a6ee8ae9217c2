//! What requests to the IAM API may do.

use super::super::run;
use crate::IdentityService;
use crate::query_api::{QueryError, QueryParameters, QueryRequest, Reply};
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{AccessKey, IdentityKind, KeyTerms, NewIdentity, NewKey, Role, RoleTerms};
use std::sync::Arc;

const ALL: &str = r#"{"Effect": "Allow", "Action": "*", "Resource": "*"}"#;

fn document(statement: &str) -> String {
    format!(r#"{{"Version": "2012-10-17", "Statement": [{statement}]}}"#)
}

pub(super) fn service() -> Arc<IdentityService> {
    let catalog = ringfort_catalog::Catalog::new(OneNode::default().coordinator(), "us-east-1");
    IdentityService::new(catalog)
}

/// The key of a new user with a policy of this statement.
async fn key_of(
    service: &IdentityService,
    name: &str,
    statement: &str,
    terms: KeyTerms,
) -> AccessKey {
    let (catalog, whose) = (service.catalog(), ("root", IdentityKind::User, name));
    let new = NewIdentity {
        name: name.to_owned(),
        ..NewIdentity::default()
    };
    let made = catalog.create_identity("root", IdentityKind::User, new);
    made.await.unwrap();
    let own = document(statement);
    catalog.put_inline(whose, "own", &own).await.unwrap();
    let made = catalog.create_user_key("root", name, NewKey::drawn(Role::ByPolicy), terms);
    made.await.unwrap()
}

pub(super) fn call(
    service: &Arc<IdentityService>,
    key: Arc<AccessKey>,
    form: &str,
) -> QueryRequest {
    QueryRequest {
        service: Arc::clone(service),
        form: QueryParameters::parse(form.as_bytes()).unwrap(),
        key: Some(key),
        headers: Default::default(),
        origin: Default::default(),
        request_id: String::new(),
    }
}

/// What the IAM API answers to this form, signed with the key.
async fn ask(
    service: &Arc<IdentityService>,
    key: &AccessKey,
    form: &str,
) -> Result<Reply, QueryError> {
    let key = service.catalog().access_key(&key.id).await.unwrap();
    let call = call(service, key.unwrap(), form);
    run(call.form.get("Action").unwrap(), &call).await
}

async fn code(service: &Arc<IdentityService>, key: &AccessKey, form: &str) -> &'static str {
    let answered = ask(service, key, form).await;
    answered.err().map_or("", |error| error.code)
}

#[tokio::test(start_paused = true)]
async fn who_may_rename_itself_may_not_take_any_name_or_path() {
    let service = service();
    let own = r#"{"Effect": "Allow", "Action": "iam:*", "Resource": ["arn:aws:iam::*:user/${aws:username}", "arn:aws:iam::*:user/a-*"]}"#;
    let alice = key_of(&service, "alice", own, KeyTerms::default()).await;
    for (change, expected) in [
        ("NewUserName=backup", "AccessDenied"),
        ("NewPath=/admins/", "AccessDenied"),
        ("NewUserName=a-2&NewPath=/admins/", "AccessDenied"),
        ("NewPath=/", ""),
        ("NewUserName=a-2", ""),
    ] {
        let form = format!("Action=UpdateUser&UserName=alice&{change}");
        assert_eq!(code(&service, &alice, &form).await, expected, "{change}");
    }
    let users = service
        .catalog()
        .identities("root", IdentityKind::User)
        .await;
    let users = users.unwrap();
    assert_eq!(
        (users[0].name.as_str(), users[0].path.as_str()),
        ("a-2", "/")
    );
    let create = "Action=CreateGroup&GroupName=g";
    let ops = r#"{"Effect": "Allow", "Action": "iam:*", "Resource": "arn:aws:iam::*:group/g"}"#;
    let eve = key_of(&service, "eve", ops, KeyTerms::default()).await;
    assert_eq!(code(&service, &eve, create).await, "");
    let rename = "Action=UpdateGroup&GroupName=g&NewGroupName=h";
    assert_eq!(code(&service, &eve, rename).await, "AccessDenied");
}

#[tokio::test(start_paused = true)]
async fn conditions_see_the_tags_that_are_removed() {
    let service = service();
    // AWS's own example.
    let one = r#"{"Effect": "Allow", "Action": ["iam:TagUser", "iam:UntagUser"], "Resource": "*",
        "Condition": {"ForAllValues:StringEquals": {"aws:TagKeys": "Department"}}}"#;
    let not_owner = r#"{"Effect": "Allow", "Action": "iam:*", "Resource": "*"},
        {"Effect": "Deny", "Action": "iam:*", "Resource": "*",
        "Condition": {"ForAnyValue:StringEquals": {"aws:TagKeys": "owner"}}}"#;
    let alice = key_of(&service, "alice", one, KeyTerms::default()).await;
    let eve = key_of(&service, "eve", not_owner, KeyTerms::default()).await;
    let tags = ["owner", "Department"].map(|key| (key.to_owned(), "x".to_owned()));
    let set = service
        .catalog()
        .set_tags(("root", IdentityKind::User, "alice"), &tags, &[]);
    set.await.unwrap();
    let untag = "Action=UntagUser&UserName=alice&TagKeys.member.1";
    let tag = "Action=TagUser&UserName=alice&Tags.member.1.Value=y&Tags.member.1.Key";
    for (key, form, expected) in [
        (&alice, format!("{untag}=owner"), "AccessDenied"),
        (
            &alice,
            format!("{untag}=Department&TagKeys.member.2=owner"),
            "AccessDenied",
        ),
        (&eve, format!("{untag}=owner"), "AccessDenied"),
        // It would be the same tag.
        (&eve, format!("{untag}=OWNER"), "AccessDenied"),
        (&eve, format!("{tag}=OWNER"), "AccessDenied"),
        (&alice, format!("{tag}=Department"), ""),
        (&alice, format!("{untag}=Department"), ""),
    ] {
        assert_eq!(code(&service, key, &form).await, expected, "{form}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_is_limited_cannot_make_one_that_is_not() {
    let service = service();
    let (catalog, later) = (service.catalog(), Some(u64::MAX));
    let ends = KeyTerms {
        expires_ms: later,
        ..KeyTerms::default()
    };
    let is_narrowed = KeyTerms {
        policy: Some(document(ALL)),
        ..KeyTerms::default()
    };
    let admin = |terms| catalog.create_key_with(NewKey::drawn(Role::Admin), terms);
    let keys = [
        admin(ends.clone()).await.unwrap(),
        admin(is_narrowed.clone()).await.unwrap(),
        key_of(&service, "alice", ALL, ends).await,
        key_of(&service, "bob", ALL, is_narrowed).await,
    ];
    for key in &keys {
        let form = "Action=CreateUser&UserName=new";
        assert_eq!(code(&service, key, form).await, "AccessDenied");
        let form = "Action=CreateAccessKey&UserName=alice";
        assert_eq!(code(&service, key, form).await, "AccessDenied");
        assert_eq!(code(&service, key, "Action=ListUsers").await, "");
        assert_eq!(code(&service, key, "Action=GetUser&UserName=bob").await, "");
    }
    let plain = admin(KeyTerms::default()).await.unwrap();
    let form = "Action=CreateUser&UserName=new";
    assert_eq!(code(&service, &plain, form).await, "");
}

#[tokio::test(start_paused = true)]
async fn who_has_a_policy_is_told_by_kind_and_path() {
    let service = service();
    let admin = NewKey::drawn(Role::Admin);
    let admin = service.catalog().create_key(admin).await.unwrap();
    let policy = "PolicyArn=arn:aws:iam::aws:policy/ReadOnlyAccess";
    for form in [
        "Action=CreateUser&UserName=alice&Path=/x/",
        "Action=CreateGroup&GroupName=ops",
        &format!("Action=AttachUserPolicy&UserName=alice&{policy}"),
        &format!("Action=AttachGroupPolicy&GroupName=ops&{policy}"),
    ] {
        assert_eq!(code(&service, &admin, form).await, "", "{form}");
    }
    for (filter, has_user, has_group) in [
        ("", true, true),
        ("&EntityFilter=User", true, false),
        ("&EntityFilter=Group", false, true),
        ("&EntityFilter=Role", false, false),
        ("&PathPrefix=/x/", true, false),
        ("&PolicyUsageFilter=PermissionsBoundary", false, false),
    ] {
        let form = format!("Action=ListEntitiesForPolicy&{policy}{filter}");
        let told = format!("{:?}", ask(&service, &admin, &form).await.unwrap());
        let told = (told.contains("alice"), told.contains("ops"));
        assert_eq!(told, (has_user, has_group), "{filter}");
    }
    let form = format!("Action=ListEntitiesForPolicy&{policy}&EntityFilter=x");
    assert_eq!(code(&service, &admin, &form).await, "ValidationError");
}

#[tokio::test(start_paused = true)]
async fn who_may_not_tag_cannot_make_anything_with_tags() {
    let service = service();
    let makes = r#"{"Effect": "Allow", "Action": "iam:Create*", "Resource": "*"}"#;
    let both = r#"{"Effect": "Allow", "Action": ["iam:Create*", "iam:Tag*"], "Resource": "*"}"#;
    let desk = key_of(&service, "desk", makes, KeyTerms::default()).await;
    let lead = key_of(&service, "lead", both, KeyTerms::default()).await;
    let trust = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}"#;
    let all = document(ALL);
    for form in [
        "Action=CreateUser&UserName=new".to_owned(),
        format!("Action=CreateRole&RoleName=new&AssumeRolePolicyDocument={trust}"),
        format!("Action=CreatePolicy&PolicyName=new&PolicyDocument={all}"),
    ] {
        let tagged = format!("{form}&Tags.member.1.Key=team&Tags.member.1.Value=finance");
        assert_eq!(code(&service, &desk, &tagged).await, "AccessDenied");
        assert_eq!(code(&service, &lead, &tagged).await, "", "{form}");
        let plain = form.replace("=new", "=other");
        assert_eq!(code(&service, &desk, &plain).await, "", "{form}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_user_gets_the_name_by_which_policies_mean_a_key() {
    let service = service();
    let catalog = service.catalog();
    let named = |name: &str, owner: Option<&str>| NewKey {
        name: name.to_owned(),
        owner: owner.map(str::to_owned),
        ..NewKey::drawn(Role::Admin)
    };
    let admin = catalog.create_key(named("", None)).await.unwrap();
    catalog.create_key(named("backup", None)).await.unwrap();
    let other = catalog.create_key(named("theirs", Some("other"))).await;
    other.unwrap();
    let create = |name: &str| format!("Action=CreateUser&UserName={name}");
    let rename = |name: &str| format!("Action=UpdateUser&UserName=theirs&NewUserName={name}");
    let taken = "EntityAlreadyExists";
    for (form, expected) in [
        (create("backup"), taken),
        (create(&admin.id), taken),
        (create("theirs"), ""),
        (rename("backup"), taken),
        (rename("ours"), ""),
        // Keys of users are theirs.
        ("Action=CreateAccessKey&UserName=ours".to_owned(), ""),
        ("Action=UpdateUser&UserName=ours&NewPath=/x/".to_owned(), ""),
        ("Action=CreateGroup&GroupName=backup".to_owned(), ""),
    ] {
        assert_eq!(code(&service, &admin, &form).await, expected, "{form}");
    }
}

/// The session that these credentials get of the role; an error's code where they get none.
async fn assume(
    service: &Arc<IdentityService>,
    key: &Arc<AccessKey>,
    action: &str,
) -> Result<Arc<AccessKey>, &'static str> {
    let form = format!(
        "Action={action}&RoleArn=arn:aws:iam::{}:role/r&RoleSessionName=monday",
        ringfort_policy::account_id("root")
    );
    let call = call(service, Arc::clone(key), &form);
    let reply = crate::sts::run(action, &call).await;
    let reply = format!("{:?}", reply.map_err(|error| error.code)?);
    let text = |name: &str| {
        let (_, rest) = reply.split_once(&format!("<{name}>")).unwrap();
        rest.split_once('<').unwrap().0.to_owned()
    };
    let (id, token) = (text("AccessKeyId"), text("SessionToken"));
    let session = crate::sts::signer(service, &id, Some(&token)).await;
    Ok(session.unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_key_that_is_limited_stays_so_by_way_of_roles() {
    let service = service();
    let catalog = service.catalog();
    let new = NewIdentity {
        name: "r".to_owned(),
        ..NewIdentity::default()
    };
    let terms = RoleTerms {
        trust: document(
            r#"{"Effect": "Allow", "Principal": {"AWS": "root"}, "Action": "sts:AssumeRole"}"#,
        ),
        session_max_s: 3_600,
        description: String::new(),
    };
    let all = vec![("all".to_owned(), document(ALL))];
    catalog
        .create_role("root", new, terms, all, None)
        .await
        .unwrap();
    let admin = async |terms| {
        let made = catalog.create_key_with(NewKey::drawn(Role::Admin), terms);
        Arc::new(made.await.unwrap())
    };
    let form = "Action=CreateUser&UserName=new";
    let make = async |key: &Arc<AccessKey>| {
        let made = run("CreateUser", &call(&service, Arc::clone(key), form)).await;
        made.err().map_or("", |error| error.code)
    };
    let now_ms = service.now_ms();
    let ends = KeyTerms {
        expires_ms: Some(now_ms + 1_800_000),
        ..KeyTerms::default()
    };
    let (ending, plain) = (admin(ends).await, admin(KeyTerms::default()).await);
    let of_token = assume(&service, &plain, "GetSessionToken").await.unwrap();
    for key in [&ending, &of_token] {
        let once = assume(&service, key, "AssumeRole").await.unwrap();
        let twice = assume(&service, &once, "AssumeRole").await.unwrap();
        assert_eq!(
            (make(&once).await, make(&twice).await),
            ("AccessDenied", "AccessDenied")
        );
        let end = |key: &AccessKey| key.session.as_ref().unwrap().expires_ms;
        assert!(end(&twice) <= end(&once));
    }
    let narrowed = KeyTerms {
        policy: Some(document(ALL)),
        ..KeyTerms::default()
    };
    let refused = assume(&service, &admin(narrowed).await, "AssumeRole").await;
    assert_eq!(refused.err(), Some("AccessDenied"));
    let session = assume(&service, &plain, "AssumeRole").await.unwrap();
    let who = run(
        "GetUser",
        &call(&service, Arc::clone(&session), "Action=GetUser"),
    )
    .await;
    assert_eq!(who.err().unwrap().code, "ValidationError");
    assert_eq!(make(&session).await, "");
}

/// A form that suits every action on the user, group, role or policy `x`.
fn form_for_x(action: &str, kind: &str) -> String {
    let trust = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}"#;
    let text = match action {
        "UpdateAssumeRolePolicy" => trust.to_owned(),
        _ => document(ALL),
    };
    let policy = match kind {
        "Policy" => "root:policy/x",
        _ => "aws:policy/AdministratorAccess",
    };
    format!(
        "Action={action}&UserName=x&GroupName=x&RoleName=x&PolicyName=x&PolicyArn=arn:aws:iam::{policy}&PolicyDocument={text}\
         &AssumeRolePolicyDocument={trust}&Description=new&NewPath=/new/&VersionId=v1&AccessKeyId=none"
    )
}

#[tokio::test(start_paused = true)]
async fn no_change_reaches_the_successor_of_what_it_was_authorized_for() {
    for (action, parameters, _) in super::super::ACTIONS {
        let kind = match parameters.first().copied() {
            _ if action.starts_with("Get") || action.starts_with("List") => continue,
            Some("UserName") => "User",
            Some("GroupName") => "Group",
            Some("RoleName") => "Role",
            Some("PolicyArn") => "Policy",
            _ => continue,
        };
        let node = OneNode::default();
        let [one, other] = [(); 2].map(|()| IdentityService::new(node.catalog()));
        let admin = one.catalog().create_key(NewKey::drawn(Role::Admin));
        let admin = admin.await.unwrap();
        for create in ["CreateUser", "CreateGroup", "CreateRole", "CreatePolicy"] {
            assert_eq!(code(&one, &admin, &form_for_x(create, kind)).await, "");
        }
        let rival = admin.clone();
        let replace = async move {
            let mut steps = vec![format!("Delete{kind}"), format!("Create{kind}")];
            if kind != "Policy" {
                steps.extend([format!("Put{kind}Policy"), format!("Attach{kind}Policy")]);
            }
            for step in steps {
                assert_eq!(code(&other, &rival, &form_for_x(&step, kind)).await, "");
            }
        };
        // The first read only corrects the name's spelling. The second is authorized.
        let register = format!("identity/root/{}/x", kind.to_lowercase());
        let same_node = node.clone();
        node.after_read(&register.clone(), async move {
            same_node.after_read(&register, replace);
        });
        let answer = code(&one, &admin, &form_for_x(action, kind)).await;
        assert!(node.was_interrupted(), "{action}");
        assert_eq!(answer, "NoSuchEntity", "{action}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_deletion_fails_until_every_gateway_can_know() {
    let node = OneNode::default();
    let service = IdentityService::new(node.catalog());
    let admin = key_of(&service, "admin", ALL, KeyTerms::default()).await;
    for form in [
        "Action=DeleteRole&RoleName=gone",
        "Action=DeleteUser&UserName=gone",
        "Action=DeleteGroup&GroupName=gone",
        "Action=UpdateUser&UserName=gone&NewUserName=new",
        "Action=DeletePolicy&PolicyArn=arn:aws:iam::root:policy/gone",
    ] {
        node.hold(Some("epoch/access-keys"));
        let failed = code(&service, &admin, form).await;
        assert!(!["", "NoSuchEntity"].contains(&failed), "{form}");
        node.hold(None);
        assert_eq!(code(&service, &admin, form).await, "NoSuchEntity");
    }
}

#[tokio::test(start_paused = true)]
async fn a_forced_deletion_needs_the_rights_of_its_steps_and_is_whole_or_refused() {
    let service = service();
    let admin = key_of(&service, "admin", ALL, KeyTerms::default()).await;
    let deletes =
        r#"{"Effect": "Allow", "Action": ["iam:DeleteGroup", "iam:DeleteUser"], "Resource": "*"}"#;
    let weak = key_of(&service, "weak", deletes, KeyTerms::default()).await;
    key_of(&service, "x", ALL, KeyTerms::default()).await;
    for action in ["CreateGroup", "AddUserToGroup", "AttachGroupPolicy"] {
        assert_eq!(code(&service, &admin, &form_for_x(action, "")).await, "");
    }
    for (kind, stored) in [("Group", IdentityKind::Group), ("User", IdentityKind::User)] {
        let plain = format!("Action=Delete{kind}&{kind}Name=x");
        let forced = format!("{plain}&Force=true");
        let read = async || service.catalog().identity("root", stored, "x").await.ok();
        let before = read().await;
        assert_eq!(code(&service, &admin, &plain).await, "DeleteConflict");
        assert_eq!(code(&service, &weak, &forced).await, "AccessDenied");
        assert!(before.is_some() && read().await == before);
        assert_eq!(code(&service, &admin, &forced).await, "");
        assert!(read().await.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_is_written_only_over_the_document_that_its_client_has_seen() {
    let service = service();
    let admin = key_of(&service, "admin", ALL, KeyTerms::default()).await;
    for action in ["CreateUser", "CreateRole", "CreatePolicy", "PutUserPolicy"] {
        assert_eq!(
            code(&service, &admin, &form_for_x(action, "Policy")).await,
            ""
        );
    }
    for action in [
        "PutUserPolicy",
        "CreatePolicyVersion",
        "UpdateAssumeRolePolicy",
    ] {
        let form = form_for_x(action, "Policy");
        let stored = QueryParameters::parse(form.as_bytes()).unwrap();
        let stored = stored.get("PolicyDocument").unwrap();
        for (seen, expected) in [
            ("", "EntityAlreadyExists"),
            ("{}", "EntityAlreadyExists"),
            (stored, ""),
        ] {
            let form = format!("{form}&Replaces={seen}");
            assert_eq!(code(&service, &admin, &form).await, expected, "{form}");
        }
    }
}
