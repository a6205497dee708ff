//! The rules for the JWT with which a new client agent requests its configuration (`auto_config`).

use std::collections::BTreeMap;

use serde_json::Value;
use syntax::decoder::read_object;

use super::{Attributes, JwtSettings, interpolation::interpolate};

const MAX_NAME_BYTES: usize = 256;

/// The accepted issuer of intro tokens, and the assertions that bind a token to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IntroTokenRules {
    pub jwt: JwtSettings,
    /// Filter expressions, which may contain `${node}`, `${partition}` and `${segment}`.
    assertions: Vec<String>,
}

impl IntroTokenRules {
    /// Parses `config`, which has the fields of a `jwt` auth method, and validates `assertions`.
    pub fn new(config: &Value, assertions: Vec<String>) -> Result<Self, String> {
        let mut problems = Vec::new();
        let jwt = read_object("", config, &mut problems, JwtSettings::read);
        if let Some(problem) = problems.first() {
            return Err(problem.to_string());
        }
        let jwt = jwt.map_err(|error| error.to_string())?;
        let blank = jwt.blank_attributes();
        for assertion in &assertions {
            render(assertion, "node", "default")
                .and_then(|it| blank.check_selector(&it).map_err(|error| error.to_string()))
                .map_err(|cause| format!("claim assertion {assertion:?} is invalid: {cause}"))?;
        }
        Ok(Self { jwt, assertions })
    }

    /// Checks that the verified `claims` satisfy every assertion for the requested node.
    pub fn check(&self, claims: &Attributes, node: &str, partition: &str) -> Result<(), String> {
        // Accept only plain names. They are inserted into the assertions, where a quote or an
        // operator could change the meaning of the expression.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:@".contains(c);
        for (field, name) in [("node", node), ("partition", partition)] {
            if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.chars().all(is_plain) {
                return Err(format!(
                    "the {field} name must be 1 to {MAX_NAME_BYTES} letters, digits or any of -_.:@"
                ));
            }
        }
        for (index, assertion) in self.assertions.iter().enumerate() {
            if !claims.matches_selector(&render(assertion, node, partition)?) {
                return Err(format!(
                    "Failed JWT claim assertion: the intro token does not satisfy \
                     claim_assertions[{index}] for node {node:?}"
                ));
            }
        }
        Ok(())
    }
}

fn render(assertion: &str, node: &str, partition: &str) -> Result<String, String> {
    if assertion.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    let values = [("node", node), ("partition", partition), ("segment", "")];
    let values = values.map(|(name, value)| (name.to_owned(), value.to_owned()));
    interpolate(assertion, &BTreeMap::from(values))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn rules(assertions: &[&str]) -> Result<IntroTokenRules, String> {
        let config = json!({"JWTValidationPubKeys": ["key"], "ClaimMappings": {"sub": "node"},
            "ListClaimMappings": {"in": "partitions"}});
        IntroTokenRules::new(&config, assertions.iter().map(|it| (*it).to_owned()).collect())
    }

    fn check(claims: &Value, node: &str, partition: &str) -> Result<(), String> {
        let rules = rules(&[r#"value.node == "${node}""#, r#""${partition}" in list.partitions"#])?;
        rules.check(&rules.jwt.attributes(claims)?, node, partition)
    }

    #[test]
    fn every_assertion_must_hold() {
        let claims = json!({"sub": "web.1", "in": ["default"]});
        assert_eq!(check(&claims, "Web.1", "default"), Ok(()));
        assert!(check(&claims, "web.2", "default").unwrap_err().contains("[0]"));
        assert!(check(&claims, "web.1", "other").unwrap_err().contains("[1]"));
        assert!(check(&json!({"in": ["default"]}), "", "default").is_err());
        assert!(check(&claims, r#"x" or value.node != "x"#, "default").is_err());
    }

    #[test]
    fn rejects_invalid_assertions() {
        for assertion in ["", "value.node ==", "other == 1", r#"value.node == "${name}""#] {
            assert!(rules(&[assertion]).is_err(), "{assertion}");
        }
    }

    proptest! {
        #[test]
        fn token_serves_only_its_node(node in r#"(a|"|\\x61| or |value.node|!=|`|.){0,8}"#) {
            let checked = check(&json!({"sub": "a", "in": ["default"]}), &node, "default");
            prop_assert_eq!(checked.is_ok(), node.eq_ignore_ascii_case("a"));
        }
    }
}
