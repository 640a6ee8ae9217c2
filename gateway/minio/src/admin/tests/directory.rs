//! `mc idp ldap`. `compat-tests/faults/test_minio_ldap.py` compares its effects with a real MinIO's.

use super::*;
use ringfort_catalog::{GroupLink, Identity};

const ATTACH: &str = "idp/ldap/policy/attach";
const DETACH: &str = "idp/ldap/policy/detach";
const ADD_KEY: &str = "idp/ldap/add-service-account";
const STAFF: &str = "cn=staff,dc=example";
const BOB: &str = "uid=bob,dc=example";

impl Store {
    /// `bob` and `eve` are in `staff`.
    async fn with_people() -> Self {
        let store = Self::new().await;
        store.directory.add("bob", &[STAFF]);
        store.directory.add("eve", &[STAFF]);
        store.admin.people.check().await.unwrap();
        store
    }

    async fn send(&self, key: &AccessKey, call: &str, body: Value) -> u16 {
        let body = cipher::encrypt(&key.secret, [0; _], body.to_string().as_bytes());
        self.call(key, call, body.unwrap()).await
    }

    async fn associate(&self, call: &str, policy: &str, kind: &str, name: &str) -> u16 {
        let body = json!({"policies": [policy], kind: name});
        self.send(&self.root, call, body).await
    }

    async fn add_key(&self, key: &AccessKey, user: &str, id: &str) -> u16 {
        let body = json!({"targetUser": user, "accessKey": id, "secretKey": "secret123"});
        self.send(key, ADD_KEY, body).await
    }

    async fn all(&self, kind: IdentityKind) -> Vec<Identity> {
        self.catalog.identities("root", kind).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn policies_reach_people_through_any_spelling_of_a_name() {
    let store = Store::with_people().await;
    assert_eq!(
        store.associate(ATTACH, "misspelt", "group", STAFF).await,
        404
    );
    assert_eq!(
        store
            .associate(ATTACH, "readonly", "group", "cn=x,dc=other")
            .await,
        404
    );
    assert_eq!(
        store.associate(ATTACH, "readonly", "user", "ann").await,
        404
    );
    assert!(store.all(IdentityKind::Group).await.is_empty());

    assert_eq!(
        store
            .associate(ATTACH, "readonly", "group", "CN=Staff, dc=example")
            .await,
        200
    );
    assert_eq!(
        store.associate(ATTACH, "readonly", "group", STAFF).await,
        400
    );
    assert_eq!(
        store.associate(ATTACH, "writeonly", "user", "BOB").await,
        200
    );
    assert_eq!(store.add_key(&store.root, BOB, "bob").await, 200);
    assert!(store.allows("bob", "s3:GetObject").await && store.allows("bob", "s3:PutObject").await);
    assert_eq!(
        store
            .call(&store.root, "info-access-key?accessKey=bob", Vec::new())
            .await,
        200
    );

    let questions = store.directory.questions();
    assert_eq!(store.associate(DETACH, "writeonly", "user", BOB).await, 200);
    assert_eq!(
        store.associate(DETACH, "readonly", "group", STAFF).await,
        200
    );
    assert_eq!(
        store.associate(DETACH, "readonly", "group", STAFF).await,
        400
    );
    assert!(
        !store.allows("bob", "s3:GetObject").await && !store.allows("bob", "s3:PutObject").await
    );
    assert_eq!(store.directory.questions(), questions);

    // As `mc admin policy set` did it.
    store.change("set-user-or-group-policy?isGroup=true&userOrGroup=cn%3Dstaff%2Cdc%3Dexample&policyName=readwrite").await;
    assert!(store.allows("bob", "s3:PutObject").await);
    assert_eq!(store.all(IdentityKind::Group).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_group_with_other_members_is_not_taken_for_the_directorys() {
    for has_other_link in [false, true] {
        let store = Store::with_people().await;
        assert_eq!(
            store.associate(ATTACH, "readonly", "group", STAFF).await,
            200
        );
        let group = store.all(IdentityKind::Group).await.remove(0);
        if has_other_link {
            let link =
                |links: &mut Vec<GroupLink>| links.push(GroupLink::Claim("guests".to_owned()));
            store.catalog.edit_group_links(&group, &link).await.unwrap();
        } else {
            store
                .catalog
                .set_membership("root", "ann", "staff", true)
                .await
                .unwrap();
        }
        assert_eq!(
            store.associate(ATTACH, "writeonly", "group", STAFF).await,
            200
        );
        assert_eq!(
            store.associate(DETACH, "readonly", "group", STAFF).await,
            400
        );
        let groups = store.all(IdentityKind::Group).await;
        assert_eq!((groups.len(), &groups[0].attached), (2, &group.attached));
    }
}

#[tokio::test(start_paused = true)]
async fn the_directory_is_asked_only_for_an_entitled_caller_of_its_account() {
    let store = Store::with_people().await;
    store.give_ann("readonly").await;
    let all_but = |action: &str| {
        let denial = json!({"Effect": "Deny", "Action": action, "Resource": "*"}).to_string();
        with_policies(
            "root",
            &[
                r#"{"Effect": "Allow", "Action": "*", "Resource": "*"}"#,
                &denial,
            ],
            &[],
        )
    };
    let questions = store.directory.questions();
    let (group, user) = (
        json!({"policies": ["readonly"], "group": STAFF}),
        json!({"policies": ["readonly"], "user": BOB}),
    );
    for (key, body) in [
        (all_but("iam:CreateGroup"), &group),
        (all_but("iam:AddUserToGroup"), &group),
        (all_but("iam:AttachGroupPolicy"), &group),
        (all_but("iam:AttachUserPolicy"), &user),
        (key("tenant", Role::Admin, None), &group),
        (key("tenant", Role::Admin, None), &user),
    ] {
        assert_eq!(store.send(&key, ATTACH, body.clone()).await, 403, "{body}");
    }
    assert_eq!(store.directory.questions(), questions);

    let key = all_but("iam:CreateUser");
    assert_eq!(store.send(&key, ATTACH, user.clone()).await, 403);
    assert_eq!(store.add_key(&key, "bob", "of-bob").await, 403);
    assert_eq!(store.all(IdentityKind::User).await.len(), 1);
    store.admin.people.enrol(BOB).await.unwrap();
    assert_eq!(store.send(&key, ATTACH, user).await, 200);
}

#[tokio::test(start_paused = true)]
async fn a_person_manages_only_their_own_keys() {
    let store = Store::with_people().await;
    assert_eq!(store.add_key(&store.root, "", "of-root").await, 404);
    assert_eq!(store.add_key(&store.root, "bob", "of-bob").await, 200);
    assert_eq!(store.add_key(&store.root, "eve", "of-eve").await, 200);
    let bob = store.catalog.access_key("of-bob").await.unwrap().unwrap();
    let questions = store.directory.questions();
    for (user, id, status) in [
        ("", "first", 200),
        (BOB, "second", 200),
        ("eve", "third", 403),
        ("nobody", "third", 403),
    ] {
        assert_eq!(store.add_key(&bob, user, id).await, status, "{user}");
    }
    for (call, status) in [
        ("idp/ldap/list-access-keys?userDN=bob", 200),
        ("idp/ldap/list-access-keys?userDN=eve", 403),
        ("idp/ldap/list-access-keys?userDN=nobody", 403),
        ("idp/ldap/list-access-keys-bulk?listType=all&all=true", 403),
        (
            "idp/ldap/list-access-keys-bulk?listType=all&userDNs=bob&userDNs=eve",
            403,
        ),
        ("delete-service-account?accessKey=of-eve", 403),
        ("delete-service-account?accessKey=second", 204),
    ] {
        assert_eq!(store.call(&bob, call, Vec::new()).await, status, "{call}");
    }
    assert_eq!(store.directory.questions(), questions);
}

#[test]
fn a_provider_cannot_be_configured_by_a_client() {
    for path in [
        "admin/v3/idp-config/ldap/_",
        "admin/v3/idp-config/openid/login",
    ] {
        let refusal = Route::find(&http::Method::PUT, path).err().unwrap();
        assert!(refusal.message.contains("--ldap-url or --oidc-issuer"));
    }
}
