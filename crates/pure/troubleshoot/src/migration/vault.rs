//! Findings about the Vault that the cluster's CA uses.

use crate::report::{Code, Finding};

/// The result of trying the CA's settings for Vault.
#[derive(Clone, Debug, Default)]
pub enum VaultTrial {
    /// The CA does not use Vault, or the import already reports its settings.
    #[default]
    NotNeeded,
    /// The check does not run on a server, and so lacks the files that the settings name.
    Skipped,
    /// Cause and fix of the failure.
    Failed(String),
    Signed {
        /// The `VAULT_*` variables that the trial used.
        variables: Vec<&'static str>,
        /// `false` if the default issuer of the root's mount is not the cluster's root.
        can_renew: bool,
    },
}

pub(super) fn findings(trial: &VaultTrial) -> Vec<Finding> {
    match trial {
        VaultTrial::NotNeeded => Vec::new(),
        VaultTrial::Skipped => vec![Finding::from(Code::MigrationVaultUnknown)],
        VaultTrial::Failed(cause) => {
            vec![Finding::from(Code::MigrationVaultFailed).evidence(cause)]
        }
        VaultTrial::Signed { variables, can_renew } => {
            let environment = (!variables.is_empty()).then(|| {
                Finding::from(Code::MigrationVaultEnvironment).evidence(variables.join(", "))
            });
            let root = (!can_renew).then(|| Finding::from(Code::MigrationVaultRoot));
            environment.into_iter().chain(root).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Status;

    #[test]
    fn only_a_failed_trial_blocks() {
        let signed = |variables, can_renew| VaultTrial::Signed { variables, can_renew };
        for (trial, status) in [
            (signed(vec![], true), Status::Ok),
            (signed(vec!["VAULT_CACERT"], true), Status::Warning),
            (signed(vec![], false), Status::Warning),
            (VaultTrial::Skipped, Status::Unknown),
            (VaultTrial::Failed("sealed".into()), Status::Broken),
        ] {
            assert_eq!(Status::of(&findings(&trial)), status, "{trial:?}");
        }
    }
}
