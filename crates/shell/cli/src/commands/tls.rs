//! `consul tls`: certificates for agents and their clients, made without any agent.

mod ca_create;
mod cert_create;
mod pair;

pub(crate) use ca_create::CaCreate;
pub(crate) use cert_create::CertCreate;

use std::time::Duration;

use crate::help::Page;
use crate::report::Failure;

pub(crate) const GROUP: Page = Page {
    path: "tls",
    synopsis: "Makes certificates for agents and their clients",
    usage: &["<subcommand> <subcommand> [options]"],
    about: &[
        "Makes an authority of your own, and certificates that it signs: for the HTTPS port of \
         servers and clients, and for whoever calls it.",
        "$ consul tls ca create",
        "$ consul tls cert create -server",
        "$ consul tls cert create -client",
    ],
};

pub(crate) const CA: Page = Page {
    path: "tls ca",
    synopsis: "Makes an authority",
    usage: &["<subcommand> [options]"],
    about: &["Makes an authority that can sign certificates.", "$ consul tls ca create"],
};

pub(crate) const CERT: Page = Page {
    path: "tls cert",
    synopsis: "Makes certificates",
    usage: &["<subcommand> [options]"],
    about: &[
        "Makes certificates that an authority of `consul tls ca create` signs.",
        "$ consul tls cert create -server",
    ],
};

/// The life that `-days` asks for.
fn lifetime(days: i64) -> Result<Duration, Failure> {
    match u64::try_from(days) {
        Ok(days) if days > 0 => Ok(Duration::from_secs(days.saturating_mul(86_400))),
        _ => Err(Failure::new(format!("-days is {days}: it must be at least 1"))),
    }
}

/// A name that becomes a part of names in certificates, and of the names of files.
fn require_name(flag: &str, name: &str) -> Result<(), Failure> {
    if name.contains(':') || pki::server_name(name).is_err() {
        let text = format!("-{flag} is {name:?}: use letters, digits, - and _, with dots between");
        return Err(Failure::new(text));
    }
    Ok(())
}

/// Seconds since the Unix epoch.
fn now() -> u64 {
    std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}
