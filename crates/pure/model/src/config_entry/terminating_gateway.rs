//! `terminating-gateway`: which services outside the mesh a gateway calls for those in it.

use std::collections::BTreeSet;

use super::{
    InvalidEntry,
    refusal::{check_meta, refuse},
    settings::{entry, settings},
};
use crate::{Nullable, Str, shape::is_zero};

entry! {
    /// The services behind one gateway; the name is that of its service.
    pub struct TerminatingGateway {
        /// Each once.
        services: Nullable<Vec<LinkedService>> as "Services",
    }
}

settings! {
    /// A service behind a gateway. The files are on the gateway's machine.
    pub struct LinkedService {
        /// Its name; `*` for all of a namespace.
        name: Str as "Name" unless "is_zero",
        /// The CA that signed its certificate.
        ca_file: Str as "CAFile" unless "is_zero",
        /// The gateway's certificate towards it.
        cert_file: Str as "CertFile" unless "is_zero",
        /// The key of that certificate.
        key_file: Str as "KeyFile" unless "is_zero",
        /// The server name that is asked for.
        sni: Str as "SNI" unless "is_zero",
        /// Whether requests keep the host that the caller named.
        disable_auto_host_rewrite: bool as "DisableAutoHostRewrite" unless "is_zero",
        /// The namespace; empty for the gateway's.
        namespace: Str as "Namespace" unless "is_zero",
        /// The partition; empty for the gateway's.
        partition: Str as "Partition" unless "is_zero",
    }
}

impl TerminatingGateway {
    pub(super) fn normalise(&self) -> Result<(), InvalidEntry> {
        check_meta(&self.meta)?;
        let mut seen = BTreeSet::new();
        for service in &*self.services {
            let name = &*service.name;
            if name.is_empty() {
                return refuse("Service name cannot be blank.");
            }
            if &*service.namespace == "*" {
                return refuse(
                    "Wildcard namespace is not supported for terminating gateway services",
                );
            }
            if !seen.insert((&*service.partition, &*service.namespace, name)) {
                return refuse(format!(
                    "Service {name:?} was specified more than once within a namespace"
                ));
            }
            let given = [&service.ca_file, &service.cert_file, &service.key_file]
                .map(|file| !file.is_empty());
            if matches!(given, [_, true, false] | [_, false, true] | [false, true, true]) {
                return refuse(format!(
                    "Service {name:?} must have a CertFile, CAFile, and KeyFile specified for TLS origination"
                ));
            }
        }
        Ok(())
    }
}
