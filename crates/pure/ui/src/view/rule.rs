//! Formatting of an intention's action and service names.

use troubleshoot::authorization::Effect;

use crate::{
    context::{Badge, Tone},
    data::Rule,
};

/// Returns the badge for an intention's effect.
pub(super) const fn effect_badge(effect: Effect) -> Badge {
    match effect {
        Effect::Allow => Badge::wide(Tone::Rule, "allow", "Allow"),
        Effect::Deny => Badge::wide(Tone::Rule, "deny", "Deny"),
        Effect::L7 => Badge::wide(Tone::Rule, "partly", "L7 rules"),
    }
}

pub(super) fn rule_badge(rule: &Rule) -> Badge {
    if rule.allows_only_with_jwt() {
        Badge::wide(Tone::Rule, "partly", "With JWT")
    } else {
        effect_badge(rule.effect)
    }
}

/// Returns a service's display name, spelling out the `*` wildcard.
pub(super) fn display_name(name: &str) -> String {
    if name == "*" { "All services (*)".to_owned() } else { name.to_owned() }
}
