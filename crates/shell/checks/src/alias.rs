//! Alias checks, which mirror the health of another local service.

use model::{CheckStatus, HealthCheck, agent::ScopedId};

use crate::{Outcome, truncate_output};

/// Maximum size of an alias check's output, in bytes. Equal to the default limit of other checks.
const MAX_OUTPUT_BYTES: usize = 4096;

/// Computes the outcome of the alias check `alias` for the service instance `target`. `checks` may
/// contain all checks of the node; only the target's checks and node-level checks count, excluding
/// the alias check itself. If the ID of `target` is empty, only node-level checks count.
pub fn alias_outcome<'a>(
    alias: &ScopedId,
    target: &ScopedId,
    node: &str,
    target_exists: bool,
    checks: impl IntoIterator<Item = &'a HealthCheck>,
) -> Outcome {
    if !target.id.is_empty() && !target_exists {
        return Outcome::critical(format!("Service {target} could not be found on node {node}"));
    }
    let is_relevant = |check: &&HealthCheck| {
        let node_level = check.service_id.is_empty();
        ScopedId::from_check(check) != *alias
            && (node_level || ScopedId::from_check_service(check) == *target)
    };
    let mut outcome = Outcome::passing("No checks found.");
    for check in checks.into_iter().filter(is_relevant) {
        let status = check.status.or_critical();
        if status > outcome.status {
            let output = format!("Aliased check \"{}\" failing: {}", check.name, check.output);
            // Without a limit, an alias cycle would grow the output indefinitely.
            let output = truncate_output(output, MAX_OUTPUT_BYTES);
            outcome = Outcome { status: status.min(CheckStatus::Critical), output };
        } else if outcome.status == CheckStatus::Passing {
            outcome = Outcome::passing("All checks passing.");
        }
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alias_id() -> ScopedId {
        ScopedId::in_default_namespace("me")
    }

    fn check(id: &str, service: &str, status: &str) -> HealthCheck {
        let mut check = HealthCheck::new("n".into(), id.into());
        check.service_id = service.into();
        check.status = status.into();
        check.output = format!("{id} says so").into();
        check
    }

    #[test]
    fn reports_worst_service_or_node_check() {
        let evaluate = |checks: &[HealthCheck]| {
            alias_outcome(&alias_id(), &ScopedId::in_default_namespace("web"), "n", true, checks)
        };
        assert_eq!(evaluate(&[]), Outcome::passing("No checks found."));
        assert_eq!(
            evaluate(&[check("a", "web", "passing")]),
            Outcome::passing("All checks passing.")
        );
        assert_eq!(
            evaluate(&[check("a", "other", "critical")]),
            Outcome::passing("No checks found.")
        );
        let two = [
            check("a", "web", "warning"),
            check("b", "", "critical"),
            check("c", "web", "critical"),
        ];
        assert_eq!(evaluate(&two), Outcome::critical("Aliased check \"b\" failing: b says so"));
        let warning = [check("a", "web", "warning"), check("b", "web", "passing")];
        assert_eq!(evaluate(&warning), Outcome::warning("Aliased check \"a\" failing: a says so"));
    }

    #[test]
    fn ignores_own_status() {
        let checks = [check("me", "web", "critical"), check("a", "web", "passing")];
        let outcome =
            alias_outcome(&alias_id(), &ScopedId::in_default_namespace("web"), "n", true, &checks);
        assert_eq!(outcome.status, CheckStatus::Passing);
    }

    #[test]
    fn ignores_other_namespaces_but_not_node_checks() {
        let alias = ScopedId::new("team", "me");
        let target = ScopedId::new("team", "web");
        let evaluate = |checks: &[HealthCheck]| alias_outcome(&alias, &target, "n", true, checks);
        let other = check("a", "web", "critical");
        assert_eq!(evaluate(&[other]), Outcome::passing("No checks found."));
        let node_level = check("me", "", "critical");
        assert_eq!(evaluate(&[node_level]).status, CheckStatus::Critical);
    }

    #[test]
    fn missing_service_is_critical() {
        let outcome =
            alias_outcome(&alias_id(), &ScopedId::in_default_namespace("web"), "n", false, &[]);
        assert_eq!(outcome, Outcome::critical("Service web could not be found on node n"));
        assert_eq!(
            alias_outcome(&alias_id(), &ScopedId::in_default_namespace(""), "n", false, &[]).status,
            CheckStatus::Passing
        );
    }
}
