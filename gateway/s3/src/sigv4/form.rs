//! Authenticates a form upload. Its signature covers only the form's policy document.

use super::mismatch::mismatch;
use super::policy::verify_policy_signature;
use super::request_time::RequestTime;
use super::scope::Credential;
use super::verify::{SignatureInfo, VerifiedRequest, Verifier};
use super::{ALGORITHM, version_2};
use crate::error::S3Error;

/// The authentication fields of a form upload, not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormAuth {
    access_key_id: String,
    policy: String,
    signature: String,
    session_token: Option<String>,
    /// The credential scope, or `None` for Signature Version 2, which has none.
    scope: Option<Credential>,
    signing: SignatureInfo,
}

/// The allowed size of a form's file, in bytes. The actual size is known only once the whole file has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSize {
    /// The minimum.
    pub least: u64,
    /// The maximum.
    pub most: u64,
}

impl FileSize {
    /// Any size.
    pub const ANY: Self = Self {
        least: 0,
        most: u64::MAX,
    };
}

impl FormAuth {
    /// Reads a form's authentication fields. Returns `None` if the form is unsigned.
    ///
    /// # Errors
    /// `InvalidArgument` where a field is missing or malformed.
    pub fn read<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Result<Option<Self>, S3Error> {
        let names = [
            "awsaccesskeyid",
            "policy",
            "signature",
            "x-amz-credential",
            "x-amz-signature",
        ];
        if names.iter().all(|name| field(name).is_none()) {
            return Ok(None);
        }

        let session_token = field("x-amz-security-token").filter(|token| !token.is_empty());
        let session_token = session_token.map(str::to_owned);
        let needed = |name: &'static str| {
            let value = field(name).map(ToOwned::to_owned);
            value.ok_or_else(|| {
                let why = format!(
                    "Bucket POST must contain a field named '{name}'.  If it is specified, please check the order of the fields."
                );
                S3Error::invalid_argument(why, name, "")
            })
        };
        let policy = needed("policy")?;

        // Only Signature Version 2 has this field.
        if field("awsaccesskeyid").is_some() {
            return Ok(Some(Self {
                access_key_id: needed("awsaccesskeyid")?,
                policy,
                signature: needed("signature")?,
                session_token,
                scope: None,
                signing: SignatureInfo::VERSION_2,
            }));
        }

        let refused = |name: &'static str, why| {
            S3Error::invalid_argument(why, name, field(name).unwrap_or(""))
        };
        if needed("x-amz-algorithm")? != ALGORITHM {
            return Err(refused(
                "x-amz-algorithm",
                "X-Amz-Algorithm only supports \"AWS4-HMAC-SHA256\"",
            ));
        }
        let scope = Credential::parse(&needed("x-amz-credential")?)
            .map_err(|why| refused("x-amz-credential", why))?;
        let time = RequestTime::parse_basic(&needed("x-amz-date")?);
        let Some(time) = time.filter(|time| time.day() == scope.day) else {
            return Err(refused(
                "x-amz-date",
                "X-Amz-Date must be a time of the credential's day",
            ));
        };

        Ok(Some(Self {
            access_key_id: scope.access_key_id.clone(),
            policy,
            signature: needed("x-amz-signature")?,
            session_token,
            scope: Some(scope),
            signing: SignatureInfo::version_4(&time),
        }))
    }

    /// Returns the id of the access key that the form claims to be signed with.
    pub fn access_key_id(&self) -> &str {
        &self.access_key_id
    }

    /// Returns the session token, if the form uses temporary credentials. Like other form fields, the token is covered by the
    /// signed policy.
    pub fn session_token(&self) -> Option<&str> {
        self.session_token.as_deref()
    }

    /// Returns the form's policy in base64, which is the exact text that the client signed.
    pub fn policy(&self) -> &str {
        &self.policy
    }
}

impl Verifier {
    /// Verifies a form's signature. Does not evaluate its policy.
    ///
    /// # Errors
    /// `SignatureDoesNotMatch` for a wrong signature. `InvalidArgument` if the form is signed for another region.
    /// `InvalidRequest` if it uses Signature Version 2, and that is disabled.
    pub fn verify_form(&self, auth: &FormAuth, secret: &str) -> Result<VerifiedRequest, S3Error> {
        let refusal = || mismatch(&auth.access_key_id, auth.policy.as_bytes(), &auth.signature);
        match &auth.scope {
            Some(scope) => {
                if !self.accepts_region(&scope.region) {
                    let why = format!(
                        "The region '{}' is wrong; expecting '{}'",
                        scope.region,
                        self.region()
                    );
                    let credential = format!("{}/{}", scope.access_key_id, scope.scope());
                    return Err(
                        S3Error::invalid_argument(why, "x-amz-credential", credential)
                            .with_extra("Region", self.region()),
                    );
                }
                verify_policy_signature(
                    secret,
                    &scope.day,
                    &scope.region,
                    &auth.policy,
                    &auth.signature,
                )
                .map_err(|_| refusal())?;
            }
            None => {
                self.version_2()?;
                if !version_2::is_signature(secret, auth.policy.as_bytes(), &auth.signature) {
                    return Err(refusal());
                }
            }
        }

        Ok(VerifiedRequest::of_form(
            Some(auth.access_key_id.clone()),
            auth.signing,
        ))
    }
}

/// Accepts an unsigned form as an anonymous request. Authorization decides later whether the bucket allows the upload.
pub fn admit_anonymous_form() -> VerifiedRequest {
    VerifiedRequest::of_form(None, SignatureInfo::default())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::error::ErrorCode;
    use aws_sigv4::sign::v4::{calculate_signature, generate_signing_key};

    fn read(fields: &[(&str, &str)]) -> Result<Option<FormAuth>, ErrorCode> {
        let field = |name: &str| {
            fields
                .iter()
                .find(|(known, _)| *known == name)
                .map(|(_, value)| *value)
        };
        FormAuth::read(field).map_err(|error| error.code)
    }

    fn form(region: &str, secret: &str) -> FormAuth {
        let time = RequestTime::parse_basic("20130524T000000Z").unwrap();
        let key = generate_signing_key(secret, time.to_system_time(), region, "s3");
        let signature = calculate_signature(key, b"e30=");
        let credential = format!("AK/20130524/{region}/s3/aws4_request");
        let fields = [
            ("policy", "e30="),
            ("x-amz-algorithm", "AWS4-HMAC-SHA256"),
            ("x-amz-credential", &credential),
            ("x-amz-date", "20130524T101112Z"),
            ("x-amz-signature", &signature),
        ];
        for (i, _) in fields.iter().enumerate() {
            let mut less = fields.to_vec();
            less.remove(i);
            assert_eq!(read(&less), Err(ErrorCode::InvalidArgument), "{less:?}");
        }
        read(&fields).unwrap().unwrap()
    }

    #[test]
    fn row_157_a_form_is_proven_by_its_secret_and_region() {
        let verifier = Verifier::new("us-east-1");
        let code = |auth: &FormAuth| {
            verifier
                .verify_form(auth, "s")
                .err()
                .map(|error| error.code)
        };
        let good = form("us-east-1", "s");
        assert_eq!((code(&good), good.access_key_id()), (None, "AK"));
        assert_eq!(
            code(&form("us-east-1", "t")),
            Some(ErrorCode::SignatureDoesNotMatch)
        );
        assert_eq!(
            code(&form("eu-west-1", "s")),
            Some(ErrorCode::InvalidArgument)
        );
    }

    #[test]
    fn a_form_may_be_nobodys_or_a_sessions() {
        assert_eq!(read(&[("key", "k")]), Ok(None));
        let token = |token| {
            let fields = [
                ("awsaccesskeyid", "AK"),
                ("policy", "e30="),
                ("signature", "s"),
                ("x-amz-security-token", token),
            ];
            let form = read(&fields).unwrap().unwrap();
            form.session_token().map(str::to_owned)
        };
        assert_eq!((token("t"), token("")), (Some("t".to_owned()), None));
    }

    #[test]
    fn version_2_signs_a_form_where_it_is_allowed() {
        // The valid signature comes from `printf e30= | openssl sha1 -hmac s -binary | base64`.
        let fields = |signature| {
            [
                ("awsaccesskeyid", "AK"),
                ("policy", "e30="),
                ("signature", signature),
            ]
        };
        let good = read(&fields("Xq+2LjvjWSXq7sdfk/BVGPGtO80="))
            .unwrap()
            .unwrap();
        let code = |verifier: Verifier, auth| {
            verifier
                .verify_form(auth, "s")
                .err()
                .map(|error| error.code)
        };
        let allowing = || Verifier::new("us-east-1").allowing_version_2(Vec::new());

        assert_eq!(code(allowing(), &good), None);
        assert_eq!(
            code(Verifier::new("us-east-1"), &good),
            Some(ErrorCode::InvalidRequest)
        );
        let bad = read(&fields("AAAA")).unwrap().unwrap();
        assert_eq!(
            code(allowing(), &bad),
            Some(ErrorCode::SignatureDoesNotMatch)
        );
    }
}
