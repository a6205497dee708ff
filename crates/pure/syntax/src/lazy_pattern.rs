//! Regular expressions that are stored as text and compiled on demand.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::pattern::{Budget, Pattern, PatternError};

/// Maximum number of steps per match (see [`Budget`]). Needed because matching blocks the thread
/// that serves the request.
pub const MAX_STEPS: u64 = 1_000_000;

/// A regular expression that is compiled on first use and then cached. Equality compares the source
/// text.
#[derive(Clone, Default)]
pub struct LazyPattern {
    text: Arc<str>,
    compiled: OnceLock<Result<Pattern, PatternError>>,
}

impl LazyPattern {
    /// Wraps a pattern without validating it.
    pub fn new(text: &str) -> Self {
        Self { text: text.into(), compiled: OnceLock::new() }
    }

    /// Returns the source text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the full match followed by each capture group, with `""` for a group that did not
    /// participate. Empty if the pattern is empty or does not match.
    ///
    /// # Errors
    /// Fails if the pattern is invalid or matching would exceed [`MAX_STEPS`].
    pub fn groups<'t>(&self, text: &'t str) -> Result<Vec<&'t str>, PatternError> {
        if self.text.is_empty() {
            return Ok(Vec::new());
        }
        let compiled = self.compiled.get_or_init(|| Pattern::new(&self.text));
        let pattern = compiled.as_ref().map_err(Clone::clone)?;
        Budget::new(MAX_STEPS).spend(pattern.capture_cost(text))?;
        Ok(pattern.groups(text))
    }
}

impl PartialEq for LazyPattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for LazyPattern {}

impl fmt::Debug for LazyPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl Serialize for LazyPattern {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for LazyPattern {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::new(&String::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_groups_in_order() {
        let pattern = LazyPattern::new("^geo-(.*?)-([^-]+)(x)?$");
        assert_eq!(pattern.groups("geo-web-v1").unwrap(), ["geo-web-v1", "web", "v1", ""]);
        assert!(pattern.groups("web").unwrap().is_empty());
        assert!(LazyPattern::default().groups("web").unwrap().is_empty());
        assert_eq!(pattern.clone(), LazyPattern::new(pattern.text()));
    }

    #[test]
    fn rejects_invalid_pattern_with_one_line_error() {
        assert_eq!(LazyPattern::new("(").groups("").unwrap_err().to_string(), "unclosed group");
        let huge = LazyPattern::new(r"\pL{1000}").groups("").unwrap_err().to_string();
        assert!(huge.contains("size limit"), "{huge}");
    }

    #[test]
    fn a_costly_match_is_rejected_before_it_starts() {
        let pattern = LazyPattern::new(&format!("{}[ab]{{900}}c", "(.*)".repeat(100)));
        assert!(pattern.groups("ab").unwrap().is_empty());
        let error = pattern.groups(&"ab".repeat(120)).unwrap_err().to_string();
        assert!(error.contains("more than 1000000 steps"), "{error}");
        let labels = LazyPattern::new(r"^([\w-]{1,63})\.([\w-]{1,63})\.([\w-]{1,63})\.(.*)$");
        assert_eq!(labels.groups(&format!("a.b.c.{}", "d".repeat(247))).unwrap().len(), 5);
    }
}
