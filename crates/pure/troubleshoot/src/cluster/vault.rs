//! Evaluates the Vault CA provider, and the time for which the mesh works without it.

use model::{Timestamp, connect::VaultStatus};

use super::{format_span, seconds_between};
use crate::report::{Code, Finding};

/// Remaining lifetime below which a Vault token that cannot be renewed is reported, in seconds.
const TOKEN_NOTICE_SECONDS: u64 = 7 * 86_400;

pub fn finding(vault: &VaultStatus, now: Timestamp) -> Option<Finding> {
    let expiry = |subject: &str, at: Timestamp| match seconds_between(now, at) {
        0 => format!("{subject} expired on {at}."),
        left => format!("{subject} expires in {}, on {at}.", format_span(left)),
    };
    let token = vault.token_expires.filter(|at| seconds_between(now, *at) < TOKEN_NOTICE_SECONDS);
    let mut finding = match &vault.error {
        None if !vault.is_checked => {
            let summary = format!("the leader has yet to check Vault at {}", vault.address);
            return Some(Finding::new(Code::CaUnchecked, summary));
        }
        None if vault.root_problem.is_some() => {
            Finding::new(Code::CaAtRisk, "the mesh CA signs, but its root in Vault has a problem")
        }
        None => {
            let finding =
                Finding::new(Code::CaAtRisk, "the mesh CA's Vault token cannot be renewed");
            return Some(finding.evidence(expiry("It", token?)).fix(
                "Set a periodic token or an auth method with `consul connect ca set-config`.",
            ));
        }
        Some(error) if vault.can_sign => {
            Finding::new(Code::CaAtRisk, "the mesh CA signs, but a renewal fails").evidence(error)
        }
        Some(error) => {
            Finding::new(Code::CaCannotSign, "the mesh CA cannot sign certificates").evidence(error)
        }
    };
    finding
        .evidence
        .extend(vault.root_problem.clone().filter(|it| Some(it) != vault.error.as_ref()));
    let Some(intermediate) = vault.intermediate_expires else {
        return Some(
            finding.effect("The CA is not initialized, so no proxy or peering can start."),
        );
    };
    if !vault.can_sign {
        finding.effect = leaf_outlook(vault, now);
        finding.evidence.push(match vault.peering_certificate_expires {
            Some(at) => expiry("The certificate with which the servers accept peers", at),
            None => "The servers have no certificate with which to accept peers.".to_owned(),
        });
    }
    finding.evidence.extend(token.map(|at| expiry("The Vault token", at)));
    Some(finding.evidence(expiry("The intermediate certificate", intermediate)))
}

/// Estimates how long the existing leaf certificates stay valid.
///
/// A certificate is renewed before 90% of its lifetime has passed, so each had at least 10% left
/// when signing began to fail. The estimate may be too long, because a leader knows only of the
/// failures in its own term.
fn leaf_outlook(vault: &VaultStatus, now: Timestamp) -> String {
    let elapsed = vault.failing_since.map_or(0, |since| seconds_between(since, now));
    let first = (vault.leaf_ttl_secs / 10).saturating_sub(elapsed);
    let outlook = match (first, vault.leaf_ttl_secs.saturating_sub(elapsed)) {
        (_, 0) => "have expired".to_owned(),
        (0, last) => format!("are expiring now, the last within {}", format_span(last)),
        (_, last) => format!("last for {} to {}", format_span(first), format_span(last)),
    };
    format!(
        "New proxies may get no certificate. Those of running proxies {outlook}, counted from the \
         first failure that this leader saw; `consul troubleshoot proxies` lists each expiry."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(count: i64) -> Timestamp {
        Timestamp(count * 3_600_000_000_000)
    }

    fn working() -> VaultStatus {
        VaultStatus {
            is_checked: true,
            can_sign: true,
            leaf_ttl_secs: 40 * 3_600,
            peering_certificate_expires: Some(hour(30)),
            intermediate_expires: Some(hour(2_400)),
            ..VaultStatus::default()
        }
    }

    #[test]
    fn sealed_vault_is_broken_and_counts_down_the_certificates() {
        let error = Some("Vault is sealed".to_owned());
        let sealed =
            VaultStatus { error, can_sign: false, failing_since: Some(hour(0)), ..working() };
        for (now, leaves, peering) in [
            (1, "last for 3 hours to 39 hours", "expires in 29 hours"),
            (10, "expiring now, the last within 30 hours", "expires in 20 hours"),
            (41, "have expired", "expired on"),
        ] {
            let found = finding(&sealed, hour(now)).unwrap();
            assert!(found.is_broken() && found.evidence[0] == "Vault is sealed");
            assert!(found.effect.contains(leaves), "{found:?}");
            assert!(found.evidence[1].contains(peering), "{found:?}");
        }
    }

    #[test]
    fn only_a_checked_vault_with_a_lasting_token_has_no_finding() {
        let code = |vault: VaultStatus| finding(&vault, hour(0)).unwrap_or_default().code;
        assert_eq!(code(VaultStatus { token_expires: Some(hour(200)), ..working() }), "");
        assert_eq!(
            code(VaultStatus { token_expires: Some(hour(100)), ..working() }),
            Code::CaAtRisk
        );
        assert_eq!(code(VaultStatus { error: Some("denied".into()), ..working() }), Code::CaAtRisk);
        assert_eq!(code(VaultStatus::default()), "ca.unchecked");
        let replaced = VaultStatus { root_problem: Some("new issuer".into()), ..working() };
        assert_eq!(finding(&replaced, hour(0)).unwrap().evidence[0], "new issuer");
    }
}
