//! Serves a bucket as a website: decides which object a path means, and where visitors are redirected
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/WebsiteHosting.html>).

use super::form::encoded_key;
use percent_encoding::percent_encode_byte;
use serde::{Deserialize, Serialize};

/// A bucket's website configuration, as set by PutBucketWebsite. This type is serialised into the bucket's metadata, so adding a
/// field changes the disk format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Website {
    /// Every request is redirected to another host.
    Elsewhere {
        /// The host to redirect to.
        host: String,
        /// The protocol to redirect to: `http` or `https`. `None` keeps the request's protocol.
        protocol: Option<String>,
    },
    /// Requests are served from the bucket's objects.
    Here {
        /// The name of the index document, which is appended to paths that end with a slash.
        index: String,
        /// The key of the error page.
        error: Option<String>,
        /// The redirect rules, in the order of the document. The first that matches applies.
        rules: Vec<RoutingRule>,
    },
}

/// A redirect rule of a website: the requests that it applies to, and where it sends them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutingRule {
    /// If set, the rule applies only to keys with this prefix.
    pub key_prefix: Option<String>,
    /// If set, the rule applies only if the request would fail with this HTTP status.
    pub error_status: Option<u16>,
    /// The host to redirect to. `None` keeps the request's host.
    pub host: Option<String>,
    /// The protocol to redirect to: `http` or `https`. `None` keeps the request's protocol.
    pub protocol: Option<String>,
    /// How the redirect changes the key.
    pub key: KeyReplacement,
    /// The redirect's HTTP status, from 301 to 308. The default is 301.
    pub status: Option<u16>,
}

/// How a redirect changes the requested key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyReplacement {
    /// Keeps the key.
    #[default]
    Same,
    /// Replaces the prefix that the rule matched with this text.
    Prefix(String),
    /// Replaces the whole key with this text.
    Whole(String),
}

/// A request to a website.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WebsiteRequest<'a> {
    /// `http` or `https`.
    pub protocol: &'a str,
    /// The Host as it was sent.
    pub host: &'a str,
    /// The path, decoded, without its first slash.
    pub key: &'a str,
    /// The query as it was sent, without the question mark.
    pub query: &'a str,
}

/// A redirect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirect {
    /// The HTTP status of the redirect, such as 301.
    pub status: u16,
    /// The URL to redirect to, for the `Location` header.
    pub location: String,
}

/// How a website responds to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WebsiteAction {
    /// Serve the object with this key.
    Object(String),
    /// A redirect.
    Redirect(Redirect),
}

impl Website {
    /// Returns the first step in serving a request: a redirect, or the key of the object to look up.
    pub fn begin(&self, visit: WebsiteRequest<'_>) -> WebsiteAction {
        match self {
            Self::Elsewhere { host, protocol } => WebsiteAction::Redirect(visit.sent_to(
                Some(host),
                protocol.as_deref(),
                &encoded_key(visit.key),
                301,
            )),
            Self::Here { index, rules, .. } => match redirect(rules, visit, None) {
                Some(redirect) => WebsiteAction::Redirect(redirect),
                None if visit.key.is_empty() || visit.key.ends_with('/') => {
                    WebsiteAction::Object(format!("{}{index}", visit.key))
                }
                None => WebsiteAction::Object(visit.key.to_owned()),
            },
        }
    }

    /// Returns the redirect that replaces an error response with this status, if a rule defines one.
    pub fn instead_of(&self, visit: WebsiteRequest<'_>, status: u16) -> Option<Redirect> {
        match self {
            Self::Elsewhere { .. } => None,
            Self::Here { rules, .. } => redirect(rules, visit, Some(status)),
        }
    }

    /// Treats the requested key as a folder whose trailing slash was left out. Returns the key of that folder's index document,
    /// and a redirect that adds the slash.
    pub fn folder(&self, visit: WebsiteRequest<'_>) -> Option<(String, Redirect)> {
        match self {
            Self::Here { index, .. } if !visit.key.is_empty() && !visit.key.ends_with('/') => {
                let key = format!("{}/", visit.key);
                let path = encoded_key(&key);
                // Encode a leading slash in the key, because a browser would read `//name` as a host.
                let location = visit.with_query(match path.strip_prefix('/') {
                    Some(rest) => format!("/%2F{rest}"),
                    None => format!("/{path}"),
                });
                let redirect = Redirect {
                    status: 302,
                    location,
                };
                Some((format!("{key}{index}"), redirect))
            }
            _ => None,
        }
    }

    /// Returns the key of the error page, if there is one.
    pub fn error_key(&self) -> Option<&str> {
        match self {
            Self::Elsewhere { .. } => None,
            Self::Here { error, .. } => error.as_deref(),
        }
    }
}

fn redirect(
    rules: &[RoutingRule],
    visit: WebsiteRequest<'_>,
    status: Option<u16>,
) -> Option<Redirect> {
    let rule = rules.iter().find(|rule| {
        let prefix = rule.key_prefix.as_deref().unwrap_or_default();
        rule.error_status == status && visit.key.starts_with(prefix)
    })?;
    let prefix = rule.key_prefix.as_deref().unwrap_or_default();
    let new_path = match &rule.key {
        KeyReplacement::Same => encoded_key(visit.key),
        KeyReplacement::Prefix(new) => url_text(new) + &encoded_key(&visit.key[prefix.len()..]),
        KeyReplacement::Whole(key) => url_text(key),
    };
    let status = rule.status.unwrap_or(301);
    Some(visit.sent_to(
        rule.host.as_deref(),
        rule.protocol.as_deref(),
        &new_path,
        status,
    ))
}

/// Percent-encodes only the bytes that a URL cannot contain. Delimiters such as `/` and `?`, and existing `%XX` escapes, are
/// kept.
fn url_text(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut url = String::with_capacity(text.len());
    for (at, &byte) in bytes.iter().enumerate() {
        let is_escape = matches!(bytes[at..], [b'%', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit());
        if is_escape || byte.is_ascii_alphanumeric() || b"-._~:/?#[]@!$&'()*+,;=".contains(&byte) {
            url.push(char::from(byte));
        } else {
            url.push_str(percent_encode_byte(byte));
        }
    }
    url
}

impl WebsiteRequest<'_> {
    /// Builds a redirect. The host and the protocol default to those of this request. `new_path` must be percent-encoded, and is
    /// appended to `host/`.
    fn sent_to(
        &self,
        host: Option<&str>,
        protocol: Option<&str>,
        new_path: &str,
        status: u16,
    ) -> Redirect {
        let protocol = protocol.unwrap_or(self.protocol);
        let host = url_text(host.unwrap_or(self.host).trim_end_matches('/'));
        Redirect {
            status,
            location: self.with_query(format!("{protocol}://{host}/{new_path}")),
        }
    }

    /// Adds this request's query to `location`, unless `location` already has a query.
    fn with_query(&self, mut location: String) -> String {
        let fragment_at = location.find('#').unwrap_or(location.len());
        if !self.query.is_empty() && !location[..fragment_at].contains('?') {
            location.insert_str(fragment_at, &format!("?{}", url_text(self.query)));
        }
        location
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn visit(key: &str) -> WebsiteRequest<'_> {
        WebsiteRequest {
            protocol: "http",
            host: "a.test:80",
            key,
            query: "",
        }
    }

    fn site(rules: Vec<RoutingRule>) -> Website {
        Website::Here {
            index: "index.html".to_owned(),
            error: Some("error.html".to_owned()),
            rules,
        }
    }

    fn to(status: u16, location: &str) -> Redirect {
        Redirect {
            status,
            location: location.to_owned(),
        }
    }

    #[test]
    fn a_folder_is_answered_by_its_index() {
        let site = site(Vec::new());
        for (key, owed) in [
            ("", "index.html"),
            ("docs/", "docs/index.html"),
            ("docs", "docs"),
        ] {
            assert_eq!(
                site.begin(visit(key)),
                WebsiteAction::Object(owed.to_owned())
            );
        }
        let folder = site.folder(visit("a b")).unwrap();
        assert_eq!(folder, ("a b/index.html".to_owned(), to(302, "/a%20b/")));
        assert_eq!(site.folder(visit("docs/")), None);
    }

    #[test]
    fn the_first_rule_that_matches_names_the_place() {
        let docs = RoutingRule {
            key_prefix: Some("docs/".to_owned()),
            key: KeyReplacement::Prefix("documents/".to_owned()),
            ..RoutingRule::default()
        };
        let gone = RoutingRule {
            error_status: Some(404),
            host: Some("b.test".to_owned()),
            protocol: Some("https".to_owned()),
            key: KeyReplacement::Whole("gone".to_owned()),
            status: Some(302),
            ..RoutingRule::default()
        };
        let site = site(vec![docs, gone]);

        let begun = site.begin(visit("docs/a"));
        assert_eq!(
            begun,
            WebsiteAction::Redirect(to(301, "http://a.test:80/documents/a"))
        );
        assert_eq!(
            site.begin(visit("x")),
            WebsiteAction::Object("x".to_owned())
        );
        assert_eq!(
            site.instead_of(visit("x"), 404),
            Some(to(302, "https://b.test/gone"))
        );
        assert_eq!(site.instead_of(visit("x"), 403), None);
    }

    #[test]
    fn the_owner_writes_url_syntax_and_the_visitor_does_not() {
        for (prefix, new_path) in [
            ("new/", "new/a%23%26b?q=1"),
            ("#!/", "?q=1#!/a%23%26b"),
            ("#/?p=", "?q=1#/?p=a%23%26b"),
            ("resize?key=", "resize?key=a%23%26b"),
            ("50% \u{e4}%20\r\n", "50%25%20%C3%A4%20%0D%0Aa%23%26b?q=1"),
        ] {
            let rule = RoutingRule {
                key: KeyReplacement::Prefix(prefix.to_owned()),
                ..RoutingRule::default()
            };
            let next = site(vec![rule]).begin(WebsiteRequest {
                query: "q=1",
                ..visit("a#&b")
            });
            assert_eq!(
                next,
                WebsiteAction::Redirect(to(301, &format!("http://a.test:80/{new_path}")))
            );
        }
    }

    #[test]
    fn a_redirect_to_a_folder_stays_on_the_host() {
        let folder = site(Vec::new()).folder(WebsiteRequest {
            query: "q=1",
            ..visit("/other.test")
        });
        assert_eq!(folder.unwrap().1, to(302, "/%2Fother.test/?q=1"));
    }

    #[test]
    fn a_website_may_be_elsewhere() {
        let site = Website::Elsewhere {
            host: "b.test".to_owned(),
            protocol: None,
        };
        let owed = WebsiteAction::Redirect(to(301, "http://b.test/a%0D%0Ab"));
        assert_eq!(site.begin(visit("a\r\nb")), owed);
        assert_eq!((site.error_key(), site.folder(visit("a"))), (None, None));
    }
}
