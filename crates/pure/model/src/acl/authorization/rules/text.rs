//! Parser for policy text.

use syntax::{
    hcl::{
        HclError, HclErrorKind, Position,
        items::{self, Node},
    },
    spelling::suggestion_suffix,
};

use super::{
    RulesError,
    entries::{Body, Entry},
    statement::{Label, Setting, Statement},
};
use crate::{
    Str, Tenancy,
    acl::authorization::{
        Level, Resource,
        tenancy_pattern::{Pattern, TenancyPattern},
    },
    escaped, sanitize_name,
    tenancy::DEFAULT,
};

/// Keywords of unnamed resources.
const UNNAMED_RESOURCES: [(&str, Resource); 5] = [
    ("acl", Resource::Acl),
    ("keyring", Resource::Keyring),
    ("mesh", Resource::Mesh),
    ("operator", Resource::Operator),
    ("peering", Resource::Peering),
];
/// Keywords of named resources. Each also has a `_prefix` form.
const NAMED_RESOURCES: [(&str, Resource); 7] = [
    ("agent", Resource::Agent),
    ("event", Resource::Event),
    ("key", Resource::Key),
    ("node", Resource::Node),
    ("query", Resource::Query),
    ("service", Resource::Service),
    ("session", Resource::Session),
];
/// Resources that are not namespaced. Their rules are valid only in the default namespace.
const NON_NAMESPACED_RESOURCES: [Resource; 7] = [
    Resource::Agent,
    Resource::Event,
    Resource::Keyring,
    Resource::Mesh,
    Resource::Operator,
    Resource::Peering,
    Resource::Query,
];
const PREFIX_KEYWORD_SUFFIX: &str = "_prefix";
/// Keywords that open a nested rule block. Each also has a `_prefix` form.
const BLOCK_KEYWORDS: [&str; 2] = ["namespace", "partition"];
/// Maximum length of a namespace or partition label, in bytes. Valid names have at most 64 bytes.
/// In JSON policies the label is copied for each nested rule, so an unbounded label would take
/// quadratic memory.
const MAX_TENANCY_LABEL_LEN: usize = 1_024;
/// Maximum number of defects reported per policy. Warnings have a separate limit of the same size.
const MAX_FINDINGS: usize = 10;

/// The dialect in which a policy is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    /// Proconsul's dialect, which adds namespace and partition blocks to Consul's and is stricter
    /// about ambiguous text.
    Native,
    /// Parses rules as Consul Community Edition does.
    Consul,
}

/// The statements and diagnostics of a policy.
#[derive(Debug, Default)]
pub(super) struct Parsed {
    pub(super) statements: Vec<Statement>,
    /// Errors that cause a new policy to be rejected. A stored policy with these errors still
    /// loads.
    pub(super) defects: Vec<HclError>,
    /// Warnings about text that is accepted but probably does not do what the author intended.
    pub(super) warnings: Vec<HclError>,
    /// `true` if defects or warnings were dropped because there were more than [`MAX_FINDINGS`].
    pub(super) is_truncated: bool,
    /// `true` if the text has namespace or partition blocks.
    pub(super) has_blocks: bool,
    /// `true` if a block covers more than the policy's own namespace.
    pub(super) has_other_tenancies: bool,
    /// `true` if the text has a rule without a label.
    pub(super) has_unlabelled: bool,
    /// `true` if the text has a form that Consul rejects.
    pub(super) has_legacy_form: bool,
}

pub(super) fn parse_policy(
    text: &str,
    policy_tenancy: &Tenancy,
    dialect: Dialect,
) -> Result<Parsed, RulesError> {
    let document = items::parse(text)?;
    let parsed = Parsed {
        defects: document.defect.into_iter().collect(),
        warnings: document.skipped.into_iter().collect(),
        ..Parsed::default()
    };
    let mut parser = Parser { parsed, policy_tenancy, dialect };
    if let Some(HclError { line, column, message, .. }) = document.extension {
        parser.warn_legacy_form(Position { line, column }, &message);
    }
    parser
        .parse_block(&Entry::from_items(&document.items), &TenancyPattern::exact(policy_tenancy))?;
    Ok(parser.parsed)
}

struct Parser<'t> {
    parsed: Parsed,
    /// Tenancy of the policy.
    policy_tenancy: &'t Tenancy,
    dialect: Dialect,
}

/// The keyword and context of a rule for a named resource.
#[derive(Clone, Copy)]
struct RuleKind<'k> {
    /// The keyword as written, such as `service` or `key_prefix`.
    keyword: &'k str,
    resource: Resource,
    is_prefix: bool,
    tenancy: &'k TenancyPattern,
    position: Position,
}

/// The value of a rule setting such as `policy`, with its source position.
struct Field<'d> {
    /// The last value assigned to the setting, or an empty string if the setting is absent.
    text: &'d str,
    /// Upper bound on the access level in `text`: the most restrictive level assigned earlier to a
    /// case variant of the key, such as `Policy` for `policy`.
    cap: Option<Level>,
    position: Position,
}

impl Parser<'_> {
    /// Parses the rules of one tenancy block.
    fn parse_block(
        &mut self,
        entries: &[Entry<'_>],
        tenancy: &TenancyPattern,
    ) -> Result<(), RulesError> {
        for (word, resource) in UNNAMED_RESOURCES {
            self.parse_unnamed_rule(word, resource, entries, tenancy)?;
        }
        for entry in entries {
            let word = &*entry.keyword();
            let position = entry.position;
            let keyword = word.strip_suffix(PREFIX_KEYWORD_SUFFIX).unwrap_or(word);
            let is_prefix = keyword != word;
            if word.is_ascii() && !entry.key().chars().take(word.len()).all(|c| c.is_ascii()) {
                let key = sanitize_name(entry.key());
                self.warn(position, format!("\"{key}\" is read as \"{word}\"; write it in ASCII"));
            }
            if let Some((_, resource)) =
                NAMED_RESOURCES.into_iter().find(|(known, _)| *known == keyword)
            {
                let kind = RuleKind { keyword: word, resource, is_prefix, tenancy, position };
                for body in expect_bodies(word, *entry)? {
                    self.parse_named_rule(kind, &body)?;
                }
            } else if BLOCK_KEYWORDS.contains(&keyword) {
                self.parsed.has_blocks = true;
                if self.dialect == Dialect::Native {
                    self.parse_tenancy_blocks(word, *entry, tenancy)?;
                }
            } else if keyword == "identity" {
                self.check_identity_rule(word, *entry);
            } else if UNNAMED_RESOURCES.iter().all(|(known, _)| *known != word) {
                self.warn_unknown_key(entry, "rule", rule_keywords);
            }
        }
        Ok(())
    }

    /// Parses the rule for an unnamed resource, if the block has one.
    fn parse_unnamed_rule(
        &mut self,
        keyword: &'static str,
        resource: Resource,
        entries: &[Entry<'_>],
        tenancy: &TenancyPattern,
    ) -> Result<(), RulesError> {
        let Some(field) = self.read_field(keyword, entries)?.filter(|field| !field.text.is_empty())
        else {
            return Ok(());
        };
        let invalid = || RulesError::UnnamedLevel { rule: keyword, level: escaped(field.text) };
        let policy = field.to_setting(false).ok_or_else(invalid)?;
        check_tenancy(keyword, resource, policy.level, tenancy)?;
        // Consul drops a rule for an unnamed resource if its level is not lowercase, so such a rule
        // must not grant access.
        let only_restricts = !policy.is_lower_case;
        if only_restricts {
            let text = field.text;
            let lower = field.text.to_lowercase();
            let message = format!("{keyword} = {text:?} grants nothing; write {lower:?}");
            self.warn(field.position, message);
        }
        if !only_restricts || self.dialect == Dialect::Native {
            let tenancy = tenancy.clone();
            let label = None;
            let intentions = None;
            let statement =
                Statement { tenancy, resource, label, policy, intentions, only_restricts };
            self.parsed.statements.push(statement);
        }
        Ok(())
    }

    /// Parses a rule for a named resource.
    fn parse_named_rule(&mut self, kind: RuleKind<'_>, body: &Body<'_>) -> Result<(), RulesError> {
        let RuleKind { keyword, position, .. } = kind;
        if body.is_list_element {
            let message =
                format!("{keyword} is a list; write one {keyword} \"NAME\" block for each name");
            self.warn_legacy_form(position, &message);
        }
        let Some(label) = body.label else {
            self.parse_unlabeled_rule(kind, &body.entries);
            return Ok(());
        };
        if label.ends_with('*') {
            let message = format!(
                "\"*\" in {keyword} \"{}\" is not a wildcard; use a prefix",
                sanitize_name(label)
            );
            self.warn(position, message);
        }
        let statement = match body.entries_after_extra_labels() {
            Some(entries) => {
                self.warn(position, format!("only the first label of {keyword} is used"));
                self.parse_rule_body(kind, label, &entries)?
            }
            None => self.parse_rule_body(kind, label, &body.entries)?,
        };
        self.parsed.statements.push(statement);
        Ok(())
    }

    fn parse_rule_body(
        &mut self,
        kind: RuleKind<'_>,
        label: &Str,
        entries: &[Entry<'_>],
    ) -> Result<Statement, RulesError> {
        let RuleKind { keyword, resource, is_prefix, tenancy, position } = kind;
        let known = match resource {
            Resource::Service => &["policy", "intentions"][..],
            _ => &["policy"][..],
        };
        let absent = Field { text: "", cap: None, position };
        let policy = self.read_field("policy", entries)?.unwrap_or(absent);
        let policy = self.parse_level(keyword, label, &policy, resource == Resource::Key)?;
        let intentions = match resource {
            Resource::Service => self.read_field("intentions", entries)?,
            _ => None,
        };
        let intentions = match intentions.filter(|field| !field.text.is_empty()) {
            Some(field) => {
                Some(self.parse_level(&format!("{keyword} intentions"), label, &field, false)?)
            }
            None => None,
        };
        check_tenancy(keyword, resource, policy.level, tenancy)?;
        for entry in entries.iter().filter(|entry| !known.iter().any(|name| entry.is_keyword(name)))
        {
            let words = || known.iter().map(|&name| name.to_owned()).collect();
            self.warn_unknown_key(entry, &format!("{keyword} setting"), words);
        }
        let tenancy = tenancy.clone();
        let label = Some(Label { text: label.clone(), is_prefix });
        Ok(Statement { tenancy, resource, label, policy, intentions, only_restricts: false })
    }

    /// Parses an unlabeled block such as `key_prefix { policy = "write" }`.
    ///
    /// Consul treats each key in the block as a label, so the example is a rule for the prefix
    /// `policy`. Consul rejects the text if the block has any other setting. The author may have
    /// meant the rule to cover all names, so this function also adds a restrict-only rule for the
    /// empty label.
    fn parse_unlabeled_rule(&mut self, kind: RuleKind<'_>, entries: &[Entry<'_>]) {
        let keyword = kind.keyword;
        self.parsed.has_unlabelled = true;
        self.reject(kind.position, missing_label_message(keyword, kind.is_prefix));
        // Use a scratch parser, because diagnostics from inside the block would only repeat the
        // missing-label error.
        let mut scratch = Self { parsed: Parsed::default(), ..*self };
        let as_in_consul = entries.iter().try_for_each(|entry| match entry.keys {
            [label] if entry.is_setting() => {
                let statement = scratch.parse_rule_body(kind, label, &[*entry])?;
                scratch.parsed.statements.push(statement);
                Ok(())
            }
            _ => entry
                .labeled_bodies()
                .iter()
                .try_for_each(|body| scratch.parse_named_rule(kind, body)),
        });
        if as_in_consul.is_ok() {
            self.parsed.statements.append(&mut scratch.parsed.statements);
        }
        if (self.dialect == Dialect::Native || as_in_consul.is_err())
            && let Ok(for_all) = scratch.parse_rule_body(kind, &"".into(), entries)
        {
            self.parsed.statements.push(Statement { only_restricts: true, ..for_all });
        }
    }

    /// Parses `namespace` or `partition` blocks. The rules in a block without a label can deny
    /// access but never grant it.
    fn parse_tenancy_blocks(
        &mut self,
        word: &str,
        entry: Entry<'_>,
        outer: &TenancyPattern,
    ) -> Result<(), RulesError> {
        let keyword = word.strip_suffix(PREFIX_KEYWORD_SUFFIX).unwrap_or(word);
        for body in expect_bodies(word, entry)? {
            if body.label.is_none() {
                self.reject(entry.position, missing_label_message(word, keyword != word));
            }
            let label = body.label.cloned().unwrap_or_default();
            if label.len() > MAX_TENANCY_LABEL_LEN {
                let problem = format!("its label is longer than {MAX_TENANCY_LABEL_LEN} bytes");
                return Err(RulesError::Tenancy { rule: word.to_owned(), problem });
            }
            let nested_tenancy =
                self.nested_tenancy(word, keyword, keyword != word, &label, outer)?;
            self.parsed.has_other_tenancies |=
                nested_tenancy != TenancyPattern::exact(self.policy_tenancy);
            let first = self.parsed.statements.len();
            self.parse_block(&body.entries, &nested_tenancy)?;
            for statement in self.parsed.statements.iter_mut().skip(first) {
                statement.only_restricts |= body.label.is_none();
            }
        }
        Ok(())
    }

    /// Validates the syntax of an `identity` rule. Consul still parses such rules but no longer
    /// applies them.
    fn check_identity_rule(&mut self, word: &str, entry: Entry<'_>) {
        // Do not warn about an `identity_prefix` rule that only grants write access, because
        // consul-k8s generates one and its users cannot remove it.
        let is_write =
            |entry: &Entry<'_>| matches!(entry.value, Node::Text(text) if text == "write");
        let only_grants = entry
            .without_first_key()
            .bodies()
            .is_some_and(|bodies| bodies.iter().all(|body| body.entries.iter().all(is_write)));
        if !(word == "identity_prefix" && only_grants) {
            self.warn(entry.position, format!("{word} rules have no effect"));
        }
        let is_valid = |entry: &Entry<'_>| {
            let is_string = matches!((entry.keys, entry.value), ([_], Node::Text(_)));
            is_string || !(entry.is_keyword("policy") || entry.is_keyword("intentions"))
        };
        let is_rule = |body: &Body<'_>| !body.is_list_element && body.entries.iter().all(is_valid);
        if !entry.without_first_key().bodies().is_some_and(|bodies| bodies.iter().all(is_rule)) {
            self.reject(entry.position, format!("{word} is malformed; remove it"));
        }
    }

    /// Returns the value of the named setting in a block. If the setting is repeated, the last
    /// value wins.
    fn read_field<'d>(
        &mut self,
        name: &str,
        entries: &[Entry<'d>],
    ) -> Result<Option<Field<'d>>, RulesError> {
        let mut values = Vec::new();
        for entry in entries.iter().filter(|entry| entry.is_keyword(name)) {
            let ([key], Node::Text(text)) = (entry.keys, entry.value) else {
                return Err(RulesError::Syntax(format!(
                    "{name}: expected a string such as \"read\""
                )));
            };
            values.push((key, text.as_str(), entry.position));
        }
        let Some((key, text, position)) = values.pop() else { return Ok(None) };
        if !values.is_empty() {
            self.warn(position, format!("{name} is set more than once; keep one"));
        }
        let others =
            values.iter().filter(|(other, ..)| *other != key && self.dialect == Dialect::Native);
        let cap =
            others.filter_map(|(_, text, _)| Level::parse(text)).reduce(Level::most_restrictive);
        let text = if text.is_empty() && cap == Some(Level::Deny) { "deny" } else { text };
        Ok(Some(Field { text, cap, position }))
    }

    /// Parses the access level of a rule for a named resource.
    fn parse_level(
        &mut self,
        rule: &str,
        label: &str,
        field: &Field<'_>,
        allows_list: bool,
    ) -> Result<Setting, RulesError> {
        let setting = field.to_setting(allows_list).ok_or_else(|| RulesError::Level {
            rule: rule.to_owned(),
            label: escaped(label),
            level: escaped(field.text),
            expected: if allows_list { "read, list, write or deny" } else { "read, write or deny" },
        })?;
        if setting.is_weak() {
            let text = field.text;
            let lower = field.text.to_lowercase();
            let message = format!(
                "{text:?} is overridden by other rules with the same label and grants no implicit access to intentions; use {lower:?}"
            );
            self.warn(field.position, message);
        }
        Ok(setting)
    }

    fn warn_unknown_key(&mut self, entry: &Entry<'_>, kind: &str, known: impl Fn() -> Vec<String>) {
        if self.parsed.is_truncated {
            return;
        }
        let key = sanitize_name(entry.key());
        let hint = suggestion_suffix(&key, known().iter().map(String::as_str));
        self.warn(entry.position, format!("unknown {kind} \"{key}\" has no effect{hint}"));
    }

    fn warn(&mut self, position: Position, message: String) {
        self.parsed.is_truncated |= !add_finding(&mut self.parsed.warnings, position, message);
    }

    /// Warns about an unambiguous form that earlier releases accepted but Consul rejects.
    fn warn_legacy_form(&mut self, position: Position, advice: &str) {
        self.parsed.has_legacy_form = true;
        self.warn(position, format!("Consul rejects this form: {advice}"));
    }

    fn reject(&mut self, position: Position, message: String) {
        self.parsed.is_truncated |= !add_finding(&mut self.parsed.defects, position, message);
    }

    /// Returns the tenancy pattern of a nested `namespace` or `partition` block. A policy in a
    /// default namespace may cover its partition, and one in the default partition's may cover all.
    fn nested_tenancy(
        &self,
        key: &str,
        keyword: &str,
        is_prefix: bool,
        label: &Str,
        outer: &TenancyPattern,
    ) -> Result<TenancyPattern, RulesError> {
        let name: Str = label.to_lowercase().into();
        let pattern = if is_prefix { Pattern::Prefix(name) } else { Pattern::Exact(name) };
        let tenancy = match keyword {
            "namespace" => {
                TenancyPattern { partition: outer.partition.clone(), namespace: pattern }
            }
            _ => TenancyPattern { partition: pattern, namespace: Pattern::Exact(DEFAULT.into()) },
        };
        let own = TenancyPattern::exact(self.policy_tenancy);
        // A partition prefix is never the policy's own, because it also matches later partitions.
        let is_own_partition = tenancy.partition == own.partition;
        if *self.policy_tenancy == Tenancy::default()
            || tenancy == own
            || (is_own_partition && &*self.policy_tenancy.namespace == DEFAULT)
        {
            return Ok(tenancy);
        }
        let partition = if is_own_partition { &*self.policy_tenancy.partition } else { DEFAULT };
        let problem = format!(
            "a policy in {} cannot have rules for {key} \"{}\"; remove the block, or create the \
             policy in {partition}/{DEFAULT}",
            self.policy_tenancy,
            escaped(label)
        );
        Err(RulesError::Tenancy { rule: key.to_owned(), problem })
    }
}

impl Field<'_> {
    /// Returns the access level, if it is valid for this rule.
    fn to_setting(&self, allows_list: bool) -> Option<Setting> {
        let is_valid = |level: &Level| allows_list || *level != Level::List;
        let level = Level::parse(self.text).filter(is_valid)?;
        let level = self.cap.filter(is_valid).map_or(level, |cap| cap.most_restrictive(level));
        Some(Setting { level, is_lower_case: !self.text.contains(char::is_uppercase) })
    }
}

/// Adds a finding unless it is a duplicate. Returns `false` if the list is full.
fn add_finding(findings: &mut Vec<HclError>, position: Position, message: String) -> bool {
    if findings.iter().any(|existing| existing.message == message) {
        return true;
    }
    let has_capacity = findings.len() < MAX_FINDINGS;
    if has_capacity {
        findings.push(HclError {
            line: position.line,
            column: position.column,
            message,
            kind: HclErrorKind::Other,
        });
    }
    has_capacity
}

fn missing_label_message(keyword: &str, is_prefix: bool) -> String {
    let all = if is_prefix { format!(", or {keyword} \"\" for all names") } else { String::new() };
    format!("{keyword} has no label; write {keyword} \"NAME\"{all} before the brace")
}

/// Returns all keywords that start a rule or block.
fn rule_keywords() -> Vec<String> {
    let labelled = NAMED_RESOURCES.into_iter().map(|(word, _)| word).chain(BLOCK_KEYWORDS);
    let labelled =
        labelled.flat_map(|word| [word.to_owned(), format!("{word}{PREFIX_KEYWORD_SUFFIX}")]);
    labelled.chain(UNNAMED_RESOURCES.map(|(word, _)| word.to_owned())).collect()
}

fn expect_bodies<'d>(keyword: &str, entry: Entry<'d>) -> Result<Vec<Body<'d>>, RulesError> {
    entry.without_first_key().bodies().ok_or_else(|| {
        RulesError::Syntax(format!(
            "{keyword}: expected a block such as {keyword} \"name\" {{ … }}"
        ))
    })
}

/// Returns an error if the rule is valid only in the default namespace and `tenancy` refers to
/// another namespace.
fn check_tenancy(
    rule: &str,
    resource: Resource,
    level: Level,
    tenancy: &TenancyPattern,
) -> Result<(), RulesError> {
    let writes_nodes = resource == Resource::Node && level == Level::Write;
    if tenancy.namespace == Pattern::Exact(DEFAULT.into())
        || !(writes_nodes || NON_NAMESPACED_RESOURCES.contains(&resource))
    {
        return Ok(());
    }
    let problem = "such rules are valid only in the namespace \"default\"".to_owned();
    Err(RulesError::Tenancy { rule: rule.to_owned(), problem })
}
