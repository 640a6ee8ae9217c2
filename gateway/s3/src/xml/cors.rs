//! Reads and writes the XML for CORS rules (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketCors.html>).

use super::malformed::{missing, number, unexpected, wrong_value};
use super::read::{set_once, walk_body};
use super::write::Document;
use super::{SETTING_BYTES_MAX, check_written};
use crate::cors::{Cors, CorsRule};
use crate::error::S3Error;

const ROOT: &str = "CORSConfiguration";
const RULES_MAX: usize = 100;
const ID_CHARS_MAX: usize = 255;
const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "HEAD"];

/// Parses the body of PutBucketCors.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`; `InvalidRequest` for rules that S3 does not allow.
pub fn read_cors(body: &[u8]) -> Result<Cors, S3Error> {
    let mut rules = Vec::new();
    let mut rule = CorsRule::default();
    walk_body(body, SETTING_BYTES_MAX, ROOT, |path, text| match path {
        ["CORSRule"] => {
            let rule = std::mem::take(&mut rule);
            if rule.origins.is_empty() {
                return Err(missing("AllowedOrigin"));
            }
            if rule.methods.is_empty() {
                return Err(missing("AllowedMethod"));
            }
            rules.push(rule);
            Ok(())
        }
        ["CORSRule", name] => take(&mut rule, name, text.trim()),
        _ => Err(unexpected()),
    })?;

    match rules.len() {
        0 => Err(missing("CORSRule")),
        1..=RULES_MAX => {
            let cors = Cors { rules };
            check_written(&write_cors(&cors), SETTING_BYTES_MAX)?;
            Ok(cors)
        }
        _ => Err(S3Error::invalid_request(format!(
            "The number of CORS rules should not exceed allowed limit of {RULES_MAX} rules."
        ))),
    }
}

fn take(rule: &mut CorsRule, name: &str, text: &str) -> Result<(), S3Error> {
    let has_stars = text.bytes().filter(|byte| *byte == b'*').count() > 1;
    match name {
        "ID" if text.chars().count() <= ID_CHARS_MAX => set_once(&mut rule.id, text.to_owned()),
        "MaxAgeSeconds" => set_once(&mut rule.max_age_s, number(name, text)?),
        "AllowedMethod" if METHODS.contains(&text) => {
            rule.methods.push(text.to_owned());
            Ok(())
        }
        "AllowedMethod" => Err(S3Error::invalid_request(format!(
            "Found unsupported HTTP method in CORS config. Unsupported method is {text}"
        ))),
        "AllowedOrigin" | "AllowedHeader" if has_stars => Err(S3Error::invalid_request(format!(
            "{name} \"{text}\" can not have more than one wildcard."
        ))),
        "AllowedOrigin" if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic()) => {
            rule.origins.push(text.to_owned());
            Ok(())
        }
        "AllowedHeader" if is_name(text) => {
            rule.headers.push(text.to_owned());
            Ok(())
        }
        "ExposeHeader" if text.contains('*') => Err(S3Error::invalid_request(format!(
            "ExposeHeader \"{text}\" contains wildcard. We currently do not support wildcard for ExposeHeader."
        ))),
        "ExposeHeader" if is_name(text) => {
            rule.exposed.push(text.to_owned());
            Ok(())
        }
        "ID" => Err(wrong_value(
            name,
            text,
            format!("at most {ID_CHARS_MAX} characters"),
        )),
        "AllowedOrigin" => Err(wrong_value(name, text, "an origin in ASCII without spaces")),
        "AllowedHeader" | "ExposeHeader" => Err(wrong_value(name, text, "one header's name")),
        _ => Err(unexpected()),
    }
}

/// Returns whether `text` is a valid header name (RFC 9110, 5.6.2). Such a name may contain `*`.
fn is_name(text: &str) -> bool {
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !text.is_empty() && text.bytes().all(is_token)
}

/// Writes the response of GetBucketCors, with the rules as the client set them.
pub fn write_cors(cors: &Cors) -> String {
    let mut document = Document::new(ROOT);
    for rule in &cors.rules {
        document.open("CORSRule");
        document.optional("ID", rule.id.as_deref());
        for (name, values) in [
            ("AllowedMethod", &rule.methods),
            ("AllowedOrigin", &rule.origins),
            ("AllowedHeader", &rule.headers),
            ("ExposeHeader", &rule.exposed),
        ] {
            values.iter().for_each(|value| document.text(name, value));
        }
        document.optional_value("MaxAgeSeconds", rule.max_age_s);
        document.close("CORSRule");
    }
    document.finish()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    const LEAST: &str =
        "<AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://*.a.test</AllowedOrigin>";

    fn read(inner: &str) -> Result<Cors, ErrorCode> {
        let document = format!("<CORSConfiguration xmlns='u'>{inner}</CORSConfiguration>");
        read_cors(document.as_bytes()).map_err(|error| error.code)
    }

    fn rule(more: &str) -> Result<Cors, ErrorCode> {
        read(&format!("<CORSRule>{LEAST}{more}</CORSRule>"))
    }

    #[test]
    fn what_is_written_is_read() {
        let all = rule(
            "<ID>a</ID><AllowedMethod>PUT</AllowedMethod><AllowedHeader>*</AllowedHeader>\
             <ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>5</MaxAgeSeconds>",
        );
        let all = all.unwrap();
        assert_eq!(all.rules[0].methods, ["GET", "PUT"]);
        assert_eq!(read_cors(write_cors(&all).as_bytes()).unwrap(), all);
    }

    #[test]
    fn what_is_no_rule_is_refused() {
        for odd in [
            "<CORSRule/>",
            "<CORSRule><AllowedMethod>GET</AllowedMethod></CORSRule>",
            "<CORSRule><AllowedOrigin>*</AllowedOrigin></CORSRule>",
            "",
            "<Rule/>",
        ] {
            assert_eq!(read(odd), Err(ErrorCode::MalformedXML), "{odd}");
        }

        for odd in [
            "<MaxAgeSeconds>-1</MaxAgeSeconds>",
            "<MaxAgeSeconds>1</MaxAgeSeconds><MaxAgeSeconds>2</MaxAgeSeconds>",
            "<ExposeHeader/>",
            "<Colour/>",
            "<AllowedOrigin>a b</AllowedOrigin>",
        ] {
            assert_eq!(rule(odd), Err(ErrorCode::MalformedXML), "{odd}");
        }
        for odd in [
            "<AllowedMethod>PATCH</AllowedMethod>",
            "<AllowedOrigin>*a*</AllowedOrigin>",
            "<AllowedHeader>x-*-*</AllowedHeader>",
            "<ExposeHeader>x-*</ExposeHeader>",
        ] {
            assert_eq!(rule(odd), Err(ErrorCode::InvalidRequest), "{odd}");
        }

        let one = format!("<CORSRule>{LEAST}</CORSRule>");
        assert!(read(&one.repeat(100)).is_ok());
        assert_eq!(read(&one.repeat(101)), Err(ErrorCode::InvalidRequest));
    }

    #[test]
    fn row_151_a_header_name_never_makes_a_header_line() {
        for name in ["ExposeHeader", "AllowedHeader", "AllowedOrigin"] {
            let odd = format!("<{name}>x&#13;&#10;set-cookie: a=b</{name}>");
            assert_eq!(rule(&odd), Err(ErrorCode::MalformedXML), "{name}");
        }
    }
}
