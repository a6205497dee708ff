//! The loaded certificates, whose problems are logged on load and then hourly.

use std::time::Duration;

use config::AgentConfig;
use model::Timestamp;
use parking_lot::Mutex;
use tls_files::{CertificateProblem, CertificateUses, CertificateValidity, TlsFiles};
use troubleshoot::cluster::node::{CertificateDefect, Validity};

use crate::system::wall_clock::now;

/// Interval between warnings, as in Consul.
pub(crate) const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub(crate) struct Certificates {
    validities: Mutex<Vec<CertificateValidity>>,
    uses: Mutex<CertificateUses>,
}

impl Certificates {
    pub(crate) fn new(files: &TlsFiles, config: &AgentConfig) -> Self {
        let uses = Mutex::new(CertificateUses::new(files, config, config));
        Self { validities: Mutex::new(files.certificates.clone()), uses }
    }

    pub(crate) fn check_reload(
        &self,
        next: &CertificateUses,
    ) -> Result<(), Box<CertificateProblem>> {
        self.uses.lock().check_reload(next, now())
    }

    pub(crate) fn replace(&self, validities: Vec<CertificateValidity>, uses: CertificateUses) {
        *self.validities.lock() = validities;
        *self.uses.lock() = uses;
    }

    /// Returns the earliest expiry time among the agent's own certificates.
    pub(crate) fn earliest_expiry(&self) -> Option<Timestamp> {
        let certificates = self.validities.lock();
        certificates.iter().filter(|it| !it.is_authority).map(|it| it.not_after).min()
    }

    /// Returns the validity of each certificate, with its path and setting.
    pub(crate) fn validities(&self) -> Vec<(String, Validity)> {
        let describe = |it: &CertificateValidity| {
            (name(&it.file), Validity { not_before: it.not_before, not_after: it.not_after })
        };
        self.validities.lock().iter().map(describe).collect()
    }

    /// Returns the problems that [`Self::validities`] does not show.
    pub(crate) fn defects(&self) -> Vec<CertificateDefect> {
        let describe = |it: CertificateProblem| CertificateDefect {
            file: name(&it.file),
            defect: it.defect.to_string(),
            remedy: it.remedy(),
            is_conclusive: it.is_conclusive,
            command: it.command,
        };
        self.problems().into_iter().map(describe).collect()
    }

    /// Logs a warning for each certificate that is invalid or about to expire.
    pub(crate) fn warn_of_problems(&self) {
        let mut warnings: Vec<String> = self.problems().iter().map(ToString::to_string).collect();
        warnings.extend(self.validities.lock().iter().filter_map(|it| it.warning(now())));
        for warning in warnings {
            failures::notice!(warn, "{warning}");
        }
    }

    fn problems(&self) -> Vec<CertificateProblem> {
        let mut problems = self.uses.lock().problems(now());
        problems.retain(|it| !it.is_about_validity());
        problems
    }
}

fn name(file: &config::TlsFile) -> String {
    format!("{} ({})", file.path.display(), file.key)
}
