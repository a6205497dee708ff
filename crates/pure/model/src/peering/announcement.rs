//! A further address that a mesh gateway announces to dialers before it moves there.

use std::{net::SocketAddr, num::NonZeroU16};

use crate::NodeService;

/// Key in a mesh gateway's `Proxy.Config`.
pub const ANNOUNCED_ADDRESS: &str = "announced_address";

const MAX_HOST_LEN: usize = 253;

/// Returns the gateway's [`ANNOUNCED_ADDRESS`], or `None` unless it is a `host:port`.
pub fn announced_address(gateway: &NodeService) -> Option<&str> {
    let address = gateway.proxy.config.get(ANNOUNCED_ADDRESS)?.as_str()?;
    let (host, port) = address.rsplit_once(':')?;
    let is_name = (1..=MAX_HOST_LEN).contains(&host.len())
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let has_host = is_name || address.parse::<SocketAddr>().is_ok();
    (has_host && port.parse::<NonZeroU16>().is_ok()).then_some(address)
}
