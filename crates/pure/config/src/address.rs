//! Parsing of address settings: space-separated IP addresses and Unix sockets.

use std::net::IpAddr;
use std::path::PathBuf;

use crate::error::AddressError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Address {
    Ip(IpAddr),
    Unix(PathBuf),
}

/// Parses a space-separated list of addresses.
pub(crate) fn parse_list(key: &'static str, text: &str) -> Result<Vec<Address>, AddressError> {
    text.split_whitespace()
        .map(|address_text| match address_text.strip_prefix("unix://") {
            Some(path) => Ok(Address::Unix(path.into())),
            None => parse_ip(address_text)
                .map(Address::Ip)
                .ok_or_else(|| AddressError::Invalid { key, text: address_text.to_owned() }),
        })
        .collect()
}

/// Parses a space-separated list of IP addresses, rejecting Unix sockets.
pub(crate) fn parse_ip_list(key: &'static str, text: &str) -> Result<Vec<IpAddr>, AddressError> {
    parse_list(key, text)?
        .into_iter()
        .map(|address| match address {
            Address::Ip(ip) => Ok(ip),
            Address::Unix(_) => Err(AddressError::Unix(key)),
        })
        .collect()
}

/// Parses a single IP address. Returns `None` if `text` is blank.
pub(crate) fn parse_single_ip(
    key: &'static str,
    text: &str,
) -> Result<Option<IpAddr>, AddressError> {
    let ips = parse_ip_list(key, text)?;
    match ips.as_slice() {
        [] => Ok(None),
        [ip] => Ok(Some(*ip)),
        _ => Err(AddressError::Multiple {
            key,
            text: ips.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
        }),
    }
}

/// Parses an IP address. As in Go, accepts `[::]` and treats an IPv4-mapped IPv6 address as IPv4.
fn parse_ip(address_text: &str) -> Option<IpAddr> {
    let address_text = if address_text == "[::]" { "::" } else { address_text };
    address_text.parse::<IpAddr>().ok().map(|ip| ip.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_ip_addresses_and_unix_sockets() {
        assert_eq!(
            parse_list("k", " 1.2.3.4 [::] ::ffff:5.6.7.8 unix:///a/b ").unwrap(),
            [
                Address::Ip("1.2.3.4".parse().unwrap()),
                Address::Ip("::".parse().unwrap()),
                Address::Ip("5.6.7.8".parse().unwrap()),
                Address::Unix("/a/b".into()),
            ]
        );
    }

    #[test]
    fn rejects_hostnames_and_ports() {
        let text = |text| parse_list("bind_addr", text).unwrap_err().to_string();
        assert_eq!(text("localhost"), "bind_addr: invalid ip address: localhost");
        assert_eq!(text("1.2.3.4:80"), "bind_addr: invalid ip address: 1.2.3.4:80");
    }

    #[test]
    fn single_ip_rejects_lists_and_sockets() {
        assert_eq!(parse_single_ip("k", " ").unwrap(), None);
        assert_eq!(
            parse_single_ip("k", "1.1.1.1 2.2.2.2").unwrap_err().to_string(),
            "k: multiple addresses found: 1.1.1.1 2.2.2.2"
        );
        assert_eq!(
            parse_single_ip("k", "unix://x").unwrap_err().to_string(),
            "k cannot be a unix socket"
        );
    }
}
