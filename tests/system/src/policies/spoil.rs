//! Changes one thing in a policy, after which it is often none any more.

use crate::random::Random;
use serde_json::{Map, Value, json};

/// The policy with a change.
#[must_use]
pub fn spoiled(random: &mut Random, policy: &Value) -> Value {
    let mut policy = policy.clone();
    policy["Version"] = json!("2012-10-17");
    let is_whole = random.chance(150);
    let place = match policy["Statement"].as_array().map(Vec::len) {
        _ if is_whole => &mut policy,
        None => &mut policy["Statement"],
        Some(count) => &mut policy["Statement"][random.index(count)],
    };
    let Some(object) = place.as_object_mut() else {
        return policy;
    };
    match random.weighted(&[2, 2, 3, 12]) {
        0 => {
            let names: Vec<String> = object.keys().cloned().collect();
            object.remove(&names[random.index(names.len())]);
        }
        1 => {
            let names: Vec<String> = object.keys().cloned().collect();
            object[&names[random.index(names.len())]] = odd(random);
        }
        2 => add_element(random, object),
        _ if is_whole => {
            object.insert(
                "Version".to_owned(),
                json!(random.pick(&["2012-10-18", "2012-10-17", "latest"])),
            );
        }
        _ => change_statement(random, object),
    }
    policy
}

/// A value that few elements can have.
fn odd(random: &mut Random) -> Value {
    match random.below(7) {
        0 => Value::Null,
        1 => json!([]),
        2 => json!({}),
        3 => json!(7),
        4 => json!(true),
        5 => json!("x"),
        _ => json!([["x"]]),
    }
}

fn add_element(random: &mut Random, object: &mut Map<String, Value>) {
    let (name, value) = match random.below(8) {
        0 => ("Sid", json!("one")),
        1 => ("Id", json!("one")),
        2 => ("Comment", json!("one")),
        3 => ("NotAction", json!("s3:GetObject")),
        4 => ("Action", json!("s3:GetObject")),
        5 => ("NotResource", json!("arn:aws:s3:::photos/*")),
        6 => ("NotPrincipal", json!({"AWS": "111122223333"})),
        _ => ("effect", json!("Allow")),
    };
    object.insert(name.to_owned(), value);
}

fn change_statement(random: &mut Random, statement: &mut Map<String, Value>) {
    let (name, value) = match random.below(5) {
        0 => ("Effect", json!(random.pick(&["allow", "DENY", "Audit"]))),
        1 => ("Principal", principal(random)),
        2 => (
            "Action",
            json!(random.pick(&["s3:${aws:username}", "GetObject", "s3:GetObject", ""])),
        ),
        3 => ("Resource", json!(random.pick(&RESOURCES))),
        _ => ("Condition", condition(random)),
    };
    statement.remove(&format!("Not{name}"));
    statement.insert(name.to_owned(), value);
}

const RESOURCES: [&str; 9] = [
    "arn:aws:*:::photos/*",
    "arn:${aws:username}:s3:::photos/*",
    "arn:aws:s3:::photos/${aws:username",
    "arn:aws:s3:::photos/${}",
    "arn:aws:s3:::photos/${aws: username}",
    "arn:aws:s3:::photos/${aws:username, nobody}",
    "arn:aws:s3:::photos/${aws:username, 'nobody'}",
    "photos/*",
    "arn:*:s3:::photos/*",
];

fn principal(random: &mut Random) -> Value {
    match random.below(8) {
        0 => json!({"AWS": "arn:aws:iam::111122223333:user/*"}),
        1 => json!({"AWS": "arn:aws:iam::111122223333:user/${aws:username}"}),
        2 => json!({"AWS": ["11112222333?"]}),
        3 => json!({"aws": "111122223333"}),
        4 => json!({"Service": "*"}),
        5 => json!({"AWS": []}),
        6 => json!("111122223333"),
        _ => json!({"AWS": "111122223333", "Service": ["logging.s3.amazonaws.com"]}),
    }
}

fn condition(random: &mut Random) -> Value {
    match random.below(14) {
        0 => json!({"StringEqual": {"aws:username": "a"}}),
        1 => json!({"stringequals": {"aws:username": "a"}}),
        2 => json!({"NullIfExists": {"aws:username": "true"}}),
        3 => json!({"ForAnyValue:Null": {"aws:username": "true"}}),
        4 => json!({"ForSomeValues:StringEquals": {"aws:username": "a"}}),
        5 => json!({"IfExistsStringEquals": {"aws:username": "a"}}),
        6 => json!({"StringEquals": {"aws:username": "a", "AWS:UserName": "b"}}),
        7 => json!({"StringEquals": {"aws:username": []}}),
        8 => json!({"StringEquals": {"aws:username": {"a": "b"}}}),
        9 => json!({"StringEquals": "aws:username"}),
        10 => json!({"Bool": {"aws:SecureTransport": "${aws:PrincipalTag/tls, 'true'}"}}),
        11 => json!({"NumericLessThan": {"s3:max-keys": "${aws:PrincipalTag/most}"}}),
        12 => json!({"StringLike": {"s3:prefix": ["${aws:username}/*", "${aws:username"]}}),
        _ => {
            json!({"ForAllValues:StringLikeIfExists": {"s3:prefix": ["${aws:username}/*", 7, true]}})
        }
    }
}
