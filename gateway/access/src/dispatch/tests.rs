//! Requests to IAM and STS, against an account that has one of everything.

mod identities;
mod sessions;
mod variations;

use super::*;
use crate::IdentityService;
use http::HeaderMap;
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{AccessKey, NewKey, Role};
use serde_json::{Value, json};
use std::sync::Arc;

const PROVIDER: &str = "localhost/realm";
const ROLE: &str = "arn:aws:iam::root:role/target";
const POLICY: &str = "arn:aws:iam::root:policy/target";
const READ_ONLY: &str = "arn:aws:iam::aws:policy/ReadOnlyAccess";

/// A reply as text, or an error's code.
type Outcome = Result<String, &'static str>;

fn document(statements: Value) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

fn allow_all() -> Value {
    json!({"Effect": "Allow", "Action": "*", "Resource": "*"})
}

/// A trust policy for the account and the provider, with the effects and conditions of these statements.
fn trust(statements: &[Value]) -> String {
    let mut statements = statements.to_vec();
    for statement in &mut statements {
        statement.as_object_mut().unwrap().remove("Resource");
        statement["Principal"] = json!({"AWS": "root", "Federated": PROVIDER});
    }
    document(statements.into())
}

fn only_if(effect: &str, key: &str, value: &str) -> Value {
    json!({"Effect": effect, "Action": "*", "Resource": "*", "Condition": {"StringEquals": {key: value}}})
}

fn element<'a>(reply: &'a str, name: &str) -> &'a str {
    let (_, rest) = reply.split_once(&format!("<{name}>")).unwrap();
    rest.split_once('<').unwrap().0
}

struct Account {
    service: Arc<IdentityService>,
    admin: Arc<AccessKey>,
}

impl Account {
    /// An account with a user, a group, a role and a policy named `target`.
    async fn new() -> Self {
        let issuers = [format!("http://{PROVIDER}/").parse().unwrap()];
        let audiences = ["other".to_owned(), "store".to_owned()];
        let catalog = OneNode::default().catalog();
        let providers = crate::oidc::Providers::new(&issuers, &audiences);
        let people = crate::people::People::off(catalog.clone());
        let service = IdentityService::with_providers(catalog, providers, people, None);
        let admin = service
            .catalog()
            .create_key(NewKey::drawn(Role::Admin))
            .await
            .unwrap();
        let account = Self {
            service,
            admin: Arc::new(admin),
        };
        let (all, trust) = (document(allow_all()), trust(&[allow_all()]));
        let tag = "Tags.member.1.Key=env&Tags.member.1.Value=prod";
        for form in [
            format!("CreateUser&UserName=target&Path=/team/&{tag}"),
            "CreateGroup&GroupName=target".to_owned(),
            format!("CreateRole&RoleName=target&AssumeRolePolicyDocument={trust}&{tag}"),
            format!("CreatePolicy&PolicyName=target&PolicyDocument={all}"),
        ] {
            account.run(&form).await;
        }
        account
    }

    /// `form` begins with the action's name.
    async fn send(&self, key: Option<&Arc<AccessKey>>, form: &str, headers: HeaderMap) -> Outcome {
        let form = QueryParameters::parse(format!("Action={form}").as_bytes())
            .map_err(|error| error.code)?;
        let mut services = [Service::Iam, Service::Sts].into_iter();
        let (service, action) = services
            .find_map(|it| Some((it, action_of(it, &form)?)))
            .ok_or("InvalidAction")?;
        let call = QueryRequest {
            service: Arc::clone(&self.service),
            form,
            key: key.cloned(),
            headers,
            origin: Default::default(),
            request_id: String::new(),
        };
        let reply = Box::pin(dispatch(service, action, &call)).await;
        reply
            .map(|reply| format!("{reply:?}"))
            .map_err(|error| error.code)
    }

    async fn ask(&self, key: &Arc<AccessKey>, form: &str) -> Outcome {
        self.send(Some(key), form, HeaderMap::new()).await
    }

    /// An administrator's request, which must succeed.
    async fn run(&self, form: &str) -> String {
        self.ask(&self.admin, form)
            .await
            .unwrap_or_else(|code| panic!("{code}: {form}"))
    }

    async fn set_trust(&self, trust: &str) {
        self.run(&format!(
            "UpdateAssumeRolePolicy&RoleName=target&PolicyDocument={trust}"
        ))
        .await;
    }

    /// The access key or session in a reply; `None`: it no longer works.
    async fn credentials(&self, reply: &str) -> Option<Arc<AccessKey>> {
        let token = reply
            .contains("<SessionToken>")
            .then(|| element(reply, "SessionToken"));
        Box::pin(sts::signer(
            &self.service,
            element(reply, "AccessKeyId"),
            token,
        ))
        .await
        .ok()
    }

    /// A valid token of the provider, with these additions to its header and claims.
    fn token(&self, mut header: Value, more: &Value) -> String {
        header["alg"] = json!("ES256");
        let mut claims = json!({"iss": format!("http://{PROVIDER}/"), "aud": "store", "sub": "target", "exp": u32::MAX});
        claims
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        self.service.oidc_providers.sign_for_test(&header, &claims)
    }
}
