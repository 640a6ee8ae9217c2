//! Evaluates rules for cross-origin resource sharing (CORS). They tell a browser which web pages may send requests to a bucket
//! and read the responses (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/cors.html>).
//!
//! An origin is allowed only if a rule matches it. A rule for all origins (`*`) never allows credentials.

use super::error::{ErrorCode, S3Error};
use super::headers::put_header;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, HeaderName, ORIGIN, VARY,
};
use http::{HeaderMap, HeaderValue, Method};
use serde::{Deserialize, Serialize};

/// A bucket's CORS rules, as set by PutBucketCors. This type is serialised into the bucket's metadata, so adding a field changes
/// the disk format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cors {
    /// The rules in the order of the document. The first that matches applies.
    pub rules: Vec<CorsRule>,
}

/// One CORS rule: the origins that it allows, and the methods and headers that they may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CorsRule {
    /// A human-readable name.
    pub id: Option<String>,
    /// The allowed origins. Each may contain one `*`.
    pub origins: Vec<String>,
    /// The allowed methods, in upper case.
    pub methods: Vec<String>,
    /// The allowed request headers. Each may contain one `*`.
    pub headers: Vec<String>,
    /// Response headers that a page may read.
    pub exposed: Vec<String>,
    /// How many seconds a browser may cache the response to a preflight (the OPTIONS request by which it asks for permission).
    pub max_age_s: Option<u32>,
}

/// The origin, method and headers of a browser's cross-origin request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorsRequest {
    origin: String,
    method: String,
    /// The names in `Access-Control-Request-Headers`, in lower case.
    headers: Vec<String>,
}

/// The maximum number of names in a browser's `Access-Control-Request-Headers`. No web page needs more. The limit bounds the cost
/// of comparing each name with every header that the CORS rules allow.
const HEADERS_ASKED_MAX: usize = 100;

impl CorsRequest {
    /// Reads a request's CORS headers. Returns `None` if it has no `Origin`.
    pub fn of(method: &Method, headers: &HeaderMap) -> Option<Self> {
        let method = text(headers, &ACCESS_CONTROL_REQUEST_METHOD).unwrap_or(method.as_str());
        let asked = text(headers, &ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
        let names = asked.split(',').map(str::trim);
        Some(Self {
            origin: text(headers, &ORIGIN)?.to_owned(),
            method: method.to_owned(),
            headers: names
                .filter(|name| !name.is_empty())
                .take(HEADERS_ASKED_MAX + 1)
                .map(str::to_ascii_lowercase)
                .collect(),
        })
    }

    /// The origin of the page.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// Builds a CORS rule that allows this request's origin and method, and exposes every response header in `answer`. It is used
    /// if the bucket has no CORS rules, but the gateway's configuration allows the origin.
    pub fn own_rules(&self, answer: &HeaderMap) -> Cors {
        let rule = CorsRule {
            origins: vec![self.origin.clone()],
            methods: vec![self.method.clone()],
            headers: vec!["*".to_owned()],
            exposed: answer.keys().map(ToString::to_string).collect(),
            ..CorsRule::default()
        };
        Cors { rules: vec![rule] }
    }

    /// Parses a preflight: the OPTIONS request by which a browser asks whether it may send the real request.
    ///
    /// # Errors
    /// `BadRequest` if a required header is missing.
    pub fn of_preflight(headers: &HeaderMap) -> Result<Self, S3Error> {
        let refused = |message| Err(S3Error::with_message(ErrorCode::BadRequest, message));
        let Some(asked) = Self::of(&Method::OPTIONS, headers) else {
            return refused("Insufficient information. Origin request header needed.");
        };
        match headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD) {
            true => Ok(asked),
            false => refused("Invalid Access-Control-Request-Method: null"),
        }
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    let text = headers.get(name)?.to_str().ok()?;
    (!text.is_empty()).then_some(text)
}

impl Cors {
    /// Checks a browser's preflight (OPTIONS) request against the rules. If a rule allows it, adds the CORS headers to `answer`.
    ///
    /// # Errors
    /// `AccessForbidden` if no rule allows the request.
    pub fn allow(&self, asked: &CorsRequest, answer: &mut HeaderMap) -> Result<(), S3Error> {
        let Some((rule, origin)) = self.find(asked) else {
            return Err(S3Error::new(ErrorCode::AccessForbidden)
                .with_extra("Method", asked.method.as_str())
                .with_extra("ResourceType", "OBJECT"));
        };
        rule.tell(asked, origin, answer);
        put(
            answer,
            ACCESS_CONTROL_ALLOW_HEADERS,
            &asked.headers.join(", "),
        );
        put_vary(answer);
        Ok(())
    }

    /// Adds the CORS headers that tell a browser whether the page may read the response.
    pub fn tell(&self, asked: &CorsRequest, answer: &mut HeaderMap) {
        if let Some((rule, origin)) = self.find(asked) {
            rule.tell(asked, origin, answer);
        }
        put_vary(answer);
    }

    /// Returns the first rule that allows the request, and the origin pattern that matched.
    fn find(&self, asked: &CorsRequest) -> Option<(&CorsRule, &str)> {
        self.rules
            .iter()
            .find_map(|rule| rule.allows(asked).map(|origin| (rule, origin)))
    }
}

/// Sets `Vary`, so that a cache does not serve one origin's response to another.
pub fn put_vary(answer: &mut HeaderMap) {
    let value = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
    answer.insert(VARY, HeaderValue::from_static(value));
}

impl CorsRule {
    fn allows(&self, asked: &CorsRequest) -> Option<&str> {
        let mut origins = self.origins.iter();
        let origin = origins.find(|origin| matches(origin, &asked.origin))?;
        // Header names are case-insensitive.
        let headers = self.headers.iter().map(|name| name.to_ascii_lowercase());
        let headers: Vec<String> = headers.collect();
        let is_allowed = |name: &String| headers.iter().any(|header| matches(header, name));
        let allows = self.methods.contains(&asked.method)
            && asked.headers.len() <= HEADERS_ASKED_MAX
            && asked.headers.iter().all(is_allowed);
        allows.then_some(origin)
    }

    fn tell(&self, asked: &CorsRequest, origin: &str, answer: &mut HeaderMap) {
        if origin == "*" {
            put(answer, ACCESS_CONTROL_ALLOW_ORIGIN, "*");
        } else {
            put(answer, ACCESS_CONTROL_ALLOW_ORIGIN, &asked.origin);
            put(answer, ACCESS_CONTROL_ALLOW_CREDENTIALS, "true");
        }
        put(
            answer,
            ACCESS_CONTROL_ALLOW_METHODS,
            &self.methods.join(", "),
        );
        put(
            answer,
            ACCESS_CONTROL_EXPOSE_HEADERS,
            &self.exposed.join(", "),
        );
        if let Some(seconds) = self.max_age_s {
            answer.insert(ACCESS_CONTROL_MAX_AGE, seconds.into());
        }
    }
}

/// Sets a header, unless the value is empty.
fn put(answer: &mut HeaderMap, name: HeaderName, value: &str) {
    if !value.is_empty() {
        put_header(answer, name, value);
    }
}

/// Whether a text matches a pattern with at most one `*`.
fn matches(form: &str, text: &str) -> bool {
    match form.split_once('*') {
        None => form == text,
        Some((start, end)) => {
            text.len() >= start.len() + end.len() && text.starts_with(start) && text.ends_with(end)
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn words(words: &[&str]) -> Vec<String> {
        words.iter().map(ToString::to_string).collect()
    }

    fn cors(rules: &[(&[&str], &[&str], &[&str])]) -> Cors {
        let rules = rules.iter().map(|(origins, methods, headers)| CorsRule {
            origins: words(origins),
            methods: words(methods),
            headers: words(headers),
            exposed: words(&["ETag", "x-amz-request-id"]),
            max_age_s: Some(60),
            ..CorsRule::default()
        });
        Cors {
            rules: rules.collect(),
        }
    }

    fn asked(origin: &str, method: &str, headers: &str) -> CorsRequest {
        let mut map = HeaderMap::new();
        map.insert(ORIGIN, origin.parse().unwrap());
        map.insert(ACCESS_CONTROL_REQUEST_METHOD, method.parse().unwrap());
        map.insert(ACCESS_CONTROL_REQUEST_HEADERS, headers.parse().unwrap());
        CorsRequest::of_preflight(&map).unwrap()
    }

    fn preflight(cors: &Cors, asked: &CorsRequest) -> Result<HeaderMap, ErrorCode> {
        let mut answer = HeaderMap::new();
        let allowed = cors.allow(asked, &mut answer);
        allowed.map(|()| answer).map_err(|error| error.code)
    }

    #[test]
    fn a_preflight_is_told_what_the_first_matching_rule_allows() {
        let cors = cors(&[
            (&["https://a.test"], &["GET"], &[]),
            (
                &["https://*.test"],
                &["PUT", "GET"],
                &["Content-*", "x-amz-date"],
            ),
        ]);
        let ask = asked("https://a.test", "PUT", "Content-Type, x-amz-date");
        let answer = preflight(&cors, &ask).unwrap();
        for (name, value) in [
            ("access-control-allow-origin", "https://a.test"),
            ("access-control-allow-credentials", "true"),
            ("access-control-allow-methods", "PUT, GET"),
            ("access-control-allow-headers", "content-type, x-amz-date"),
            ("access-control-expose-headers", "ETag, x-amz-request-id"),
            ("access-control-max-age", "60"),
        ] {
            assert_eq!(answer[name], value, "{name}");
        }
        assert!(answer[VARY].to_str().unwrap().starts_with("Origin"));

        for refused in [
            asked("https://a.test", "DELETE", ""),
            asked("https://a.test", "PUT", "x-other"),
            asked("http://a.test", "GET", ""),
            asked("https://.tes", "GET", ""),
            asked("null", "GET", ""),
            asked("https://a.test", "PUT", &"x-amz-date,".repeat(101)),
        ] {
            assert_eq!(preflight(&cors, &refused), Err(ErrorCode::AccessForbidden));
        }
    }

    #[test]
    fn row_152_a_rule_for_all_origins_names_none_and_allows_no_credentials() {
        let answer = preflight(
            &cors(&[(&["*"], &["GET"], &[])]),
            &asked("https://a.test", "GET", ""),
        );
        let answer = answer.unwrap();
        assert_eq!(answer[ACCESS_CONTROL_ALLOW_ORIGIN], "*");
        assert!(!answer.contains_key(ACCESS_CONTROL_ALLOW_CREDENTIALS));
    }

    #[test]
    fn an_answer_that_a_page_may_not_read_differs_by_origin_too() {
        let cors = cors(&[(&["https://a.test"], &["GET"], &[])]);
        let tell = |origin: &str| {
            let mut request = HeaderMap::new();
            request.insert(ORIGIN, origin.parse().unwrap());
            let mut answer = HeaderMap::new();
            cors.tell(
                &CorsRequest::of(&Method::GET, &request).unwrap(),
                &mut answer,
            );
            answer
        };
        assert!(tell("https://a.test").contains_key(ACCESS_CONTROL_ALLOW_ORIGIN));
        let other = tell("https://b.test");
        assert!(other.contains_key(VARY) && other.len() == 1);
        assert_eq!(CorsRequest::of(&Method::GET, &HeaderMap::new()), None);
    }

    #[test]
    fn row_153_a_preflight_names_its_origin_and_the_method() {
        let mut headers = HeaderMap::new();
        let code = |headers: &HeaderMap| CorsRequest::of_preflight(headers).unwrap_err().code;
        assert_eq!(code(&headers), ErrorCode::BadRequest);
        headers.insert(ORIGIN, "https://a.test".parse().unwrap());
        assert_eq!(code(&headers), ErrorCode::BadRequest);
    }

    #[test]
    fn a_star_stands_for_any_text_and_no_text() {
        for (form, text, is_match) in [
            ("a*c", "ac", true),
            ("a*c", "abbc", true),
            ("ab*bc", "abc", false),
            ("*", "", true),
            ("abc", "ab", false),
        ] {
            assert_eq!(matches(form, text), is_match, "{form} {text}");
        }
    }
}
