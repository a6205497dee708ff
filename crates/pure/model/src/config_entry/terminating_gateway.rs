//! The `terminating-gateway` config entry, which links external services to a gateway.

use std::collections::BTreeSet;

use super::{
    InvalidEntry,
    settings::{entry, settings},
    validation::{reject, validate_entry_meta},
};
use crate::{Nullable, ServiceName, Str, shape::is_zero};

entry! {
    /// A `terminating-gateway` config entry. The entry's name is the gateway's service name.
    pub struct TerminatingGateway {
        /// External services linked to the gateway. Duplicates are not allowed.
        services: Nullable<Vec<LinkedService>> as "Services",
    }
}

settings! {
    /// An external service behind a gateway. File paths refer to the gateway's host.
    pub struct LinkedService {
        /// Service name, or `*` for all services in the namespace.
        name: ServiceName as "Name" unless "is_zero",
        /// CA bundle that verifies the service's certificate.
        ca_file: Str as "CAFile" unless "is_zero",
        /// Client certificate that the gateway presents.
        cert_file: Str as "CertFile" unless "is_zero",
        /// Private key of the client certificate.
        key_file: Str as "KeyFile" unless "is_zero",
        /// SNI to send to the service.
        sni: Str as "SNI" unless "is_zero",
        /// Keeps the original `Host` header of requests.
        disable_auto_host_rewrite: bool as "DisableAutoHostRewrite" unless "is_zero",
        /// Namespace of the service. Defaults to the gateway's namespace.
        namespace: Str as "Namespace" unless "is_zero",
        /// Partition of the service. Defaults to the gateway's partition.
        partition: Str as "Partition" unless "is_zero",
    }
}

impl TerminatingGateway {
    pub(super) fn normalize(&self) -> Result<(), InvalidEntry> {
        validate_entry_meta(&self.meta)?;
        let mut seen = BTreeSet::new();
        for service in &*self.services {
            let name = &*service.name;
            if name.is_empty() {
                return reject("Service name cannot be blank.");
            }
            if &*service.namespace == "*" {
                return reject(
                    "Wildcard namespace is not supported for terminating gateway services",
                );
            }
            if !seen.insert((&*service.partition, &*service.namespace, name)) {
                return reject(format!(
                    "Service {name:?} was specified more than once within a namespace"
                ));
            }
            let files_set = [&service.ca_file, &service.cert_file, &service.key_file]
                .map(|file| !file.is_empty());
            if matches!(files_set, [_, true, false] | [_, false, true] | [false, true, true]) {
                return reject(format!(
                    "Service {name:?} must have a CertFile, CAFile, and KeyFile specified for TLS origination"
                ));
            }
        }
        Ok(())
    }
}
