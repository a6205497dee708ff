//! External destinations reached through terminating gateways.

use std::{collections::BTreeSet, net::IpAddr};

use crate::{Str, config_entry::settings::settings, shape::is_zero};

const VALID_PORTS: std::ops::RangeInclusive<i64> = 1..=65_535;
const MAX_LABEL_LEN: usize = 63;
const MAX_HOSTNAME_LEN: usize = 254;

settings! {
    /// Addresses and port of an external service.
    pub struct Destination {
        /// IP addresses or host names of the external service. At least one is required.
        addresses: Vec<Str> as "Addresses" unless "is_zero",
        /// TCP port, from 1 to 65535.
        port: i64 as "Port" unless "is_zero",
    }
}

impl Destination {
    pub(super) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.addresses.is_empty() {
            problems.push("Destination must contain at least one valid address".to_owned());
        }
        let mut seen = BTreeSet::new();
        for address in &self.addresses {
            if !seen.insert(address) {
                problems.push(format!("Duplicate address '{address}' is not allowed"));
            } else if address.parse::<IpAddr>().is_err() && !is_valid_hostname(address) {
                problems.push(format!(
                    "Destination address '{address}' is invalid Could not validate address {address} as an IP or \
                     Hostname"
                ));
            }
        }
        if !VALID_PORTS.contains(&self.port) {
            problems.push(format!("Invalid Port number {}", self.port));
        }
        problems
    }
}

/// Returns `true` for a domain name (RFC 1035) without wildcards. Other characters are not
/// restricted.
fn is_valid_hostname(address: &str) -> bool {
    let name = address.strip_suffix('.').unwrap_or(address);
    let is_label = |label: &str| (1..=MAX_LABEL_LEN).contains(&label.len());
    name.len() <= MAX_HOSTNAME_LEN && !name.contains('*') && name.split('.').all(is_label)
}
