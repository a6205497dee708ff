//! The services and the gateway that a host may run.

use serde::{Deserialize, Serialize};

use crate::{
    ServiceName, Str, Tenancy,
    acl::{Access::Write, Permission, Required, Resource, is_valid_identity_name},
    tenancy::DEFAULT,
};

/// Service name of the mesh gateway of a joined host.
pub const GATEWAY_SERVICE: &str = "mesh-gateway";

/// Directory in the data directory with one [`sidecar_directory`] for each installed service.
pub const SIDECARS_DIRECTORY: &str = "sidecars";

const MAX_SERVICES: usize = 64;

/// The programs for which a host gets ACL tokens, besides its agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Workloads {
    /// The services that the host may run, each as `NAME` or `NAMESPACE/NAME`.
    pub services: Vec<Str>,
    pub gateway: bool,
}

/// Splits an element of [`Workloads::services`] into its namespace and its name.
pub fn split_service(service: &str) -> (&str, &str) {
    crate::FullName::split_namespace(service, DEFAULT)
}

/// Returns the name of the directory and of the systemd instance of a service's sidecar. The result
/// is unambiguous, because neither a namespace nor a service of [`Workloads`] contains a dot.
pub fn sidecar_directory(service: &str) -> String {
    service.replace('/', ".")
}

impl Workloads {
    /// Validates the services, sorts them, and removes duplicates and the prefix `default/`.
    pub fn normalized(mut self) -> Result<Self, String> {
        if self.services.len() > MAX_SERVICES {
            return Err(format!("too many services; name at most {MAX_SERVICES}"));
        }
        for service in &mut self.services {
            let (namespace, name) = split_service(service);
            if !is_valid_identity_name(namespace) || !is_valid_identity_name(name) {
                return Err(format!(
                    "invalid service \"{:.64}\"; write NAME or NAMESPACE/NAME with lowercase \
                     letters, digits, '-' and '_', and no wildcard",
                    service.escape_debug().collect::<String>()
                ));
            }
            let is_proxy = name == GATEWAY_SERVICE || name.ends_with("-sidecar-proxy");
            if is_proxy || ServiceName::of(name).is_consul() {
                return Err(format!(
                    "the service name {name:?} is reserved for servers, gateways or sidecars; \
                     name an application's service"
                ));
            }
            if namespace == DEFAULT {
                *service = name.into();
            }
        }
        self.services.sort();
        self.services.dedup();
        Ok(self)
    }

    /// Returns the permissions that creating the host's ACL tokens one by one would require.
    pub fn required_permissions(&self, partition: &Str) -> Required {
        let namespaces = self.services.iter().map(|service| split_service(service).0);
        let write = |namespace: &str| {
            let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.into() };
            Permission::unnamed(Resource::Acl, Write, &tenancy)
        };
        Required::All([DEFAULT].into_iter().chain(namespaces).map(write).collect())
    }
}
