//! Linting of policy text, and rewriting of policies restored from a Consul snapshot.

use std::fmt::Write;

use super::{
    Rules,
    text::{self, Dialect},
};
use crate::{Tenancy, acl::Level};

/// A policy from a Consul snapshot that was rewritten because Proconsul would interpret the
/// original text differently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RewrittenPolicy {
    /// Rules equivalent to Consul's interpretation, followed by the original as a comment.
    pub text: String,
    /// Reason for the rewrite.
    pub reason: &'static str,
}

impl Rules {
    /// Returns at most 21 warnings for the text of a stored or newly accepted policy. Each warning
    /// is one line of ASCII, so that it can be sent in an HTTP header.
    pub fn warnings(text: &str, tenancy: &Tenancy) -> Vec<String> {
        let parsed = match text::parse_policy(text, tenancy, Dialect::Native) {
            Ok(parsed) => parsed,
            Err(error) => {
                let error =
                    format!("tokens with this policy are rejected until it is fixed: {error}");
                return vec![escape_line(&error)];
            }
        };
        let defects = parsed.defects.iter().map(|defect| {
            format!("no longer accepted in new policies and may grant less than before: {defect}")
        });
        let warnings = parsed.warnings.iter().map(ToString::to_string);
        let more = parsed
            .is_truncated
            .then(|| "further warnings were omitted; fix these first".to_owned());
        defects.chain(warnings).chain(more).map(|line| escape_line(&line)).collect()
    }

    /// Returns `true` if Proconsul and Consul Community Edition read the same rules for the default
    /// tenancy from `rules`, the text of a policy in that tenancy.
    pub fn match_consul_in_default_tenancy(rules: &str) -> bool {
        let tenancy = Tenancy::default();
        let [native, in_consul] = [Dialect::Native, Dialect::Consul].map(|dialect| {
            let mut statements = text::parse_policy(rules, &tenancy, dialect).ok()?.statements;
            statements.retain(|statement| statement.tenancy.matches(&tenancy));
            Some(statements)
        });
        native.is_some() && native == in_consul
    }

    /// Rewrites a policy from a Consul Community Edition snapshot so that it keeps its meaning in
    /// Proconsul. Returns `None` if no rewrite is needed, or if the policy cannot be parsed and
    /// therefore grants nothing.
    pub fn rewrite_from_consul(original: &str) -> Option<RewrittenPolicy> {
        let tenancy = Tenancy::default();
        let in_consul = text::parse_policy(original, &tenancy, Dialect::Consul).ok()?;
        let native = text::parse_policy(original, &tenancy, Dialect::Native);
        if native.is_ok_and(|native| native.statements == in_consul.statements) {
            return None;
        }
        let reason = match (in_consul.has_blocks, in_consul.has_unlabelled) {
            (true, _) => "Consul ignored its namespace and partition blocks",
            (_, true) => "Consul treated \"policy\" as the label of an unlabeled rule",
            _ => "Consul ignored a duplicate setting or an access level that is not lowercase",
        };
        let mut text = format!("# Rewritten by a snapshot restore: {reason}.\n");
        // Writing to a String cannot fail.
        for statement in &in_consul.statements {
            if !statement.only_restricts || statement.policy.level == Level::Deny {
                let _ = writeln!(text, "{statement}");
            }
        }
        text.push_str("\n# The original rules:\n");
        for line in original.lines() {
            let _ = writeln!(text, "# {}", line.replace(['\0', '\u{e123}'], "\u{fffd}"));
        }
        Some(RewrittenPolicy { text, reason })
    }
}

/// Maximum length of a warning, in characters before escaping.
const MAX_WARNING_LEN: usize = 400;

fn escape_line(line: &str) -> String {
    let mut escaped_line = String::with_capacity(line.len().min(MAX_WARNING_LEN));
    for c in line.chars().take(MAX_WARNING_LEN) {
        match c {
            ' '..='~' => escaped_line.push(c),
            other => escaped_line.extend(other.escape_unicode()),
        }
    }
    escaped_line
}
