//! The application's ports, as `-port` gives them.

use std::fmt;

use model::catalog::{ServicePort, validate_mesh_ports};
use serde::Deserialize;
use serde_json::Value;

use crate::goflag::parse_uint;
use crate::report::{Failure, ResultExt};

/// No port, one without a name, or named ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ApplicationPorts {
    /// 0 for an application that only makes calls.
    pub(super) default: u16,
    /// The ports that callers can select, with lowercase names. The first is the default.
    named: Vec<ServicePort>,
}

impl ApplicationPorts {
    /// Parses the values of `-port`, or returns `None` if there are none. Of several numbers
    /// without a name, the last one applies, as with any flag that takes one value.
    pub(super) fn parse(flags: &[String]) -> Result<Option<Self>, Failure> {
        let Some(last) = flags.last() else { return Ok(None) };
        if !flags.iter().any(|flag| flag.contains('=')) {
            let default =
                parse_number(last).filter(|_| flags.iter().all(|it| parse_uint(it).is_ok()));
            let text = "-port must be between 1 and 65535, alone or as NAME=NUMBER";
            let default = default.ok_or_else(|| Failure::new(text))?;
            return Ok(Some(Self { default, named: Vec::new() }));
        }
        let read = |(index, flag): (usize, &String)| {
            let (name, number) = flag.split_once('=').unwrap_or(("", flag));
            // The validation explains 0 as a missing number.
            let port = parse_number(number).unwrap_or(0);
            ServicePort { name: name.to_ascii_lowercase().into(), port, default: index == 0 }
        };
        let named: Vec<ServicePort> = flags.iter().enumerate().map(read).collect();
        validate_mesh_ports(&named).context("Invalid -port")?;
        Ok(named.first().map(|first| first.port).map(|default| Self { default, named }))
    }

    /// Reads the ports of a registration. The names are the sidecar's, because the service's own
    /// `Ports` may include one that must stay out of the mesh.
    pub(super) fn registered(service: &Value, sidecar: &Value) -> serde_json::Result<Self> {
        let named = Option::<Vec<ServicePort>>::deserialize(&sidecar["Proxy"]["LocalServicePorts"]);
        let mut named = named?.unwrap_or_default();
        named.sort_by_key(|port| !port.default);
        for port in &mut named {
            port.name = port.name.to_ascii_lowercase().into();
        }
        let unnamed = Option::<u16>::deserialize(&service["Port"])?.unwrap_or(0);
        Ok(Self { default: named.first().map_or(unnamed, |first| first.port), named })
    }

    pub(super) fn named(&self) -> &[ServicePort] {
        &self.named
    }

    /// Returns each port number once, starting with the default.
    pub(super) fn numbers(&self) -> Vec<u16> {
        let mut numbers = Vec::from_iter((self.default != 0).then_some(self.default));
        for port in &self.named {
            if !numbers.contains(&port.port) {
                numbers.push(port.port);
            }
        }
        numbers
    }

    /// Returns the values of `-port`.
    pub(super) fn flags(&self) -> Vec<String> {
        if self.named.is_empty() {
            return self.numbers().iter().map(ToString::to_string).collect();
        }
        self.named.iter().map(|port| format!("{}={}", port.name, port.port)).collect()
    }

    /// Returns the names that `other` lacks.
    pub(super) fn names_missing_from(&self, other: &Self) -> Vec<&str> {
        let names = self.named.iter().map(|port| &*port.name);
        names.filter(|name| other.named.iter().all(|port| &*port.name != *name)).collect()
    }

    /// Returns a port whose name says that it serves gRPC, such as `grpc` or `admin-grpc`.
    pub(super) fn grpc_name(&self) -> Option<&str> {
        let mut names = self.named.iter().map(|port| &*port.name);
        // gRPC-Web works over HTTP/1.1.
        names.find(|name| name.split('-').any(|it| it == "grpc") && !name.contains("grpc-web"))
    }
}

fn parse_number(text: &str) -> Option<u16> {
    u16::try_from(parse_uint(text).ok()?).ok().filter(|number| *number != 0)
}

impl fmt::Display for ApplicationPorts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.flags().as_slice() {
            [] => f.write_str("no port"),
            [one] => write!(f, "port {one}"),
            several => write!(f, "ports {}", several.join(" ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(flags: &str) -> Result<ApplicationPorts, String> {
        let flags: Vec<String> = flags.split(' ').map(str::to_owned).collect();
        ApplicationPorts::parse(&flags).map(Option::unwrap).map_err(|failure| failure.to_string())
    }

    #[test]
    fn default_is_the_first_named_port_or_the_last_number() {
        for (flags, default, text) in [
            ("80", 80, "port 80"),
            ("0 0x51", 81, "port 81"),
            ("HTTP=80", 80, "port http=80"),
            ("http=81 grpc=80 web=81", 81, "ports http=81 grpc=80 web=81"),
        ] {
            let ports = parse(flags).unwrap();
            assert_eq!((ports.default, &*ports.to_string()), (default, text));
        }
        assert_eq!(parse("http=81 grpc=80 web=81").unwrap().numbers(), [81, 80]);
        for flags in ["0", "65536", "http", "x 80"] {
            assert!(parse(flags).is_err(), "{flags}");
        }
    }

    #[test]
    fn invalid_list_gets_one_line_with_the_ports() {
        for (flags, problem, ports) in [
            ("http=80 81", "81 has no name", "http=80, 81"),
            ("81 http=80", "81 has no name", "81, http=80"),
            ("http=80 HTTP=81", "is repeated", "http=80, http=81"),
            ("a\nb=80", "invalid port name", "a\\nb=80"),
            ("http=65536", "use 1 to 65535", "http="),
        ] {
            let error = parse(flags).unwrap_err();
            assert!(error.contains(problem) && error.contains(ports), "{error}");
            assert_eq!(error.lines().count(), 1);
        }
    }

    #[test]
    fn recognizes_a_grpc_port_by_its_name() {
        assert_eq!(parse("http=1 admin-grpc=2").unwrap().grpc_name(), Some("admin-grpc"));
        assert_eq!(parse("http=1 grpc-web=2").unwrap().grpc_name(), None);
    }
}
