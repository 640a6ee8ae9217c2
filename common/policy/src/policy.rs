//! A policy, and its decision on a request.

use crate::arn::{IAM_PREFIX, other_spelling};
use crate::binding::Bindings;
use crate::condition::Condition;
use crate::context::Context;
use crate::diagnostics::Diagnostics;
use crate::pattern::{Part, Template, lowercase, matches};
use crate::principal::{Caller, Principals};

/// A policy that belongs to a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// In the order of the document.
    pub statements: Vec<Statement>,
    /// What to check before the policy is stored.
    pub diagnostics: Diagnostics,
    pub(crate) bindings: Bindings,
}

/// One statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// Its name, if it has one.
    pub sid: Option<String>,
    /// Where it begins.
    pub line: usize,
    /// What it does.
    pub effect: Effect,
    pub(crate) principals: Principals,
    pub(crate) actions: Patterns,
    pub(crate) resources: Patterns,
    pub(crate) conditions: Vec<Condition>,
}

/// What a statement does with the requests that it applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Allows them.
    Allow,
    /// Denies them, whatever allows them.
    Deny,
}

/// `Action` and `Resource`, or `NotAction` and `NotResource`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Patterns {
    pub(crate) any_of: Vec<Template>,
    pub(crate) is_negated: bool,
}

/// A request for one permission.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// Who asks; `None`: anonymous.
    pub caller: Option<Caller<'a>>,
    /// The permission, such as `s3:GetObject`.
    pub action: &'a str,
    /// What it is for, such as `arn:aws:s3:::bucket/key`.
    pub resource: &'a str,
    /// What else is known of it.
    pub context: &'a Context,
}

impl<'a> Request<'a> {
    /// A request that names no caller. That is enough for an identity's policies, which have no principals.
    pub const fn new(action: &'a str, resource: &'a str, context: &'a Context) -> Self {
        Self {
            caller: None,
            action,
            resource,
            context,
        }
    }
}

/// A policy's decision on a request. Statements are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// This statement denies it.
    Denied(usize),
    /// This statement allows it, and none denies it.
    Allowed(usize, Grant),
    /// No statement applies.
    Silent,
}

/// How a statement names the caller, from least to most specific.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grant {
    /// The account, which decides for itself what its users may do with the grant.
    Account,
    /// Everyone.
    Everyone,
    /// The user.
    User,
}

/// Why a statement does not apply to a request.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Mismatch {
    /// It is for other principals.
    #[display("other principals")]
    Principal,
    /// It is for other permissions.
    #[display("other actions")]
    Action,
    /// It is for other buckets or objects.
    #[display("other resources")]
    Resource,
    /// This condition does not hold.
    #[display("condition {_0} is false")]
    Condition(String),
}

impl Policy {
    /// The resources that its Allow statements name, with variables resolved and wildcards as they were written.
    pub fn allowed_resources<'a>(
        &'a self,
        context: &'a Context,
    ) -> impl Iterator<Item = String> + 'a {
        let statements = self.statements.iter();
        statements
            .filter(|it| it.effect == Effect::Allow && !it.resources.is_negated)
            .flat_map(|it| &it.resources.any_of)
            .filter_map(|it| it.text(context))
    }

    /// Decides a request: a statement that denies it overrides all others.
    pub fn judge(&self, request: &Request<'_>) -> Verdict {
        let mut allowed: Option<(Grant, usize)> = None;
        let action = request.action.to_ascii_lowercase();
        for (index, statement) in self.statements.iter().enumerate() {
            let Ok(grant) = statement.covers(request, &action) else {
                continue;
            };
            if statement.false_condition(request.context).is_some() {
                continue;
            }
            match statement.effect {
                Effect::Deny => return Verdict::Denied(index),
                Effect::Allow if allowed.is_none_or(|(best, _)| grant > best) => {
                    allowed = Some((grant, index));
                }
                Effect::Allow => {}
            }
        }
        allowed.map_or(Verdict::Silent, |(grant, index)| {
            Verdict::Allowed(index, grant)
        })
    }

    /// Whether a condition or variable uses a key with this lower-case prefix. If not, a costly lookup can be skipped.
    pub fn asks_for(&self, prefix: &str) -> bool {
        self.statements.iter().any(|statement| {
            let mut conditions = statement.conditions.iter();
            let mut resources = statement.resources.any_of.iter();
            conditions.any(|condition| condition.asks_for(prefix))
                || resources.any(|resource| resource.asks_for(prefix))
        })
    }
}

impl Statement {
    /// Whether the statement applies to a request, and how it names the caller.
    ///
    /// # Errors
    /// Why it does not apply.
    pub fn test(&self, request: &Request<'_>) -> Result<Grant, Mismatch> {
        let grant = self.covers(request, &request.action.to_ascii_lowercase())?;
        match self.false_condition(request.context) {
            None => Ok(grant),
            Some(condition) => Err(Mismatch::Condition(condition.to_string())),
        }
    }

    /// Tests everything but the conditions. `action` is the request's, in lower case.
    fn covers(&self, request: &Request<'_>, action: &str) -> Result<Grant, Mismatch> {
        let grant = self.principals.grant(request.caller, self.effect);
        let grant = grant.ok_or(Mismatch::Principal)?;
        if !self.actions.include(action, request.context, self.effect) {
            return Err(Mismatch::Action);
        }
        if !self
            .resources
            .include(request.resource, request.context, self.effect)
        {
            return Err(Mismatch::Resource);
        }
        Ok(grant)
    }

    fn false_condition(&self, context: &Context) -> Option<&Condition> {
        let mut conditions = self.conditions.iter();
        conditions.find(|condition| !condition.holds(context, self.effect))
    }

    /// The unknown condition keys that decide whether it applies. Keys are in lookup form: lower case, but for the name of a tag.
    pub fn depends_on(
        &self,
        request: &Request<'_>,
        is_unknown: &dyn Fn(&str) -> bool,
    ) -> Vec<String> {
        let (unknown, known): (Vec<_>, Vec<_>) =
            self.conditions.iter().partition(|it| is_unknown(&it.key));
        let is_for_request = matches!(self.test(request), Ok(_) | Err(Mismatch::Condition(_)));
        match is_for_request
            && known
                .iter()
                .all(|it| it.holds(request.context, self.effect))
        {
            true => unknown.iter().map(|it| it.key.clone()).collect(),
            false => Vec::new(),
        }
    }
}

impl Patterns {
    /// A pattern with a variable that the request has no value for matches nothing. Nothing is allowed because of that.
    /// If the value is unknown, the pattern matches whatever it could where that restricts the caller, and otherwise nothing.
    fn include(&self, text: &str, context: &Context, effect: Effect) -> bool {
        let respelled = other_spelling(text, "aws:resourceaccount", context);
        let is_restriction = (effect == Effect::Deny) != self.is_negated;
        // IAM's names ignore case, so a name in another case must not escape a restriction.
        let ignores_case = text.starts_with(IAM_PREFIX) && is_restriction;
        let fits = |pattern: &[Part]| {
            std::iter::once(text)
                .chain(respelled.as_deref())
                .any(|text| {
                    if ignores_case {
                        matches(&lowercase(pattern), &text.to_ascii_lowercase())
                    } else {
                        matches(pattern, text)
                    }
                })
        };
        let mut is_unknown = false;
        let is_match = self
            .any_of
            .iter()
            .any(|pattern| match pattern.resolve(context) {
                Some(_) if !is_restriction && pattern.is_unknown(context) => false,
                Some(resolved) => fits(&resolved),
                None => {
                    is_unknown = true;
                    false
                }
            });
        match (is_match, self.is_negated) {
            (false, true) if is_unknown => effect == Effect::Deny,
            (is_match, is_negated) => is_match != is_negated,
        }
    }
}
