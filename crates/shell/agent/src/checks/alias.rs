//! Alias checks, which mirror the health of another local service.

use model::{CheckStatus, HealthCheck, agent::RowId};

use super::{Outcome, bounded};

/// Maximum output size, in bytes. Matches the default of other checks.
const MAX_OUTPUT: usize = 4096;

/// Computes the health of the instance `target` from `checks`, which may be all checks of the node.
/// Considers the target's checks and node-level checks, except `alias` itself. An empty `target` ID
/// selects only the node.
pub fn alias_outcome<'a>(
    alias: &RowId,
    target: &RowId,
    node: &str,
    target_exists: bool,
    checks: impl IntoIterator<Item = &'a HealthCheck>,
) -> Outcome {
    if !target.id.is_empty() && !target_exists {
        return Outcome::critical(format!("Service {target} could not be found on node {node}"));
    }
    let concerns = |check: &&HealthCheck| {
        let of_node = check.service_id.is_empty();
        RowId::of_check(check) != *alias && (of_node || RowId::of_service_of(check) == *target)
    };
    let mut outcome = Outcome::passing("No checks found.");
    for check in checks.into_iter().filter(concerns) {
        let status = CheckStatus::parse(&check.status).unwrap_or(CheckStatus::Critical);
        if status > outcome.status {
            let output = format!("Aliased check \"{}\" failing: {}", check.name, check.output);
            // Without a limit, an alias cycle would grow the output indefinitely.
            let output = bounded(output, MAX_OUTPUT);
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

    fn me() -> RowId {
        RowId::plain("me")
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
        let judge =
            |checks: &[HealthCheck]| alias_outcome(&me(), &RowId::plain("web"), "n", true, checks);
        assert_eq!(judge(&[]), Outcome::passing("No checks found."));
        assert_eq!(judge(&[check("a", "web", "passing")]), Outcome::passing("All checks passing."));
        assert_eq!(judge(&[check("a", "other", "critical")]), Outcome::passing("No checks found."));
        let two = [
            check("a", "web", "warning"),
            check("b", "", "critical"),
            check("c", "web", "critical"),
        ];
        assert_eq!(judge(&two), Outcome::critical("Aliased check \"b\" failing: b says so"));
        let warning = [check("a", "web", "warning"), check("b", "web", "passing")];
        assert_eq!(judge(&warning), Outcome::warning("Aliased check \"a\" failing: a says so"));
    }

    #[test]
    fn ignores_own_status() {
        let checks = [check("me", "web", "critical"), check("a", "web", "passing")];
        let outcome = alias_outcome(&me(), &RowId::plain("web"), "n", true, &checks);
        assert_eq!(outcome.status, CheckStatus::Passing);
    }

    #[test]
    fn ignores_other_namespaces_but_not_node_checks() {
        let (alias, target) = (RowId::new("team", "me"), RowId::new("team", "web"));
        let judge = |checks: &[HealthCheck]| alias_outcome(&alias, &target, "n", true, checks);
        let other = check("a", "web", "critical");
        assert_eq!(judge(&[other]), Outcome::passing("No checks found."));
        let of_node = check("me", "", "critical");
        assert_eq!(judge(&[of_node]).status, CheckStatus::Critical);
    }

    #[test]
    fn missing_service_is_critical() {
        let outcome = alias_outcome(&me(), &RowId::plain("web"), "n", false, &[]);
        assert_eq!(outcome, Outcome::critical("Service web could not be found on node n"));
        assert_eq!(
            alias_outcome(&me(), &RowId::plain(""), "n", false, &[]).status,
            CheckStatus::Passing
        );
    }
}
