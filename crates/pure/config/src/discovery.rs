//! Cloud auto-join values in go-discover's syntax, such as `provider=aws tag_key=role`.

use std::collections::BTreeMap;

use model::Secret;

/// A cloud whose API lists the agents to join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provider {
    Aws,
    Kubernetes,
}

/// A parsed `provider=...` value of `retry_join`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Discovery {
    pub provider: Provider,
    /// Any argument may be a credential.
    arguments: BTreeMap<String, Secret<String>>,
}

/// A reason to skip a `provider=...` value. No variant holds an argument's value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DiscoveryError {
    #[error(
        "argument {0} is malformed; write KEY=VALUE, and put a value that contains a space, \
         `=` or a backslash in double quotes"
    )]
    Malformed(usize),
    #[error("argument {0} repeats an earlier key; remove one of them")]
    Duplicate(usize),
    #[error(
        "provider {0:?} is not supported; use provider=aws, provider=k8s, or a DNS name that \
         resolves to the servers"
    )]
    Unsupported(String),
}

impl Discovery {
    /// Returns `true` if a `retry_join` value names a provider rather than an address.
    pub(crate) fn is_discovery(text: &str) -> bool {
        text.contains("provider=")
    }

    /// Parses a `provider=...` value.
    ///
    /// # Errors
    /// Fails if the text is malformed or the provider is not supported.
    pub fn parse(text: &str) -> Result<Self, DiscoveryError> {
        let mut arguments = BTreeMap::new();
        for (index, (key, value)) in parse_pairs(text)?.into_iter().enumerate() {
            if arguments.insert(key, Secret::new(value)).is_some() {
                return Err(DiscoveryError::Duplicate(index + 1));
            }
        }
        let provider = match arguments.get("provider").map_or("", |name| name.expose().as_str()) {
            "aws" => Provider::Aws,
            "k8s" => Provider::Kubernetes,
            other => return Err(DiscoveryError::Unsupported(other.to_owned())),
        };
        Ok(Self { provider, arguments })
    }

    /// Returns an argument, or `None` if it is absent or empty.
    pub fn argument(&self, key: &str) -> Option<&str> {
        self.arguments.get(key).map(|value| value.expose().as_str()).filter(|it| !it.is_empty())
    }
}

/// Hides the credentials in a `provider=...` value. Other text is returned unchanged.
pub(crate) fn redact(text: &str) -> String {
    if !Discovery::is_discovery(text) {
        return text.to_owned();
    }
    let Ok(pairs) = parse_pairs(text) else { return "hidden".to_owned() };
    let redacted = pairs.into_iter().map(|(key, value)| {
        if ["key", "secret", "token", "password"].iter().any(|part| key.contains(part)) {
            format!("{key}=hidden")
        } else if value.contains([' ', '=', '\\', '"']) {
            format!("{key}={value:?}")
        } else {
            format!("{key}={value}")
        }
    });
    redacted.collect::<Vec<_>>().join(" ")
}

fn parse_pairs(text: &str) -> Result<Vec<(String, String)>, DiscoveryError> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let parsed = parse_word(rest).and_then(|(key, rest)| {
            let (value, rest) = parse_word(rest.trim_start().strip_prefix('=')?.trim_start())?;
            (!key.is_empty()).then_some(((key, value), rest.trim_start()))
        });
        let (pair, remaining) = parsed.ok_or(DiscoveryError::Malformed(pairs.len() + 1))?;
        pairs.push(pair);
        rest = remaining;
    }
    Ok(pairs)
}

/// Splits a bare or quoted word off the start of `text`.
fn parse_word(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let end = text.find(|c: char| c.is_whitespace() || c == '=').unwrap_or(text.len());
        let (word, rest) = text.split_at_checked(end)?;
        return Some((word.to_owned(), rest));
    };
    let mut word = String::new();
    let mut characters = quoted.chars();
    loop {
        match characters.next()? {
            '"' => return Some((word, characters.as_str())),
            '\\' => word.push(match characters.next()? {
                'n' => '\n',
                't' => '\t',
                escaped @ ('"' | '\\') => escaped,
                _ => return None,
            }),
            other => word.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_bare_and_quoted_values() {
        let text = r#"provider=k8s  namespace = prod label_selector="app=consul,a in (\"b\")" x="#;
        let parsed = Discovery::parse(text).unwrap();
        assert_eq!(parsed.provider, Provider::Kubernetes);
        assert_eq!(parsed.argument("namespace"), Some("prod"));
        assert_eq!(parsed.argument("label_selector"), Some(r#"app=consul,a in ("b")"#));
        assert_eq!(parsed.argument("x"), None);
    }

    #[test]
    fn errors_name_the_position_but_no_value() {
        let error = |text| Discovery::parse(text).unwrap_err();
        assert_eq!(error("provider=aws secret_access_key=ab=cd"), DiscoveryError::Malformed(3));
        assert_eq!(error("provider=aws a=\"open"), DiscoveryError::Malformed(2));
        assert_eq!(error("provider=aws a=1 a=2"), DiscoveryError::Duplicate(3));
        assert_eq!(error("provider=gce"), DiscoveryError::Unsupported("gce".into()));
    }

    #[test]
    fn credentials_are_hidden() {
        let text = r#"provider=aws region=r secret_access_key = "s3 cr3t""#;
        assert_eq!(redact(text), "provider=aws region=r secret_access_key=hidden");
        assert_eq!(redact("provider=aws secret_access_key=s3=cr3t"), "hidden");
        assert!(!format!("{:?}", Discovery::parse(text)).contains("cr3t"));
    }

    proptest! {
        #[test]
        fn quoted_values_round_trip(value in "[ -~]{1,20}", noise in ".{0,30}") {
            let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
            let parsed = Discovery::parse(&format!("provider=aws a=\"{quoted}\"")).unwrap();
            prop_assert_eq!(parsed.argument("a"), Some(value.as_str()));
            let _ = Discovery::parse(&noise);
        }
    }
}
