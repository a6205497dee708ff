//! `consul tls`: creates a CA and certificates for agents and their clients, without contacting an
//! agent.

mod ca_create;
mod cert_create;
mod pair;

pub(crate) use ca_create::CaCreate;
pub(crate) use cert_create::CertCreate;

use std::time::Duration;

use crate::help::HelpPage;
use crate::report::Failure;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "tls",
    synopsis: "Create a CA and certificates for agent TLS",
    usage: &["<ca|cert> <subcommand> [options]"],
    about: &[
        "Create a certificate authority (CA), and use it to issue TLS certificates for servers, \
         client agents and the CLI. These commands run locally and do not need an agent.",
        "$ consul tls ca create",
        "$ consul tls cert create -server",
        "$ consul tls cert create -client",
    ],
};

pub(crate) const CA: HelpPage = HelpPage {
    path: "tls ca",
    synopsis: "Create a certificate authority",
    usage: &["<subcommand> [options]"],
    about: &[
        "Create a certificate authority (CA) that can issue TLS certificates for agents:",
        "$ consul tls ca create",
    ],
};

pub(crate) const CERT: HelpPage = HelpPage {
    path: "tls cert",
    synopsis: "Create TLS certificates",
    usage: &["<subcommand> [options]"],
    about: &[
        "Create TLS certificates signed by a CA that you created with `consul tls ca create`:",
        "$ consul tls cert create -server",
    ],
};

/// Converts `-days` to a duration.
fn lifetime_from_days(days: i64) -> Result<Duration, Failure> {
    match u64::try_from(days) {
        Ok(days) if days > 0 => Ok(Duration::from_secs(days.saturating_mul(86_400))),
        _ => Err(Failure::new(format!("invalid -days {days}: must be at least 1"))),
    }
}

/// Validates a name that will appear in certificates and file names.
fn validate_name(flag: &str, name: &str) -> Result<(), Failure> {
    if name.contains(':') || pki::parse_server_name(name).is_err() {
        let text = format!(
            "invalid -{flag} {name:?}: use dot-separated labels of letters, digits, - and _"
        );
        return Err(Failure::new(text));
    }
    Ok(())
}

/// Returns the current time, in seconds since the Unix epoch.
pub(super) fn unix_now() -> u64 {
    std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, |since_epoch| since_epoch.as_secs())
}
