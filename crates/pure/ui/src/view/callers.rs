//! The table of effective decisions for each caller of a service, ending with the default policy.

use askama::{Template, filters::HtmlSafe};
use troubleshoot::authorization::Effect;

use super::{
    cluster::ClusterLabel,
    rule::{display_name, effect_badge, rule_badge},
};
use crate::{
    context::{Badge, RenderContext, Tone},
    data::{CallerRow, Callers, Decision, Rule},
};

const UNKNOWN_BADGE: Badge = Badge::small(Tone::None, "unknown", "Unknown");

/// A table that shows, for each caller of a service, whether it is allowed and why.
#[derive(Clone, Debug, Template)]
#[template(path = "callers.html")]
pub(super) struct CallerTable {
    rows: Vec<Row>,
    is_decided: bool,
    has_hidden: bool,
}

impl HtmlSafe for CallerTable {}

#[derive(Clone, Debug)]
struct Row {
    id: String,
    caller: String,
    /// The caller's cluster; `None` means all peers.
    cluster: Option<ClusterLabel>,
    mark: Badge,
    reason: String,
    description: String,
}

impl CallerTable {
    pub(super) fn new(context: &RenderContext<'_>, callers: &Callers) -> Self {
        let mut rows: Vec<Row> =
            callers.rows.iter().map(|item| caller_row(context, item)).collect();
        let policy = context.shell.intention_policy;
        let default = |id: &str, caller: &str, cluster, allows: bool, reason: &str| Row {
            id: id.to_owned(),
            caller: caller.to_owned(),
            cluster,
            mark: match (callers.is_decided, allows) {
                (false, _) => UNKNOWN_BADGE,
                (true, true) => effect_badge(Effect::Allow),
                (true, false) => effect_badge(Effect::Deny),
            },
            reason: reason.to_owned(),
            description: String::new(),
        };
        let other = "Any other source";
        let local = if callers.has_wildcard { "Other namespaces" } else { other };
        let local_cluster = Some(ClusterLabel::new(context, ""));
        rows.push(default(
            "default-local",
            local,
            local_cluster,
            policy.allows_local,
            "Default policy",
        ));
        if callers.is_exported || !context.data.peers.is_empty() {
            let reason = match (callers.is_decided && !callers.is_exported, policy.allows_peers) {
                (true, _) => "Not exported to any peer",
                (false, true) => "Default policy, for the peers that it is exported to",
                (false, false) => "Default policy for peers",
            };
            let allows = callers.is_exported && policy.allows_peers;
            rows.push(default("default-peers", other, None, allows, reason));
        }
        Self { rows, is_decided: callers.is_decided, has_hidden: callers.has_hidden }
    }
}

fn caller_row(context: &RenderContext<'_>, CallerRow { rule, decision }: &CallerRow) -> Row {
    let (mark, reason) = match decision {
        None => (UNKNOWN_BADGE, format_intention(rule)),
        Some(Decision::Applies) if rule.effect == Effect::L7 => {
            let reason = format!("L7 permissions decide each request{}", origin(rule));
            (effect_badge(rule.effect), reason)
        }
        Some(Decision::Applies) => (rule_badge(rule), format_intention(rule)),
        Some(Decision::OverriddenBy(other)) => (
            rule_badge(other),
            format!("{} is overridden by {}", format_intention(rule), format_intention(other)),
        ),
        Some(Decision::NotExported) => {
            let reason =
                format!("Not exported to {}; {} has no effect", rule.peer, format_intention(rule));
            (effect_badge(Effect::Deny), reason)
        }
    };
    Row {
        id: rule.element_id(),
        caller: display_name(&rule.source_name()),
        cluster: Some(ClusterLabel::new(context, &rule.peer)),
        mark,
        reason,
        description: rule.description.to_string(),
    }
}

/// Formats an intention as `web → db (allow)`.
fn format_intention(rule: &Rule) -> String {
    let action = match rule.effect {
        Effect::Allow if rule.jwt.is_some() => "allow with a JWT",
        Effect::Allow => "allow",
        Effect::Deny => "deny",
        Effect::L7 => "L7",
    };
    format!("{} → {} ({action}{})", rule.source_name(), rule.destination_name(), origin(rule))
}

fn origin(rule: &Rule) -> String {
    rule.inherited_from.as_ref().map(|group| format!(", from {group}")).unwrap_or_default()
}
