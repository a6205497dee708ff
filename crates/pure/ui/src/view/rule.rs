//! Display of an intention's action and service names.

use crate::{
    facts::Effect,
    look::{Mark, Tone},
};

/// Returns the badge for an intention's effect.
pub(super) const fn effect(effect: Effect) -> Mark {
    match effect {
        Effect::Allow => Mark::wide(Tone::Rule, "allow", "Allow"),
        Effect::Deny => Mark::wide(Tone::Rule, "deny", "Deny"),
        Effect::ByRequest => Mark::wide(Tone::Rule, "partly", "L7 rules"),
    }
}

/// Returns a service's display name, spelling out the `*` wildcard.
pub(super) fn caller(name: &str) -> String {
    if name == "*" { "All services (*)".to_owned() } else { name.to_owned() }
}
