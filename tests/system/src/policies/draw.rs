//! Draws requests, and around each of them policies that are often for it.

use super::{Request, User};
use crate::random::Random;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The bucket that all requests are for.
pub const BUCKET: &str = "photos";
const ARN: &str = "arn:aws:s3:::";

const ACCOUNTS: [&str; 2] = ["111122223333", "444455556666"];
const USERS: [&str; 2] = ["alice", "Bob"];
const OBJECTS: [&str; 6] = [
    "home/alice/1.jpg",
    "home/Bob/2026:08/a.jpg",
    "red/*/list?.txt",
    "price $5",
    "red",
    "später/alice",
];
const OBJECT_ACTIONS: [&str; 5] = [
    "s3:GetObject",
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:GetObjectTagging",
    "s3:GetObjectVersion",
];
const BUCKET_ACTIONS: [&str; 3] = [
    "s3:ListBucket",
    "s3:GetBucketLocation",
    "s3:PutLifecycleConfiguration",
];

/// What is drawn: a request, the policies of its caller, and that of the bucket.
#[derive(Clone, Debug)]
pub struct Case {
    pub request: Request,
    pub identity: Option<Value>,
    pub bucket: Option<Value>,
}

/// The kinds of values that condition keys have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Text,
    Number,
    Date,
    Bool,
    Address,
    Arn,
}

/// Condition keys, with values that requests may have for them.
const KEYS: [(&str, Kind, &[&str]); 16] = [
    (
        "aws:SourceIp",
        Kind::Address,
        // Often neighbours: a range that is one bit too wide shows by them.
        &[
            "203.0.113.7",
            "203.0.113.6",
            "203.0.113.7",
            "203.0.113.6",
            "198.51.100.1",
            "2001:db8::7",
        ],
    ),
    ("aws:SecureTransport", Kind::Bool, &["true", "false"]),
    (
        "aws:CurrentTime",
        Kind::Date,
        &[
            "2026-08-15T07:30:00Z",
            "2026-08-15T00:00:00Z",
            "2026-08-01T00:00:00Z",
        ],
    ),
    ("aws:EpochTime", Kind::Date, &["1786779000", "1786752000"]),
    (
        "s3:object-lock-retain-until-date",
        Kind::Date,
        &["2026-08-15T07:30:00Z", "2027-01-01T00:00:00Z"],
    ),
    ("s3:max-keys", Kind::Number, &["0", "10", "1000"]),
    ("s3:signatureAge", Kind::Number, &["10", "1000", "600000"]),
    (
        "s3:prefix",
        Kind::Text,
        &["", "home/", "home/alice/", "red"],
    ),
    ("s3:delimiter", Kind::Text, &["/"]),
    ("s3:x-amz-acl", Kind::Text, &["private", "public-read"]),
    (
        "s3:ExistingObjectTag/Team",
        Kind::Text,
        &["red", "Red", "blue?"],
    ),
    ("aws:PrincipalTag/Team", Kind::Text, &["red", "blue"]),
    ("aws:UserAgent", Kind::Text, &["aws-cli/2.30 (*)", "curl"]),
    ("aws:Referer", Kind::Text, &["https://example.com/red", "$"]),
    (
        "aws:SourceArn",
        Kind::Arn,
        &[
            "arn:aws:sns:eu-west-1:111122223333:news:red",
            "arn:aws:s3:::photos",
        ],
    ),
    (TAG_KEYS, Kind::Text, &["red", "Team", "blue"]),
];

/// The one key here that can have several values.
const TAG_KEYS: &str = "s3:RequestObjectTagKeys";

/// Draws a case.
#[must_use]
pub fn case(random: &mut Random) -> Case {
    let request = request(random);
    let has_bucket_policy = random.chance(900);
    let has_identity_policy = request.caller.is_some() && random.chance(700);
    let mut around = Around {
        random,
        request: &request,
    };
    let bucket = has_bucket_policy.then(|| around.policy(true));
    let identity = has_identity_policy.then(|| around.policy(false));
    Case {
        request,
        identity,
        bucket,
    }
}

fn request(random: &mut Random) -> Request {
    let caller = random.chance(800).then(|| User {
        account: random.pick(&ACCOUNTS).to_owned(),
        name: random.pick(&USERS).to_owned(),
    });
    let mut context = BTreeMap::new();
    for (key, _, values) in KEYS {
        if !random.chance(700) {
            continue;
        }
        let mut found = vec![random.pick(values).to_owned()];
        let other = random.pick(values).to_owned();
        if key == TAG_KEYS && !found.contains(&other) {
            found.push(other);
        }
        context.insert(key.to_owned(), found);
    }
    if let Some(user) = &caller {
        context.insert("aws:username".to_owned(), vec![user.name.clone()]);
        context.insert("aws:PrincipalArn".to_owned(), vec![user.arn()]);
    }
    let (action, resource) = match random.chance(700) {
        true => {
            let key = random.pick(&OBJECTS);
            (random.pick(&OBJECT_ACTIONS), format!("{ARN}{BUCKET}/{key}"))
        }
        false => (random.pick(&BUCKET_ACTIONS), format!("{ARN}{BUCKET}")),
    };
    Request {
        caller,
        action: action.to_owned(),
        resource,
        owner: random.pick(&ACCOUNTS).to_owned(),
        context,
    }
}

/// Writes what is often for a request.
struct Around<'a> {
    random: &'a mut Random,
    request: &'a Request,
}

impl Around<'_> {
    fn policy(&mut self, is_of_bucket: bool) -> Value {
        let count = self.random.weighted(&[0, 5, 3, 1]);
        let statements: Vec<Value> = (0..count).map(|_| self.statement(is_of_bucket)).collect();
        let mut policy = Map::new();
        match self.random.weighted(&[8, 1, 1]) {
            0 => policy.insert("Version".to_owned(), json!("2012-10-17")),
            1 => policy.insert("Version".to_owned(), json!("2008-10-17")),
            _ => None,
        };
        policy.insert("Statement".to_owned(), self.one_or_list(statements));
        Value::Object(policy)
    }

    fn statement(&mut self, is_of_bucket: bool) -> Value {
        let mut statement = Map::new();
        let effect = ["Allow", "Deny"][self.random.weighted(&[4, 1])];
        statement.insert("Effect".to_owned(), json!(effect));
        if is_of_bucket {
            let is_negated = effect == "Deny" && self.random.chance(400);
            let (element, principals) = match is_negated {
                true => ("NotPrincipal", self.spared()),
                false => ("Principal", self.principals()),
            };
            statement.insert(element.to_owned(), principals);
        }
        let (actions, is_negated) = self.list(Self::action, Self::other_action);
        let element = if is_negated { "NotAction" } else { "Action" };
        statement.insert(element.to_owned(), actions);
        let (resources, is_negated) = self.list(Self::resource, Self::other_resource);
        let element = if is_negated {
            "NotResource"
        } else {
            "Resource"
        };
        statement.insert(element.to_owned(), resources);
        let mut conditions: BTreeMap<String, Map<String, Value>> = BTreeMap::new();
        for _ in 0..self.random.weighted(&[5, 5, 2]) {
            let (operator, key, values) = self.condition();
            let keys = conditions.entry(operator).or_default();
            if !keys.keys().any(|other| other.eq_ignore_ascii_case(&key)) {
                keys.insert(key, values);
            }
        }
        if !conditions.is_empty() {
            statement.insert("Condition".to_owned(), json!(conditions));
        }
        Value::Object(statement)
    }

    /// A list with something that fits, or a negated one with nothing that does; now and then the other way round.
    fn list(
        &mut self,
        fits: fn(&mut Self) -> String,
        other: fn(&mut Self) -> String,
    ) -> (Value, bool) {
        let is_negated = self.random.chance(200);
        let fits_one = self.random.chance(900) != is_negated;
        let mut texts: Vec<Value> = (0..self.random.below(2))
            .map(|_| json!(other(self)))
            .collect();
        if fits_one || texts.is_empty() {
            texts.push(json!(if fits_one { fits(self) } else { other(self) }));
        }
        (self.one_or_list(texts), is_negated)
    }

    fn one_or_list(&mut self, mut values: Vec<Value>) -> Value {
        match values.len() == 1 && self.random.chance(500) {
            true => values.remove(0),
            false => Value::Array(values),
        }
    }

    fn principals(&mut self) -> Value {
        let (account, name) = match &self.request.caller {
            Some(user) if self.random.chance(800) => (user.account.clone(), user.name.clone()),
            _ => (
                self.random.pick(&ACCOUNTS).to_owned(),
                self.random.pick(&USERS).to_owned(),
            ),
        };
        let arn = format!("arn:aws:iam::{account}");
        match self.random.weighted(&[6, 2, 2, 2, 6, 1, 1]) {
            0 => json!("*"),
            1 => json!({"AWS": "*"}),
            2 => json!({"AWS": account}),
            3 => json!({"AWS": [format!("{arn}:root")]}),
            4 => json!({"AWS": [format!("{arn}:role/{name}"), format!("{arn}:user/{name}")]}),
            5 => json!({"CanonicalUser": account, "Service": "logging.s3.amazonaws.com"}),
            _ => json!({
                "AWS": format!("arn:aws:sts::{account}:assumed-role/{name}/session"),
                "Federated": "accounts.google.com",
            }),
        }
    }

    /// Whom `NotPrincipal` spares: a user is listed with its account, as AWS demands.
    fn spared(&mut self) -> Value {
        let account = self.random.pick(&ACCOUNTS);
        let root = format!("arn:aws:iam::{account}:root");
        let user = format!("arn:aws:iam::{account}:user/{}", self.random.pick(&USERS));
        match self.random.weighted(&[1, 3, 6]) {
            0 => json!("*"),
            1 => json!({"AWS": root}),
            _ => json!({"AWS": [user, root]}),
        }
    }

    fn action(&mut self) -> String {
        let name = self.request.action.trim_start_matches("s3:").to_owned();
        match self.random.weighted(&[2, 4, 2, 2]) {
            0 => "*".to_owned(),
            1 => format!("s3:{name}"),
            2 => format!("S3:{}", name.to_lowercase()),
            _ => format!("s3:{}", self.with_wildcard(&name)),
        }
    }

    fn other_action(&mut self) -> String {
        self.random
            .pick(&["s3:RestoreObject", "s3:*Acl", "s3:?etBucketCORS"])
            .to_owned()
    }

    fn resource(&mut self) -> String {
        let name = self.request.resource.trim_start_matches(ARN).to_owned();
        match (self.random.below(5), name.split_once('/')) {
            (0, _) => "*".to_owned(),
            (_, Some((_, key))) if self.random.chance(800) => {
                format!("{ARN}{BUCKET}/{}", self.pattern(key))
            }
            _ => format!("{ARN}{}", self.with_wildcard(&name)),
        }
    }

    fn other_resource(&mut self) -> String {
        let object = self.random.pick(&[
            "/other",
            "/home/*/x",
            "/${aws:username}",
            "/${aws:PrincipalTag/Team}*",
            "/HOME/*",
        ]);
        format!("{ARN}{BUCKET}{object}")
    }

    /// A text that matches another one, unless a variable in it has no value.
    fn pattern(&mut self, text: &str) -> String {
        match self.random.weighted(&[3, 3, 3, 1]) {
            0 => text.to_owned(),
            1 => self.with_wildcard(text),
            2 => self.with_variable(text),
            _ => text
                .replace('$', "${$}")
                .replace('*', "${*}")
                .replace('?', "${?}"),
        }
    }

    fn with_wildcard(&mut self, text: &str) -> String {
        let characters: Vec<char> = text.chars().collect();
        let from = self.random.index(characters.len() + 1);
        let to = from + self.random.index(characters.len() + 1 - from);
        let part = |range: &[char]| range.iter().collect::<String>();
        match characters.get(from) {
            Some(_) if self.random.chance(300) => {
                format!(
                    "{}?{}",
                    part(&characters[..from]),
                    part(&characters[from + 1..])
                )
            }
            _ => format!("{}*{}", part(&characters[..from]), part(&characters[to..])),
        }
    }

    /// Puts a variable where its value stands.
    fn with_variable(&mut self, text: &str) -> String {
        let request = self.request;
        let values = request
            .context
            .iter()
            .filter_map(|(key, values)| match values.as_slice() {
                [value]
                    if key != TAG_KEYS && !value.is_empty() && text.contains(value.as_str()) =>
                {
                    Some((key, value))
                }
                _ => None,
            });
        let values: Vec<(&String, &String)> = values.collect();
        if values.is_empty() {
            let key = self
                .random
                .pick(&["aws:PrincipalTag/Team", "aws:TokenIssueTime"]);
            return match text.contains("red") {
                true => text.replacen("red", &format!("${{{key}, 'red'}}"), 1),
                false => format!("{text}${{{key}, ''}}"),
            };
        }
        let (key, value) = values[self.random.index(values.len())];
        let variable = match self.random.weighted(&[3, 1, 1]) {
            0 => format!("${{{key}}}"),
            1 => format!("${{{}}}", key.to_uppercase()),
            _ => format!("${{{key}, 'nobody *'}}"),
        };
        text.replacen(value.as_str(), &variable, 1)
    }

    fn condition(&mut self) -> (String, String, Value) {
        let (key, kind, values) = self.random.pick(&KEYS);
        let operator = self.operator(kind);
        let found = self
            .request
            .values(key)
            .and_then(<[String]>::first)
            .cloned();
        let mut wanted = Vec::new();
        for _ in 0..self.random.between(1, 2) {
            let value = match &found {
                Some(found) if self.random.chance(700) => found.clone(),
                _ => self.random.pick(values).to_owned(),
            };
            wanted.push(self.wanted(operator, &value));
        }
        if operator == "Null" {
            return (
                operator.to_owned(),
                key.to_owned(),
                json!(self.random.chance(500).to_string()),
            );
        }
        let set = match (key == TAG_KEYS, self.random.below(10)) {
            (true, 0..4) | (false, 0) => "ForAllValues:",
            (true, 4..8) | (false, 1) => "ForAnyValue:",
            _ => "",
        };
        let if_exists = if self.random.chance(250) {
            "IfExists"
        } else {
            ""
        };
        let key = if self.random.chance(200) {
            key.to_lowercase()
        } else {
            key.to_owned()
        };
        (
            format!("{set}{operator}{if_exists}"),
            key,
            self.one_or_list(wanted),
        )
    }

    fn operator(&mut self, kind: Kind) -> &'static str {
        const TEXT: [&str; 7] = [
            "StringEquals",
            "StringNotEquals",
            "StringEqualsIgnoreCase",
            "StringNotEqualsIgnoreCase",
            "StringLike",
            "StringNotLike",
            "BinaryEquals",
        ];
        const NUMBER: [&str; 6] = [
            "NumericEquals",
            "NumericNotEquals",
            "NumericLessThan",
            "NumericLessThanEquals",
            "NumericGreaterThan",
            "NumericGreaterThanEquals",
        ];
        const DATE: [&str; 6] = [
            "DateEquals",
            "DateNotEquals",
            "DateLessThan",
            "DateLessThanEquals",
            "DateGreaterThan",
            "DateGreaterThanEquals",
        ];
        const ARN: [&str; 4] = ["ArnEquals", "ArnLike", "ArnNotEquals", "ArnNotLike"];
        if self.random.chance(50) {
            return "Null";
        }
        match kind {
            Kind::Number => self.random.pick(&NUMBER),
            Kind::Date => self.random.pick(&DATE),
            Kind::Bool => "Bool",
            Kind::Address => self.random.pick(&["IpAddress", "NotIpAddress"]),
            Kind::Arn if self.random.chance(800) => self.random.pick(&ARN),
            Kind::Arn | Kind::Text => self.random.pick(&TEXT),
        }
    }

    /// A value that an operator compares as equal, or nearly.
    fn wanted(&mut self, operator: &str, value: &str) -> Value {
        match operator {
            "StringLike" | "StringNotLike" => json!(self.pattern(value)),
            "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => json!(value.to_uppercase()),
            "StringEquals" | "StringNotEquals" if self.random.chance(400) => {
                json!(self.with_variable(value))
            }
            "BinaryEquals" => json!(STANDARD.encode(value)),
            "IpAddress" | "NotIpAddress" => {
                let prefixes = if value.contains(':') {
                    ["", "/32", "/64", "/128"]
                } else {
                    ["", "/8", "/25", "/32"]
                };
                json!(format!("{value}{}", self.random.pick(&prefixes)))
            }
            "Bool" if self.random.chance(300) => json!(value == "true"),
            _ if operator.starts_with("Numeric") => self.number(value),
            _ if operator.starts_with("Date") => self.date(value),
            _ if operator.starts_with("Arn") => self.arn(value),
            _ => json!(value),
        }
    }

    fn number(&mut self, value: &str) -> Value {
        match (value.parse::<i64>(), self.random.below(4)) {
            (Ok(number), 0) => json!(number),
            (Ok(number), 1) => json!(format!("{number}.0")),
            (Ok(number), 2) => json!(number as f64 + 0.5),
            _ => json!(value),
        }
    }

    /// The same moment in other words, or another one.
    fn date(&mut self, value: &str) -> Value {
        let others = [
            "2026-08-15T07:30Z",
            "2026-08-15T09:30:00+02:00",
            "2026-08-15T07:30:00.5Z",
            "2026-08-15",
            "2026-08",
            "1786779000",
        ];
        if self.random.chance(500) {
            json!(value)
        } else {
            json!(self.random.pick(&others))
        }
    }

    /// With wildcards in one of its fields; or with one for two fields, which only a text could match.
    fn arn(&mut self, value: &str) -> Value {
        if let Some((begin, end)) = value.split_once(":eu-west-1:111122223333:")
            && self.random.chance(600)
        {
            return json!(format!("{begin}:*:{end}"));
        }
        let mut fields: Vec<String> = value.splitn(6, ':').map(str::to_owned).collect();
        let at = self.random.index(fields.len());
        fields[at] = self.pattern(&fields[at].clone());
        json!(fields.join(":"))
    }
}
