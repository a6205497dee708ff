//! Host information, passed in because this crate does no I/O.

use std::net::IpAddr;

use crate::interface::{Interface, InterfaceFlags};

/// Host information gathered by the caller.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Environment {
    /// Hostname; the default node name.
    pub hostname: String,
    /// A random UUID, used as the node ID if none is configured or stored.
    pub node_id_candidate: String,
    /// Host addresses in interface order, used by address templates and advertise address
    /// detection.
    pub interfaces: Vec<Interface>,
    /// `true` for the placeholder environment used to validate a configuration offline. Address
    /// templates are then not required to match an address.
    pub is_example: bool,
}

impl Environment {
    /// Returns a placeholder environment in which every default setting resolves, for validating a
    /// configuration offline.
    pub fn example() -> Self {
        let interface = |ip: IpAddr| Interface {
            name: "eth0".to_owned(),
            ip,
            prefix: 24,
            flags: InterfaceFlags { up: true, ..InterfaceFlags::default() },
            has_default_route: true,
        };
        Self {
            hostname: "localhost".to_owned(),
            node_id_candidate: "00000000-0000-0000-0000-000000000000".to_owned(),
            interfaces: vec![
                interface([10, 0, 0, 1].into()),
                interface([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into()),
            ],
            is_example: true,
        }
    }
}
