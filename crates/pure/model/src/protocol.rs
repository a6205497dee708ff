//! Application protocols of mesh services.

use crate::string_enum::string_enum;

string_enum! {
    /// The protocol of a service, a listener or an exposed path.
    pub enum Protocol {
        Unset = "",
        Tcp = "tcp",
        Http = "http",
        Http2 = "http2",
        Grpc = "grpc",
    }
}

impl Protocol {
    /// Returns `true` if the protocol supports L7 routing and intentions.
    pub const fn is_http_like(&self) -> bool {
        matches!(self, Self::Http | Self::Http2 | Self::Grpc)
    }

    /// Returns the protocol in ASCII lowercase, so that `HTTP` becomes [`Self::Http`].
    #[must_use]
    pub fn folded(&self) -> Self {
        match self {
            Self::Other(_) => self.as_str().to_ascii_lowercase().into(),
            known => known.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXTS: [&str; 8] = ["", "tcp", "http", "http2", "grpc", "HTTP", "udp", " tcp\n"];

    #[test]
    fn encodes_formats_and_sorts_as_its_text() {
        for text in TEXTS {
            let protocol = Protocol::from(text);
            let bytes = rmp_serde::to_vec_named(text).unwrap();
            assert_eq!(rmp_serde::to_vec_named(&protocol).unwrap(), bytes);
            assert_eq!(rmp_serde::from_slice::<Protocol>(&bytes).unwrap(), protocol);
            assert_eq!(format!("{protocol:>6} {protocol:?}"), format!("{text:>6} {text:?}"));
            for other in TEXTS {
                assert_eq!(protocol.cmp(&other.into()), text.cmp(other));
            }
        }
    }

    #[test]
    fn ignores_case_only_when_folded() {
        let protocol = Protocol::from("HTTP");
        assert!(!protocol.is_http_like());
        assert_eq!(protocol.folded(), Protocol::Http);
        assert_eq!(Protocol::from("UDP").folded().as_str(), "udp");
    }
}
