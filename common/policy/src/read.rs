//! Parses a document into a policy. Anything not understood is refused: an ignored rule would be a false promise.

use crate::condition::{Condition, Operator};
use crate::context::{Context, folded};
use crate::diagnostics::{Diagnostics, inapplicable_conditions, ineffective_denial, open_trust};
use crate::json::{Data, Member, PolicyError, Value, Wrong, parse};
use crate::names::{
    is_extended_key, is_key, is_key_elsewhere, is_well_formed, names_an_action,
    names_an_assumption, names_an_extended_action, names_elsewhere, permission_for,
};
use crate::pattern::{Part, Template};
use crate::policy::{Effect, Patterns, Policy, Statement};
use crate::principal::Principals;
use std::cell::RefCell;

/// The largest policy.
pub const POLICY_BYTES_MAX: usize = 20 * 1024;

const WARNINGS_MAX: usize = 16;

/// What the resources of all buckets begin with.
pub(crate) const ARN: &str = "arn:aws:s3:::";

impl Policy {
    /// Reads the policy of a bucket.
    ///
    /// # Errors
    /// The first error, and its position.
    pub fn parse(text: &str, bucket: &str) -> Result<Self, PolicyError> {
        read(text, Holder::Bucket(bucket)).map_err(|wrong| wrong.in_text(text))
    }

    /// Reads the policy of a user, a group or a role: it names no principal, and may refer to other services.
    ///
    /// # Errors
    /// As [`Policy::parse`].
    pub fn parse_of_identity(text: &str) -> Result<Self, PolicyError> {
        read(text, Holder::Identity).map_err(|wrong| wrong.in_text(text))
    }

    /// Reads the trust policy of a role: it says who may assume the role, and names no resource.
    ///
    /// # Errors
    /// As [`Policy::parse`].
    pub fn parse_trust(text: &str) -> Result<Self, PolicyError> {
        read(text, Holder::Trust).map_err(|wrong| wrong.in_text(text))
    }
}

/// What a policy belongs to.
#[derive(Clone, Copy)]
enum Holder<'a> {
    /// The bucket of this name.
    Bucket(&'a str),
    /// The requester.
    Identity,
    /// A role: the policy says who may assume it.
    Trust,
}

fn read(text: &str, holder: Holder<'_>) -> Result<Policy, Wrong> {
    if text.len() > POLICY_BYTES_MAX {
        let message = format!("a policy can have at most {POLICY_BYTES_MAX} bytes");
        return Err(Wrong::new(POLICY_BYTES_MAX, message));
    }
    let document = parse(text)?;
    let mut members = Members::of(&document)?;
    let has_variables = match members.take("Version") {
        None => false,
        Some(version) => match as_text(&version.value)? {
            "2012-10-17" => true,
            "2008-10-17" => false,
            _ => {
                return Err(Wrong::new(
                    version.value.at,
                    "Version must be 2012-10-17 or 2008-10-17",
                ));
            }
        },
    };
    if let Some(id) = members.take("Id") {
        as_text(&id.value)?;
    }
    let statements = members.require("Statement")?;
    members.end()?;
    let reader = Reader {
        text,
        holder,
        has_variables,
        diagnostics: RefCell::default(),
    };
    let statements = match &statements.value.data {
        Data::List(list) if list.is_empty() => {
            return Err(Wrong::new(
                statements.value.at,
                "a policy needs at least one statement",
            ));
        }
        Data::List(list) => list.iter().map(|value| reader.statement(value)).collect(),
        _ => reader.statement(&statements.value).map(|one| vec![one]),
    };
    Ok(Policy {
        statements: statements?,
        diagnostics: reader.diagnostics.into_inner(),
        ..Policy::default()
    })
}

struct Reader<'a> {
    text: &'a str,
    holder: Holder<'a>,
    has_variables: bool,
    diagnostics: RefCell<Diagnostics>,
}

impl Reader<'_> {
    fn statement(&self, value: &Value) -> Result<Statement, Wrong> {
        let mut members = Members::of(value)?;
        let sid = members.take("Sid");
        let sid = sid.map(|sid| as_text(&sid.value)).transpose()?;
        let effect = members.require("Effect")?;
        let effect = match as_text(&effect.value)? {
            "Allow" => Effect::Allow,
            "Deny" => Effect::Deny,
            _ => return Err(Wrong::new(effect.value.at, "Effect must be Allow or Deny")),
        };
        let principals = self.principals(&mut members, effect)?;
        let (action, is_negated) = members.either("Action", "NotAction")?;
        let actions = Patterns {
            any_of: self.each(&action.value, |at, text| self.action(at, text))?,
            is_negated,
        };
        let resources = self.resources(&mut members, &actions)?;
        let conditions = match members.take("Condition") {
            None => Vec::new(),
            Some(condition) => self.conditions(&condition.value)?,
        };
        members.end()?;
        let statement = Statement {
            sid: sid.map(str::to_owned),
            line: self.text[..value.at].matches('\n').count() + 1,
            effect,
            principals,
            actions,
            resources,
            conditions,
        };
        let danger = match self.holder {
            Holder::Bucket(bucket) => {
                ineffective_denial(&statement, Some(&format!("{ARN}{bucket}")))
            }
            Holder::Trust => open_trust(&statement),
            Holder::Identity => None,
        };
        if let Some(message) = danger {
            let first = &mut self.diagnostics.borrow_mut().unsafe_statement;
            first.get_or_insert_with(|| Wrong::new(value.at, message).in_text(self.text));
        }
        if let Holder::Bucket(_) = self.holder {
            self.note_inapplicable_conditions(value.at, &statement);
        } else if self.is_of_identity() && effect == Effect::Deny {
            // IAM accepts a denial that cannot match, so it only gets a warning.
            let dead = inapplicable_conditions(&statement).find(|(_, is_dead)| *is_dead);
            if let Some(why) = ineffective_denial(&statement, None).or(dead.map(|it| it.0)) {
                self.warn(value.at, why);
            }
        }
        Ok(statement)
    }

    fn note_inapplicable_conditions(&self, at: usize, statement: &Statement) {
        let mut fatal = None;
        for (message, never_matches) in inapplicable_conditions(statement) {
            if never_matches && statement.effect == Effect::Deny {
                fatal.get_or_insert(message);
            } else {
                self.warn(at, message);
            }
        }
        if let Some(message) = fatal {
            let why = Wrong::new(at, message).in_text(self.text);
            let denials = &mut self.diagnostics.borrow_mut().dead_denials;
            denials.push((statement.clone(), why));
        }
    }

    fn warn(&self, at: usize, message: String) {
        let warnings = &mut self.diagnostics.borrow_mut().warnings;
        if warnings.len() < WARNINGS_MAX {
            warnings.push(Wrong::new(at, message).in_text(self.text));
        }
    }

    fn principals(&self, members: &mut Members<'_>, effect: Effect) -> Result<Principals, Wrong> {
        if let Holder::Identity = self.holder {
            let named = members.take("Principal");
            return match named.or_else(|| members.take("NotPrincipal")) {
                None => Ok(Principals::everyone()),
                Some(member) => {
                    let message = "this policy cannot name principals: it applies to the identity it is attached to";
                    Err(Wrong::new(member.at, message))
                }
            };
        }
        let (principal, is_negated) = members.either("Principal", "NotPrincipal")?;
        if is_negated && matches!(self.holder, Holder::Trust) {
            let message = "a trust policy cannot use NotPrincipal: list who may assume the role";
            return Err(Wrong::new(principal.at, message));
        }
        if is_negated && effect == Effect::Allow {
            let message = "NotPrincipal needs the effect Deny: it would allow everyone else";
            return Err(Wrong::new(principal.at, message));
        }
        let named = Principals::read(&principal.value)?;
        Ok(match is_negated {
            true => Principals::AllBut(named),
            false => Principals::Named(named),
        })
    }

    fn resources(&self, members: &mut Members<'_>, actions: &Patterns) -> Result<Patterns, Wrong> {
        if let Holder::Trust = self.holder {
            // The role that has the policy.
            let any_of = vec![self.template(0, "*", true)?];
            return Ok(Patterns {
                any_of,
                is_negated: false,
            });
        }
        // MinIO's policies name no resource for its own services, such as `admin:*`.
        let has_resource = members
            .left
            .iter()
            .any(|member| member.name.ends_with("Resource"));
        if !has_resource && self.is_of_identity() && are_of_other_services(actions) {
            return Ok(Patterns {
                any_of: Vec::new(),
                is_negated: false,
            });
        }
        let (resource, is_negated) = members.either("Resource", "NotResource")?;
        Ok(Patterns {
            any_of: self.each(&resource.value, |at, text| self.resource(at, text))?,
            is_negated,
        })
    }

    fn each(
        &self,
        value: &Value,
        read: impl Fn(usize, &str) -> Result<Template, Wrong>,
    ) -> Result<Vec<Template>, Wrong> {
        let texts = texts(value)?;
        texts.iter().map(|(at, text)| read(*at, text)).collect()
    }

    fn is_of_identity(&self) -> bool {
        matches!(self.holder, Holder::Identity)
    }

    fn template(&self, at: usize, text: &str, has_wildcards: bool) -> Result<Template, Wrong> {
        if ["*,", ",arn:", " arn:"].iter().any(|it| text.contains(it)) {
            self.warn(at, format!("{text:?} is one value: write a list as [a, b]"));
        } else if !self.has_variables && text.contains("${") {
            self.warn(at, "variables need the Version 2012-10-17".to_owned());
        }
        Template::parse(text, self.has_variables, has_wildcards)
            .map_err(|message| Wrong::new(at, message))
    }

    fn action(&self, at: usize, text: &str) -> Result<Template, Wrong> {
        // Permissions have no variables.
        let pattern = Template::parse(&text.to_ascii_lowercase(), false, true)
            .map_err(|message| Wrong::new(at, message))?;
        if let Holder::Trust = self.holder {
            let message =
                format!("{text:?} is not an action that assumes a role: use sts:AssumeRole");
            return match names_an_assumption(pattern.parts()) {
                true => Ok(pattern),
                false => Err(Wrong::new(at, message)),
            };
        }
        let lower = text.to_ascii_lowercase();
        let is_elsewhere = names_elsewhere(&lower);
        if is_elsewhere && self.is_of_identity() || names_an_action(pattern.parts()) {
            return Ok(pattern);
        }
        if is_elsewhere && lower.starts_with("s3:") || names_an_extended_action(pattern.parts()) {
            return Ok(pattern);
        }
        let advice = permission_for(&lower)
            .map(|name| format!(": use {name}"))
            .unwrap_or_default();
        let message = format!("S3 has no action {text:?} for buckets and objects{advice}");
        // IAM accepts any name, and published policies rely on that. S3 does not.
        if !self.is_of_identity() || !is_well_formed(&lower) {
            return Err(Wrong::new(at, message));
        }
        if !text.eq_ignore_ascii_case(crate::FORCE_DELETE_BUCKET) {
            self.warn(at, message);
        }
        Ok(pattern)
    }

    fn resource(&self, at: usize, text: &str) -> Result<Template, Wrong> {
        let fields: Vec<&str> = text.splitn(6, ':').collect();
        let mut before = fields.iter().take(5);
        if self.has_variables && before.any(|field| field.contains("${")) {
            let message = "in an ARN, variables are only allowed after the fifth colon";
            return Err(Wrong::new(at, message));
        }
        if fields.get(2).is_some_and(|it| it.contains(['*', '?'])) {
            let message = "in an ARN, the service cannot contain a wildcard";
            return Err(Wrong::new(at, message));
        }
        let pattern = self.template(at, text, true)?;
        let Holder::Bucket(bucket) = self.holder else {
            let is_arn = text == "*" || text.starts_with("arn:");
            let message = format!(
                "{text:?} is not a valid resource: use \"*\", or an ARN such as {ARN}bucket/*"
            );
            return is_arn.then_some(pattern).ok_or(Wrong::new(at, message));
        };
        let own = format!("{ARN}{bucket}");
        match may_begin_with(pattern.parts(), &own) {
            true => Ok(pattern),
            false => Err(Wrong::new(
                at,
                format!("{text:?} is not a resource of this bucket: use {own} or {own}/*"),
            )),
        }
    }

    fn conditions(&self, value: &Value) -> Result<Vec<Condition>, Wrong> {
        let mut conditions = Vec::new();
        for operator in object(value)? {
            let Some(found) = Operator::find(&operator.name) else {
                let message = format!("there is no condition operator {:?}", operator.name);
                return Err(Wrong::new(operator.at, message));
            };
            let mut names = Vec::new();
            for key in object(&operator.value)? {
                let name = folded(&key.name);
                if names.contains(&name) {
                    let message = format!("{:?} appears twice (keys ignore case)", key.name);
                    return Err(Wrong::new(key.at, message));
                }
                names.push(name.clone());
                // A trust policy tests the claims of identity providers: `idp.example.com/path:sub`.
                let may_be_elsewhere = !matches!(self.holder, Holder::Bucket(_));
                let is_elsewhere = may_be_elsewhere && is_key_elsewhere(&name);
                if !is_elsewhere && !is_key(&name) && !is_extended_key(&name) {
                    let message = format!("S3 has no condition key {:?}", key.name);
                    return Err(Wrong::new(key.at, message));
                }
                let values = self.each(&key.value, |at, text| self.value(found, at, text))?;
                let network = |it: &Template| it.text(&Context::default())?.parse().ok();
                let listed = Vec::from_iter(texts(&key.value)?.into_iter().map(|it| it.1));
                conditions.push(Condition {
                    written: format!("{} {} {}", key.name, operator.name, listed.join(", ")),
                    operator: found,
                    name: operator.name.clone(),
                    key: name,
                    networks: values.iter().filter_map(network).collect(),
                    values,
                });
            }
        }
        Ok(conditions)
    }

    fn value(&self, operator: Operator, at: usize, text: &str) -> Result<Template, Wrong> {
        let value = self.template(at, text, operator.has_wildcards())?;
        match operator.refuse(text) {
            None => Ok(value),
            Some(wanted) => Err(Wrong::new(at, format!("{text:?} is not {wanted}"))),
        }
    }
}

/// Whether no request to Ringfort can need one of these actions.
fn are_of_other_services(actions: &Patterns) -> bool {
    let is_other = |action: &Template| {
        let text: String = action.parts().iter().filter_map(Part::as_char).collect();
        is_well_formed(&text)
            && !["s3:", "iam:", "sts:"]
                .iter()
                .any(|own| text.starts_with(own))
    };
    !actions.is_negated && actions.any_of.iter().all(is_other)
}

/// Whether a pattern can match the bucket itself or something in it.
fn may_begin_with(pattern: &[Part], own: &str) -> bool {
    let mut own = own.chars();
    for part in pattern {
        match (part, own.next()) {
            // From here on it may match anything.
            (Part::Many | Part::Variable { .. }, _) => return true,
            (Part::Char('/') | Part::One, None) => return true,
            (Part::Char(wanted), Some(character)) if *wanted == character => {}
            (Part::One, Some(_)) => {}
            _ => return false,
        }
    }
    own.next().is_none()
}

/// The elements of an object, which are taken one by one.
struct Members<'a> {
    at: usize,
    left: Vec<&'a Member>,
}

impl<'a> Members<'a> {
    fn of(value: &'a Value) -> Result<Self, Wrong> {
        Ok(Self {
            at: value.at,
            left: object(value)?.iter().collect(),
        })
    }

    fn take(&mut self, name: &str) -> Option<&'a Member> {
        let index = self.left.iter().position(|member| member.name == name)?;
        Some(self.left.remove(index))
    }

    fn require(&mut self, name: &str) -> Result<&'a Member, Wrong> {
        let at = self.at;
        self.take(name)
            .ok_or_else(|| Wrong::new(at, format!("{name} is missing")))
    }

    /// One of two elements, and whether it is the second.
    fn either(&mut self, name: &str, negated: &str) -> Result<(&'a Member, bool), Wrong> {
        match (self.take(name), self.take(negated)) {
            (Some(member), None) => Ok((member, false)),
            (None, Some(member)) => Ok((member, true)),
            (None, None) => Err(Wrong::new(self.at, format!("{name} is missing"))),
            (Some(_), Some(second)) => {
                let message = format!("{name} and {negated} are mutually exclusive");
                Err(Wrong::new(second.at, message))
            }
        }
    }

    fn end(self) -> Result<(), Wrong> {
        match self.left.first() {
            None => Ok(()),
            Some(member) => {
                let message = format!("unexpected element {:?}", member.name);
                Err(Wrong::new(member.at, message))
            }
        }
    }
}

fn object(value: &Value) -> Result<&[Member], Wrong> {
    match &value.data {
        Data::Object(members) => Ok(members),
        _ => Err(Wrong::new(value.at, "expected a JSON object")),
    }
}

fn as_text(value: &Value) -> Result<&str, Wrong> {
    match &value.data {
        Data::Text(text) => Ok(text),
        _ => Err(Wrong::new(value.at, "expected a quoted string")),
    }
}

/// One value or a list of them, each with its place.
pub(crate) fn texts(value: &Value) -> Result<Vec<(usize, String)>, Wrong> {
    let one = |value: &Value| match &value.data {
        Data::Text(text) | Data::Number(text) => Ok((value.at, text.clone())),
        Data::Bool(truth) => Ok((value.at, truth.to_string())),
        _ => Err(Wrong::new(value.at, "expected a quoted string")),
    };
    match &value.data {
        Data::List(list) if list.is_empty() => Err(Wrong::new(value.at, "this list is empty")),
        Data::List(list) => list.iter().map(one).collect(),
        _ => one(value).map(|one| vec![one]),
    }
}
