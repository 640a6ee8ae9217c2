//! The form of a request: parameters by name, lists as `Name.member.1`.

use super::error::QueryError;
use ringfort_s3::percent::decode_form;

/// The largest form: a policy of 20 KB in which every character is escaped, and some more.
pub const FORM_BYTES_MAX: usize = 64 * 1024;

const PARAMETERS_MAX: usize = 512;

/// Parameters, decoded. None comes twice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryParameters(Vec<(String, String)>);

impl QueryError {
    /// The service does not have the action that a form names.
    pub fn no_such_action(form: &QueryParameters) -> Self {
        let action: String = form.get("Action").unwrap_or("").chars().take(64).collect();
        let message = format!("Ringfort has no action {action:?} here");
        Self::new(400, "InvalidAction", message)
    }
}

impl QueryParameters {
    /// Reads a form.
    ///
    /// # Errors
    /// `MalformedQueryString`.
    pub fn parse(raw: &[u8]) -> Result<Self, QueryError> {
        let malformed = |why| QueryError::new(400, "MalformedQueryString", why);
        let raw = std::str::from_utf8(raw).map_err(|_| malformed("The form is not ASCII"))?;
        let mut parameters: Vec<(String, String)> = Vec::new();
        for piece in raw.split('&').filter(|piece| !piece.is_empty()) {
            if parameters.len() == PARAMETERS_MAX {
                return Err(malformed("The form has too many parameters"));
            }
            let (name, value) = piece.split_once('=').unwrap_or((piece, ""));
            let (Some(name), Some(value)) = (decode_form(name), decode_form(value)) else {
                return Err(malformed(
                    "A parameter is not UTF-8, or its escapes are wrong",
                ));
            };
            if parameters.iter().any(|(known, _)| *known == name) {
                return Err(malformed("A parameter was given more than once"));
            }
            parameters.push((name, value));
        }
        Ok(Self(parameters))
    }

    /// The form with only `Action` and these parameters. A list is named without its `.member.N`.
    ///
    /// # Errors
    /// `ValidationError` for an entry that [`QueryParameters::list`] would miss.
    pub(super) fn only(&self, names: &[&str]) -> Result<Self, QueryError> {
        let mut kept = self.clone();
        kept.0
            .retain(|(name, _)| name == "Action" || names.contains(&base_name(name)));
        for (name, _) in &kept.0 {
            let Some((list, entry)) = name.split_once(".member.") else {
                continue;
            };
            let (number, field) = entry.split_at(entry.find('.').unwrap_or(entry.len()));
            let follows = |index: usize| {
                index > 1
                    && index.to_string() == number
                    && self
                        .get(&format!("{list}.member.{}{field}", index - 1))
                        .is_some()
            };
            if number != "1" && !number.parse().is_ok_and(follows) {
                return Err(QueryError::invalid(format!(
                    "The entries of {list} must be numbered 1, 2, 3 and so on"
                )));
            }
        }
        Ok(kept)
    }

    /// Replaces the value of a parameter that the form has.
    pub fn replace(&mut self, name: &str, value: String) {
        if let Some(parameter) = self.0.iter_mut().find(|(known, _)| known == name) {
            parameter.1 = value;
        }
    }

    /// How many parameters belong to the entries of a list.
    pub(crate) fn count_in(&self, list: &str) -> usize {
        self.0
            .iter()
            .filter(|(name, _)| name != list && base_name(name) == list)
            .count()
    }

    /// A parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        let mut parameters = self.0.iter();
        let found = parameters.find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// A parameter that must be there.
    ///
    /// # Errors
    /// `ValidationError`.
    pub fn require(&self, name: &str) -> Result<&str, QueryError> {
        let value = self.get(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| QueryError::invalid(format!("The parameter {name} is missing")))
    }

    /// A whole number.
    ///
    /// # Errors
    /// `ValidationError`.
    pub fn number(&self, name: &str) -> Result<Option<u64>, QueryError> {
        let wrong = |_| QueryError::invalid(format!("The parameter {name} is not a whole number"));
        self.get(name)
            .map(|text| text.parse().map_err(wrong))
            .transpose()
    }

    /// The entries of a list, `name.member.1` and so on. `field`: of each entry, this one, as in `Tags.member.1.Key`.
    pub fn list(&self, name: &str, field: Option<&str>) -> Vec<&str> {
        let field = field.map(|field| format!(".{field}")).unwrap_or_default();
        let entry = |number: usize| self.get(&format!("{name}.member.{number}{field}"));
        (1..=PARAMETERS_MAX).map_while(entry).collect()
    }
}

fn base_name(name: &str) -> &str {
    name.split_once('.').map_or(name, |(list, _)| list)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn fuzz_query_api_forms() {
        let example = "Action=TagUser&MaxItems=10&Tags.member.1.Key=a+%C3%A9&Tags.member.2.Key=b";
        ringfort_fuzz::fuzz("IAM and STS forms", &[example], |input| {
            let form = QueryParameters::parse(input)?;
            let _ = form.list("Tags", Some("Key"));
            form.number("MaxItems")
        });
    }

    #[test]
    fn parameters_and_lists_are_decoded() {
        let raw = b"Action=TagUser&UserName=a%2Bb+c&Tags.member.1.Key=k&Tags.member.1.Value=&Tags.member.2.Key=l&MaxItems=7&Names.member.1=x";
        let form = QueryParameters::parse(raw).unwrap();
        assert_eq!(form.get("UserName"), Some("a+b c"));
        assert_eq!(form.list("Tags", Some("Key")), ["k", "l"]);
        assert_eq!(form.list("Names", None), ["x"]);
        assert_eq!(form.number("MaxItems").unwrap(), Some(7));
        assert_eq!(form.number("Marker").unwrap(), None);
        assert!(form.number("UserName").is_err());
        assert!(form.require("Path").is_err());
    }

    #[test]
    fn no_entry_of_a_list_is_dropped_silently() {
        let only = |raw: &str| QueryParameters::parse(raw.as_bytes()).unwrap().only(&["L"]);
        let form = only("L.member.2=b&L.member.1=a&M.member.7=c").unwrap();
        assert_eq!(
            (form.list("L", None), form.count_in("M")),
            (vec!["a", "b"], 0)
        );
        for wrong in [
            "L.member.0=a",
            "L.member.2=a",
            "L.member.01=a",
            "L.member.1.K=a&L.member.2.V=b",
        ] {
            assert!(only(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_two_readers_could_read_differently_is_refused() {
        for wrong in [
            &b"Action=a&Action=b"[..],
            b"a=%zz",
            b"a=%ff",
            b"\xff=1",
            "a=1&".repeat(2).as_bytes(),
        ] {
            assert!(QueryParameters::parse(wrong).is_err(), "{wrong:?}");
        }
        let many: Vec<String> = (0..=PARAMETERS_MAX).map(|n| format!("p{n}=")).collect();
        assert!(QueryParameters::parse(many.join("&").as_bytes()).is_err());
        assert!(QueryParameters::parse(many[1..].join("&").as_bytes()).is_ok());
    }
}
