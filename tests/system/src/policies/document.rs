//! Which documents can be the policy of a bucket: the grammar of the language, and what its pages forbid.

use super::condition::{is_operator, strings, takes_variables};
use super::is_same_key;
use serde_json::{Map, Value};

type Checked = Result<(), &'static str>;

/// Names the first rule that a document breaks.
///
/// # Errors
/// That rule.
pub fn check(document: &Value) -> Checked {
    let policy = object(document)?;
    only(policy, &["Version", "Id", "Statement"])?;
    let version = policy.get("Version");
    ensure(
        version.is_none_or(|v| v == "2012-10-17" || v == "2008-10-17"),
        "there are two versions",
    )?;
    ensure(
        policy.get("Id").is_none_or(Value::is_string),
        "an Id is a text",
    )?;
    let has_variables = version.is_some_and(|v| v == "2012-10-17");
    let statements = policy.get("Statement").ok_or("a policy has statements")?;
    each(statements)?
        .iter()
        .try_for_each(|statement| check_statement(statement, has_variables))
}

fn check_statement(statement: &Value, has_variables: bool) -> Checked {
    let statement = object(statement)?;
    let elements = [
        "Sid",
        "Principal",
        "NotPrincipal",
        "Effect",
        "Action",
        "NotAction",
        "Resource",
        "NotResource",
        "Condition",
    ];
    only(statement, &elements)?;
    ensure(
        statement.get("Sid").is_none_or(Value::is_string),
        "a Sid is a text",
    )?;
    let effect = statement.get("Effect").ok_or("a statement has an effect")?;
    ensure(
        effect == "Allow" || effect == "Deny",
        "an effect is Allow or Deny, in this case",
    )?;
    ensure(
        effect == "Deny" || !statement.contains_key("NotPrincipal"),
        "NotPrincipal is for denials",
    )?;
    check_principals(either(statement, "Principal", "NotPrincipal")?)?;
    for action in texts(either(statement, "Action", "NotAction")?)? {
        ensure(
            action == "*" || (action.contains(':') && !action.contains("${")),
            "an action is * or service:name, without variables",
        )?;
    }
    for resource in texts(either(statement, "Resource", "NotResource")?)? {
        check_resource(&resource, has_variables)?;
    }
    match statement.get("Condition") {
        Some(conditions) => check_conditions(object(conditions)?, has_variables),
        None => Ok(()),
    }
}

fn check_principals(principals: &Value) -> Checked {
    if principals == "*" {
        return Ok(());
    }
    let kinds = object(principals)?;
    ensure(!kinds.is_empty(), "there is a principal")?;
    only(kinds, &["AWS", "CanonicalUser", "Federated", "Service"])?;
    for (kind, principals) in kinds {
        for principal in texts(principals)? {
            let is_everyone = kind == "AWS" && principal == "*";
            ensure(
                is_everyone || !principal.contains(['*', '?']),
                "a wildcard cannot be a part of a principal",
            )?;
            ensure(!principal.contains("${"), "principals have no variables")?;
        }
    }
    Ok(())
}

/// Variables can stand for the last field of an ARN, and no wildcard for the service.
fn check_resource(resource: &str, has_variables: bool) -> Checked {
    if resource == "*" {
        return Ok(());
    }
    ensure(resource.starts_with("arn:"), "a resource is * or an ARN")?;
    let fields: Vec<&str> = resource.splitn(6, ':').collect();
    let has_wildcard = fields
        .get(2)
        .is_some_and(|service| service.contains(['*', '?']));
    ensure(!has_wildcard, "no wildcard stands for the service")?;
    if !has_variables {
        return Ok(());
    }
    let is_early = fields.iter().take(5).any(|field| field.contains("${"));
    ensure(!is_early, "a variable is behind the fifth colon")?;
    check_variables(resource)
}

fn check_conditions(conditions: &Map<String, Value>, has_variables: bool) -> Checked {
    for (operator, keys) in conditions {
        ensure(is_operator(operator), "an operator is one of the list")?;
        let keys = object(keys)?;
        for (key, values) in keys {
            let same = keys.keys().filter(|other| is_same_key(other, key));
            ensure(
                same.count() == 1,
                "a condition key is there once, in any case",
            )?;
            for value in texts(values)?.iter().filter(|_| has_variables) {
                ensure(
                    takes_variables(operator) || !value.contains("${"),
                    "only texts and ARNs are compared with variables",
                )?;
                check_variables(value)?;
            }
        }
    }
    Ok(())
}

/// `${key}` or `${key, 'default'}`.
fn check_variables(text: &str) -> Checked {
    for begun in text.split("${").skip(1) {
        let (variable, _) = begun.split_once('}').ok_or("a variable has two braces")?;
        let (key, default) = match variable.split_once(',') {
            Some((key, default)) => (key, default.strip_prefix(' ')),
            None => (variable, Some("''")),
        };
        ensure(!key.is_empty(), "a variable has a name")?;
        ensure(!key.contains(' '), "there is no space in a variable's name")?;
        let is_quoted =
            |text: &str| text.len() > 1 && text.starts_with('\'') && text.ends_with('\'');
        ensure(
            default.is_some_and(is_quoted),
            "a default is in single quotes",
        )?;
    }
    Ok(())
}

fn ensure(is_so: bool, rule: &'static str) -> Checked {
    if is_so { Ok(()) } else { Err(rule) }
}

fn object(value: &Value) -> Result<&Map<String, Value>, &'static str> {
    value.as_object().ok_or("this element is an object")
}

/// One value, or a list of at least one.
fn each(value: &Value) -> Result<&[Value], &'static str> {
    match value {
        Value::Array(values) if values.is_empty() => Err("a list has one or more values"),
        Value::Array(values) => Ok(values),
        one => Ok(std::slice::from_ref(one)),
    }
}

/// One text or a list of them. Quotation marks are optional for numbers and Booleans.
fn texts(value: &Value) -> Result<Vec<String>, &'static str> {
    let is_text = |value: &Value| value.is_string() || value.is_number() || value.is_boolean();
    ensure(
        each(value)?.iter().all(is_text),
        "this element is a text or a list of texts",
    )?;
    Ok(strings(value))
}

fn only(object: &Map<String, Value>, known: &[&str]) -> Checked {
    ensure(
        object.keys().all(|key| known.contains(&key.as_str())),
        "there are no other elements",
    )
}

/// An element or its opposite: exactly one of them.
fn either<'v>(
    statement: &'v Map<String, Value>,
    element: &str,
    opposite: &str,
) -> Result<&'v Value, &'static str> {
    match (statement.get(element), statement.get(opposite)) {
        (Some(one), None) | (None, Some(one)) => Ok(one),
        _ => Err("a statement has this element or its opposite"),
    }
}
