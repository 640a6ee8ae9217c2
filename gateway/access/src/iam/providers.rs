//! Shows the OpenID Connect providers. They are settings of the gateway, so every account sees the same ones and none can change them.

use super::IamResult;
use super::access::{arn, require, signer};
use crate::oidc::Issuer;
use crate::query_api::{QueryError, QueryRequest, Reply};
use ringfort_catalog::AccessKey;

fn arn_of(key: &AccessKey, issuer: &Issuer) -> String {
    arn(key, &format!("oidc-provider/{}", issuer.name()))
}

pub(super) async fn list(call: &QueryRequest) -> IamResult {
    let key = signer(call)?;
    require(call, "*", &[])?;
    let mut reply = Reply::default();
    reply.list(
        "OpenIDConnectProviderList",
        call.service.oidc_providers.trusted(),
        |reply, (issuer, _)| {
            reply.text("Arn", &arn_of(key, issuer));
        },
    );
    Ok(reply)
}

pub(super) async fn get(call: &QueryRequest) -> IamResult {
    let (key, config) = (signer(call)?, &call.service);
    let wanted = call.form.require("OpenIDConnectProviderArn")?;
    require(call, wanted, &[])?;
    let Some((issuer, audiences)) = config
        .oidc_providers
        .trusted()
        .find(|(issuer, _)| arn_of(key, issuer) == wanted)
    else {
        let message = format!("There is no OpenID Connect provider {wanted}");
        return Err(QueryError::new(404, "NoSuchEntity", message));
    };
    let mut reply = Reply::default();
    reply.text("Url", issuer.name());
    reply.list("ClientIDList", audiences, |reply, id| reply.inside(id));
    reply.list("ThumbprintList", [(); 0], |_, ()| {});
    Ok(reply)
}
