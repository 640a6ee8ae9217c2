//! Sign-ins and checks through STS and IAM, against a directory in memory and a clock that the tests move.

mod claims;
mod directory;
mod follower;
mod ldap;
mod openid;
mod sessions;

use super::*;
use crate::authorization::identity::may_administer;
use crate::dispatch::{action_of, dispatch};
use crate::oidc::{Providers, encode_form};
use crate::query_api::{QueryParameters, QueryRequest};
use crate::{IdentityService, sts};
use directory::FakeDirectory;
use ringfort_catalog::testing::{OneNode, layout};
use ringfort_catalog::{AccessKey, IdentityKind, NewIdentity};
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_policy::Request;
use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;
use ringfort_s3::sigv4::Service;
use ringfort_wire::environment::{Environment, OsEntropy, WallClock};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, advance};

const ISSUER: &str = "http://localhost/realm";
const STAFF: &str = "cn=staff,dc=example";
const INTERNS: &str = "cn=interns,dc=example";
const HOUR: Duration = Duration::from_secs(3_600);

/// A reply as text, or an error's code.
type Outcome = Result<String, &'static str>;

struct PausedClock(Instant);

impl WallClock for PausedClock {
    fn now_ms(&self) -> u64 {
        // It stays in the past, because the node refuses times that are ahead of the system's.
        1_600_000_000_000 + config::millis(self.0.elapsed())
    }
}

#[derive(Default)]
struct Site {
    is_following: AtomicBool,
}

impl Hooks for Site {
    fn is_following(&self) -> BoxFuture<'_, Result<bool, CatalogError>> {
        ready(Ok(self.is_following.load(Ordering::SeqCst))).boxed()
    }

    fn create_built_in<'a>(
        &'a self,
        account: &'a str,
        policy: &'a str,
    ) -> BoxFuture<'a, Result<bool, IdentityError>> {
        NoHooks.create_built_in(account, policy)
    }
}

/// A gateway with both providers. `staff` may do everything with S3, and `interns` may not read `secret`.
struct Company {
    node: OneNode,
    layout: watch::Sender<Option<Arc<Layout>>>,
    service: Arc<IdentityService>,
    directory: Arc<FakeDirectory>,
    site: Arc<Site>,
    _stop: watch::Sender<bool>,
}

fn policy(effect: &str, action: &str, resource: &str) -> String {
    let statement = json!({"Effect": effect, "Action": action, "Resource": resource});
    json!({"Version": "2012-10-17", "Statement": statement}).to_string()
}

fn element<'a>(reply: &'a str, name: &str) -> &'a str {
    let (_, rest) = reply.split_once(&format!("<{name}>")).unwrap();
    rest.split_once('<').unwrap().0
}

impl Company {
    async fn new() -> Self {
        Self::with_people_in("root").await
    }

    async fn with_people_in(account: &str) -> Self {
        Self::with(account, false).await
    }

    async fn with(account: &str, has_minio_names: bool) -> Self {
        let (node, directory) = (OneNode::default(), Arc::new(FakeDirectory::default()));
        let (layout, known) = watch::channel(Some(Arc::new(layout(Level::NEWEST))));
        let environment =
            Environment::new(Arc::new(PausedClock(Instant::now())), Arc::new(OsEntropy));
        let options = CoordinatorOptions::default();
        let coordinator = Coordinator::new(Arc::new(node.clone()), known, environment, options);
        let catalog = Catalog::new(Arc::new(coordinator), "us-east-1");
        // Without this job, nothing would be cached.
        let ((stop, stopped), watcher) = (watch::channel(false), catalog.clone());
        tokio::spawn(async move { watcher.watch_keys(stopped).await });

        let config = PeopleConfig {
            ldap: Some(LdapPeople {
                directory: directory.clone(),
                check_every: LdapPeople::CHECK_EVERY,
                keys_last: HOUR,
            }),
            openid: Some(OpenIdPeople {
                issuer: ISSUER.parse().unwrap(),
                audience: "store".to_owned(),
                groups_claim: Some("groups".to_owned()),
                policy_claim: Some("policy".to_owned()),
                has_minio_names,
                scopes: Vec::new(),
                keys_last: HOUR,
            }),
            account: account.to_owned(),
        };
        let audiences = ["store".to_owned(), "ci".to_owned()];
        let providers = Providers::new(&[ISSUER.parse().unwrap()], &audiences);
        let site = Arc::new(Site::default());
        let people = People::new(catalog.clone(), config, site.clone());
        let company = Self {
            service: IdentityService::with_providers(catalog, providers, people, None),
            node,
            layout,
            directory,
            site,
            _stop: stop,
        };
        company
            .link("staff", STAFF, &policy("Allow", "s3:*", "*"))
            .await;
        let denial = policy("Deny", "s3:*", "arn:aws:s3:::secret");
        company.link("interns", INTERNS, &denial).await;
        company.directory.add("ann", &[STAFF]);
        company.check().await;
        company
    }

    fn catalog(&self) -> &Catalog {
        self.service.catalog()
    }

    /// Creates a group with this policy, linked to a DN and to the claim value that equals its name.
    async fn link(&self, name: &str, dn: &str, document: &str) {
        let (catalog, kind) = (self.catalog(), IdentityKind::Group);
        let new = NewIdentity {
            name: name.to_owned(),
            ..NewIdentity::default()
        };
        let group = catalog.create_identity("root", kind, new).await.unwrap();
        catalog
            .put_inline(("root", kind, name), "p", document)
            .await
            .unwrap();
        let links = [format!("ldap:{dn}"), format!("oidc:{name}")];
        let link = |all: &mut Vec<_>| {
            all.extend(
                links
                    .iter()
                    .map(|it| it.parse::<ringfort_catalog::GroupLink>().unwrap()),
            )
        };
        catalog.edit_group_links(&group, &link).await.unwrap();
        catalog.settle_keys().await.unwrap();
    }

    async fn check(&self) {
        assert_eq!(self.service.people.check().await, Ok(None));
    }

    async fn user_names(&self) -> Vec<String> {
        let users = self.catalog().identities("root", IdentityKind::User).await;
        users.unwrap().into_iter().map(|it| it.name).collect()
    }

    fn request(&self, key: Option<Arc<AccessKey>>, form: &[(&str, &str)]) -> QueryRequest {
        QueryRequest {
            service: Arc::clone(&self.service),
            form: QueryParameters::parse(encode_form(form).as_bytes()).unwrap(),
            key,
            headers: Default::default(),
            origin: Default::default(),
            request_id: String::new(),
        }
    }

    /// Sends a request with the credentials in an earlier reply, or with none.
    async fn send(&self, signer: Option<&str>, form: &[(&str, &str)]) -> Outcome {
        let key = match signer {
            Some(reply) => Some(
                self.credentials(reply)
                    .await
                    .ok_or("InvalidClientTokenId")?,
            ),
            None => None,
        };
        let call = self.request(key, form);
        let mut services = [Service::Iam, Service::Sts].into_iter();
        let found = services.find_map(|it| Some((it, action_of(it, &call.form)?)));
        let (service, action) = found.unwrap();
        let reply = Box::pin(dispatch(service, action, &call)).await;
        reply.map(|it| format!("{it:?}")).map_err(|it| it.code)
    }

    async fn sign_in_with(&self, login: &str, password: &str, more: &[(&str, &str)]) -> Outcome {
        let form = [
            ("Action", "AssumeRoleWithLDAPIdentity"),
            ("LDAPUsername", login),
            ("LDAPPassword", password),
        ];
        self.send(None, &[&form, more].concat()).await
    }

    async fn sign_in(&self, login: &str) -> Outcome {
        self.sign_in_with(login, directory::PASSWORD, &[]).await
    }

    /// A token that is issued now. `claims` replace the usual ones, and a null removes one.
    fn token(&self, claims: Value) -> String {
        let now_s = self.service.now_ms() / 1_000;
        let mut all = json!({"iss": ISSUER, "aud": "store", "sub": "1", "iat": now_s, "exp": u32::MAX, "groups": ["staff"], "policy": []});
        let object = all.as_object_mut().unwrap();
        object.extend(claims.as_object().unwrap().clone());
        object.retain(|_, value| !value.is_null());
        let providers = &self.service.oidc_providers;
        providers.sign_for_test(&json!({"alg": "ES256"}), &all)
    }

    async fn present(&self, claims: Value) -> Outcome {
        let token = self.token(claims);
        let form = [
            ("Action", "AssumeRoleWithWebIdentity"),
            ("WebIdentityToken", &token),
        ];
        self.send(None, &form).await
    }

    async fn create_key(&self, session: &str) -> Outcome {
        self.send(Some(session), &[("Action", "CreateAccessKey")])
            .await
    }

    /// Signs in by LDAP, and creates a key.
    async fn key_of(&self, login: &str) -> String {
        let session = self.sign_in(login).await.unwrap();
        self.create_key(&session).await.unwrap()
    }

    /// The access key or session in a reply; `None`: it does not work.
    async fn credentials(&self, reply: &str) -> Option<Arc<AccessKey>> {
        let token = reply
            .contains("<SessionToken>")
            .then(|| element(reply, "SessionToken"));
        let signer = sts::signer(&self.service, element(reply, "AccessKeyId"), token);
        Box::pin(signer).await.ok()
    }

    async fn works(&self, reply: &str) -> bool {
        self.credentials(reply).await.is_some()
    }

    /// Whether the credentials in a reply may read this resource.
    async fn reads(&self, reply: &str, resource: &str) -> bool {
        let Some(key) = self.credentials(reply).await else {
            return false;
        };
        let request = Request {
            caller: None,
            action: "s3:GetObject",
            resource: &format!("arn:aws:s3:::{resource}"),
            context: &self.request(None, &[]).context(Some(&key), "root", &[]),
        };
        may_administer(&key, &request)
    }
}
