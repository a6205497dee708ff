//! `-https`: serves the API and the web UI to other machines.
//!
//! Each host has a self-signed certificate. One from the agent CA would make browsers trust a CA
//! that can certify any site, and whose key is in every backup and on every removed server.

use std::net::{IpAddr, SocketAddr, TcpListener};
use std::time::Duration;

use config::AgentConfig;
use model::Timestamp;
use serde_json::json;

use super::settings;
use crate::commands::tls::unix_now;
use crate::host::{Directory, Host};
use crate::outcome::Outcome;
use crate::report::{Failure, ResultExt};

pub(super) const FLAG_HELP: &str = "Also serve the web UI, the API and the metrics to other \
    machines, on port 8501 with a self-signed certificate. Repeat it to renew that certificate.";

const PORT: u16 = 8501;
const SETTINGS_FILE: &str = "cluster-https.hcl";
/// The certificate with its key, which are replaced together.
const SERVER_FILE: &str = "server.pem";
/// The copy of the certificate for clients.
const CERTIFICATE_FILE: &str = "certificate.pem";
/// Apple's systems reject a certificate that is valid for more than 825 days.
const LIFETIME: Duration = Duration::from_secs(820 * 86_400);
const RENEWAL_SECONDS: u64 = 365 * 86_400;

/// Sets up or renews HTTPS if `is_requested`, and otherwise only follows a change of address.
/// A change stops a running agent, which the caller starts again.
pub(super) async fn configure(
    host: &Host,
    config: &AgentConfig,
    is_requested: bool,
    outcome: &mut Outcome,
) -> Result<(), Failure> {
    let listener = SocketAddr::new(config.cluster.serf_lan_bind.ip(), PORT);
    let header = format!("# Written by `consul cluster` for -https on {listener}.\n");
    let stored = host.config.read(SETTINGS_FILE)?;
    let has_moved = stored.as_ref().is_some_and(|text| !text.starts_with(&header));
    if !is_requested && !has_moved {
        return Ok(());
    }
    if stored.is_none() {
        require_unused(config, listener)?;
    }
    let directory = host.data.subdirectory("https");
    let needs_settings = stored.is_none() || has_moved;
    let needs_certificate = needs_settings || is_due(&directory)?;
    // Stop the agent first, or an interrupted command would leave it with the old settings.
    if needs_certificate && host.agent_is_running() && outcome.step(true, "Stop the agent") {
        host.stop_agent().await?;
    }
    let served = SocketAddr::new(listener.ip(), config.ports.https.unwrap_or(PORT));
    let certificate = directory.path().join(CERTIFICATE_FILE).display().to_string();
    if outcome.step(needs_certificate, format!("Create the HTTPS certificate {certificate}")) {
        issue(&directory, config, listener.ip())?;
    }
    // Write the settings last, so that they never name a missing or an outdated certificate.
    if outcome.step(needs_settings, format!("Serve the web UI at https://{served}/ui/")) {
        let path = json!(directory.path().join(SERVER_FILE).display().to_string());
        let values = [
            ("addresses.https", &json!(listener.ip())),
            ("ports.https", &json!(PORT)),
            ("tls.https.cert_file", &path),
            ("tls.https.key_file", &path),
        ];
        let text = format!(
            "{header}# A new address replaces this file. Delete it to turn HTTPS off.\n\n{}",
            settings::render(&values, 0)
        );
        host.config.replace(SETTINGS_FILE, &text)?;
    }
    outcome.field("HTTPSAddress", format!("https://{served}"));
    outcome.field("HTTPSCertificateFile", certificate);
    Ok(())
}

fn require_unused(config: &AgentConfig, listener: SocketAddr) -> Result<(), Failure> {
    let mut keys = ["ports.https", "addresses.https", "tls.https.cert_file"].into_iter();
    if let Some(key) = keys.find(|key| config.settings.is_explicit(key)) {
        return Err(Failure::new(format!(
            "The configuration already sets {key}; remove that setting, or omit -https"
        )));
    }
    TcpListener::bind(listener).map(drop).map_err(|error| {
        Failure::new(format!(
            "The agent cannot listen on {listener}: {error}; stop the program that uses the port, \
             or omit -https"
        ))
    })
}

/// Returns `true` if the certificate is missing or unreadable, or expires within a year.
fn is_due(directory: &Directory) -> Result<bool, Failure> {
    let info = directory.read(SERVER_FILE)?.and_then(|pem| pki::describe_certificate(&pem).ok());
    let limit = Timestamp::from_millis((unix_now() + RENEWAL_SECONDS) * 1_000);
    Ok(info.is_none_or(|info| info.not_after < limit))
}

fn issue(directory: &Directory, config: &AgentConfig, bound: IpAddr) -> Result<(), Failure> {
    let node = &config.node;
    let domain = config.dns.domain.trim_matches('.');
    let in_dns = format!("{}.node.{}.{domain}", node.name, node.datacenter);
    let mut addresses = vec![bound, config.cluster.advertise_lan];
    addresses.dedup();
    let names = [node.name.as_str(), in_dns.as_str()];
    let pair = pki::new_https_certificate(&names, &addresses, LIFETIME, unix_now())
        .context("Error creating the HTTPS certificate")?;
    // Write the copy first. If the command is killed, the next run then replaces both files.
    directory.replace(CERTIFICATE_FILE, &pair.certificate)?;
    directory.replace(SERVER_FILE, &format!("{}{}", pair.certificate, pair.private_key.expose()))
}
