//! Reads and writes the XML for a bucket's website configuration
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketWebsite.html>).

use super::malformed::{malformed, missing, number, unexpected};
use super::read::{set_once, walk_body};
use super::write::Document;
use super::{SETTING_BYTES_MAX, check_written};
use crate::error::S3Error;
use crate::website::{KeyReplacement, RoutingRule, Website};

const ROOT: &str = "WebsiteConfiguration";
const RULES_MAX: usize = 50;

/// Collects the elements of one redirect rule while the document is parsed.
#[derive(Default)]
struct RuleBuilder {
    rule: RoutingRule,
    prefix: Option<String>,
    key: Option<String>,
    is_complete: bool,
}

/// Parses the body of PutBucketWebsite.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`; `InvalidRequest` and `InvalidArgument` for invalid settings.
pub fn read_website(body: &[u8]) -> Result<Website, S3Error> {
    let website = read_elements(body)?;
    check_written(&write_website(&website), SETTING_BYTES_MAX)?;
    Ok(website)
}

fn read_elements(body: &[u8]) -> Result<Website, S3Error> {
    let mut index = None;
    let mut error = None;
    let mut host = None;
    let mut protocol = None;
    let mut rules = Vec::new();
    let mut draft = RuleBuilder::default();
    walk_body(body, SETTING_BYTES_MAX, ROOT, |path, text| match path {
        ["IndexDocument", "Suffix"] => set_once(&mut index, text),
        ["ErrorDocument", "Key"] => set_once(&mut error, text),
        ["RedirectAllRequestsTo", "HostName"] => set_once(&mut host, host_name(&text)?),
        ["RedirectAllRequestsTo", "Protocol"] => set_once(&mut protocol, protocol_name(&text)?),
        ["RoutingRules", "RoutingRule"] => {
            rules.push(std::mem::take(&mut draft).finish()?);
            Ok(())
        }
        ["RoutingRules", "RoutingRule", path @ ..] => draft.take(path, text),
        ["IndexDocument" | "ErrorDocument" | "RedirectAllRequestsTo" | "RoutingRules"] => Ok(()),
        _ => Err(unexpected()),
    })?;

    let is_here = index.is_some() || error.is_some() || !rules.is_empty();
    match (host, index) {
        (Some(_), _) if is_here => Err(S3Error::invalid_argument(
            "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.",
            "RedirectAllRequestsTo",
            "not null",
        )),
        (Some(host), _) => Ok(Website::Elsewhere { host, protocol }),
        (None, _) if protocol.is_some() => Err(missing("RedirectAllRequestsTo/HostName")),
        (None, _) if rules.len() > RULES_MAX => Err(S3Error::invalid_request(format!(
            "{} routing rules provided, the number of routing rules in a website configuration is limited to {RULES_MAX}.",
            rules.len()
        ))),
        (None, Some(index)) if !index.is_empty() && !index.contains('/') => {
            if error.as_deref() == Some("") {
                return Err(S3Error::invalid_argument(
                    "The ErrorDocument Key is not well formed",
                    "ErrorDocument",
                    "",
                ));
            }
            Ok(Website::Here {
                index,
                error,
                rules,
            })
        }
        (None, Some(index)) => Err(S3Error::invalid_argument(
            "The IndexDocument Suffix is not well formed",
            "IndexDocument",
            index,
        )),
        (None, None) => Err(S3Error::invalid_argument(
            "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty",
            "IndexDocument",
            "null",
        )),
    }
}

impl RuleBuilder {
    fn take(&mut self, path: &[&str], text: String) -> Result<(), S3Error> {
        match path {
            ["Condition"] if self.rule.key_prefix.is_none() && self.rule.error_status.is_none() => {
                Err(S3Error::invalid_request(
                    "Condition cannot be empty. To redirect all requests without a condition, the condition element shouldn't \
                     be present.",
                ))
            }
            ["Condition"] => Ok(()),
            ["Redirect"] => {
                let is_set = self.prefix.is_some()
                    || self.key.is_some()
                    || self.rule.host.is_some()
                    || self.rule.protocol.is_some()
                    || self.rule.status.is_some();
                self.is_complete = is_set;
                Ok(())
            }
            ["Condition", "KeyPrefixEquals"] => set_once(&mut self.rule.key_prefix, text),
            ["Condition", name @ "HttpErrorCodeReturnedEquals"] => {
                let status: u16 = number(name, &text)?;
                if !matches!(status, 400..=417 | 500..=505) {
                    return Err(S3Error::invalid_request(format!(
                        "The provided HTTP error code ({status}) is not valid. Valid codes are 4XX or 5XX."
                    )));
                }
                set_once(&mut self.rule.error_status, status)
            }
            ["Redirect", "HostName"] => set_once(&mut self.rule.host, host_name(&text)?),
            ["Redirect", "Protocol"] => set_once(&mut self.rule.protocol, protocol_name(&text)?),
            ["Redirect", "ReplaceKeyPrefixWith"] => set_once(&mut self.prefix, text),
            ["Redirect", "ReplaceKeyWith"] => set_once(&mut self.key, text),
            ["Redirect", name @ "HttpRedirectCode"] => {
                let status: u16 = number(name, &text)?;
                if !matches!(status, 301..=305 | 307 | 308) {
                    return Err(S3Error::invalid_request(format!(
                        "The provided HTTP redirect code ({status}) is not valid. Valid codes are 3XX except 300."
                    )));
                }
                set_once(&mut self.rule.status, status)
            }
            _ => Err(unexpected()),
        }
    }

    fn finish(mut self) -> Result<RoutingRule, S3Error> {
        if !self.is_complete {
            return Err(malformed("Redirect is missing or empty"));
        }
        self.rule.key = match (self.prefix, self.key) {
            (Some(_), Some(_)) => {
                return Err(S3Error::invalid_request(
                    "You can only define ReplaceKeyPrefix or ReplaceKey but not both.",
                ));
            }
            (Some(prefix), None) => KeyReplacement::Prefix(prefix),
            (None, Some(key)) => KeyReplacement::Whole(key),
            (None, None) => KeyReplacement::Same,
        };
        Ok(self.rule)
    }
}

/// Validates the host of a redirect, which may include a port and a path. The check is strict because the value ends up in a
/// response header.
fn host_name(text: &str) -> Result<String, S3Error> {
    let text = text.trim();
    let is_of_a_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
    let (host, path) = text.split_once('/').unwrap_or((text, ""));
    // If `path` starts with a slash, the text had `//`, as in `https://host`. Refuse that, because the host must not include a
    // scheme.
    let is_path = !path.starts_with('/') && !path.contains(char::is_control);
    if host.is_empty() || !host.bytes().all(is_of_a_host) || !is_path {
        return Err(S3Error::invalid_request(
            "The provided host name is not valid.",
        ));
    }
    Ok(text.to_owned())
}

fn protocol_name(text: &str) -> Result<String, S3Error> {
    match text.trim() {
        name @ ("http" | "https") => Ok(name.to_owned()),
        _ => Err(S3Error::invalid_request(
            "Invalid protocol, protocol can be http or https. If not defined the protocol will be selected automatically.",
        )),
    }
}

/// Writes the response of GetBucketWebsite, with the configuration as the client set it.
pub fn write_website(website: &Website) -> String {
    let mut document = Document::new(ROOT);
    match website {
        Website::Elsewhere { host, protocol } => {
            document.open("RedirectAllRequestsTo");
            document.text("HostName", host);
            document.optional("Protocol", protocol.as_deref());
            document.close("RedirectAllRequestsTo");
        }
        Website::Here {
            index,
            error,
            rules,
        } => {
            document.open("IndexDocument");
            document.exact("Suffix", index);
            document.close("IndexDocument");
            if let Some(error) = error {
                document.open("ErrorDocument");
                document.exact("Key", error);
                document.close("ErrorDocument");
            }
            if !rules.is_empty() {
                document.open("RoutingRules");
                rules
                    .iter()
                    .for_each(|rule| write_rule(&mut document, rule));
                document.close("RoutingRules");
            }
        }
    }
    document.finish()
}

fn write_rule(document: &mut Document, rule: &RoutingRule) {
    document.open("RoutingRule");
    if rule.key_prefix.is_some() || rule.error_status.is_some() {
        document.open("Condition");
        document.optional_value("HttpErrorCodeReturnedEquals", rule.error_status);
        if let Some(prefix) = &rule.key_prefix {
            document.exact("KeyPrefixEquals", prefix);
        }
        document.close("Condition");
    }
    document.open("Redirect");
    document.optional("HostName", rule.host.as_deref());
    document.optional("Protocol", rule.protocol.as_deref());
    match &rule.key {
        KeyReplacement::Same => {}
        KeyReplacement::Prefix(prefix) => document.exact("ReplaceKeyPrefixWith", prefix),
        KeyReplacement::Whole(key) => document.exact("ReplaceKeyWith", key),
    }
    document.optional_value("HttpRedirectCode", rule.status);
    document.close("Redirect");
    document.close("RoutingRule");
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    const INDEX: &str = "<IndexDocument><Suffix>i.html</Suffix></IndexDocument>";

    fn read(inner: &str) -> Result<Website, ErrorCode> {
        let document = format!("<WebsiteConfiguration xmlns='u'>{inner}</WebsiteConfiguration>");
        read_website(document.as_bytes()).map_err(|error| error.code)
    }

    fn rule(inner: &str) -> Result<Website, ErrorCode> {
        read(&format!(
            "{INDEX}<RoutingRules><RoutingRule>{inner}</RoutingRule></RoutingRules>"
        ))
    }

    #[test]
    fn what_is_written_is_read() {
        let elsewhere = "<RedirectAllRequestsTo><HostName>b.test</HostName><Protocol>https</Protocol></RedirectAllRequestsTo>";
        let rules = "<Condition><KeyPrefixEquals>a/</KeyPrefixEquals>\
            <HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals></Condition><Redirect><HostName>b.test:8/blog</HostName>\
            <ReplaceKeyPrefixWith/><HttpRedirectCode>302</HttpRedirectCode></Redirect>";
        let error = format!("{INDEX}<ErrorDocument><Key>e/e.html</Key></ErrorDocument>");
        for website in [read(elsewhere), read(&error), rule(rules)] {
            let website = website.unwrap();
            let again = read_website(write_website(&website).as_bytes());
            assert_eq!(again.unwrap(), website);
        }
    }

    #[test]
    fn what_is_no_website_is_refused() {
        let elsewhere =
            "<RedirectAllRequestsTo><HostName>b.test</HostName></RedirectAllRequestsTo>";

        for (inner, owed) in [
            ("", ErrorCode::InvalidArgument),
            ("<Colour/>", ErrorCode::MalformedXML),
            (&format!("{INDEX}{INDEX}"), ErrorCode::MalformedXML),
            (&format!("{INDEX}{elsewhere}"), ErrorCode::InvalidArgument),
            (&INDEX.replace("i.", "a/i."), ErrorCode::InvalidArgument),
            (&INDEX.replace("i.html", ""), ErrorCode::InvalidArgument),
            (
                &elsewhere.replace("b.test", "b&#13;&#10;x"),
                ErrorCode::InvalidRequest,
            ),
        ] {
            assert_eq!(read(inner), Err(owed), "{inner}");
        }

        for (inner, owed) in [
            ("", ErrorCode::MalformedXML),
            ("<Redirect/>", ErrorCode::MalformedXML),
            ("<Condition/>", ErrorCode::InvalidRequest),
            (
                "<Redirect><HttpRedirectCode>300</HttpRedirectCode></Redirect>",
                ErrorCode::InvalidRequest,
            ),
            (
                "<Redirect><HttpRedirectCode>3xx</HttpRedirectCode></Redirect>",
                ErrorCode::MalformedXML,
            ),
            (
                "<Condition><HttpErrorCodeReturnedEquals>399</HttpErrorCodeReturnedEquals></Condition>",
                ErrorCode::InvalidRequest,
            ),
            (
                "<Redirect><Protocol>ftp</Protocol></Redirect>",
                ErrorCode::InvalidRequest,
            ),
            (
                "<Redirect><ReplaceKeyWith>a</ReplaceKeyWith><ReplaceKeyPrefixWith>a</ReplaceKeyPrefixWith></Redirect>",
                ErrorCode::InvalidRequest,
            ),
        ] {
            assert_eq!(rule(inner), Err(owed), "{inner}");
        }

        let one =
            "<RoutingRule><Redirect><ReplaceKeyWith>a</ReplaceKeyWith></Redirect></RoutingRule>";
        let many = |count| {
            read(&format!(
                "{INDEX}<RoutingRules>{}</RoutingRules>",
                one.repeat(count)
            ))
        };
        assert!(many(RULES_MAX).is_ok());
        assert_eq!(many(RULES_MAX + 1), Err(ErrorCode::InvalidRequest));
    }
}
