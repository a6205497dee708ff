//! Services and checks from configuration files, registered at startup and replaced on reload.

use std::{collections::BTreeSet, fmt};

use model::agent::{CheckDefinition, ScopedId, ServiceDefinition};

use crate::{Local, LocalError, RegisterOptions, Source};

/// Error registering a service or check from a configuration file.
#[derive(Debug)]
pub struct FileRegistrationError {
    /// Kind and name of the definition that failed, such as `service 'web'`.
    pub subject: String,
    pub error: LocalError,
}

impl fmt::Display for FileRegistrationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Failed to register {}: {}", self.subject, self.error)
    }
}

impl std::error::Error for FileRegistrationError {}

impl Local {
    /// Registers the definitions from configuration files, and deregisters file-defined services
    /// and checks that are no longer defined. Services are registered first, because checks may
    /// refer to them. Returns the errors; one failing definition does not affect the others.
    pub async fn register_file_definitions(
        &self,
        services: Vec<ServiceDefinition>,
        checks: Vec<CheckDefinition>,
    ) -> Vec<FileRegistrationError> {
        let mut errors = Vec::new();
        let options = RegisterOptions { source: Source::File, replace_existing_checks: false };
        let mut service_ids = BTreeSet::new();
        let mut check_ids = BTreeSet::new();
        for definition in services {
            let subject = format!("service '{}'", definition.name);
            self.collect_ids(&definition, &mut service_ids, &mut check_ids);
            if let Err(error) = self.register_service(definition, options).await {
                errors.push(FileRegistrationError { subject, error });
            }
        }
        for definition in checks {
            let subject = format!("check '{}'", definition.name);
            check_ids.insert(definition.row_id());
            if let Err(error) = self.register_check(definition, Source::File).await {
                errors.push(FileRegistrationError { subject, error });
            }
        }
        errors.extend(self.deregister_removed_definitions(&service_ids, &check_ids).await);
        self.finish_restoring().await;
        errors
    }

    fn collect_ids(
        &self,
        definition: &ServiceDefinition,
        services: &mut BTreeSet<ScopedId>,
        checks: &mut BTreeSet<ScopedId>,
    ) {
        let options = RegisterOptions { source: Source::File, replace_existing_checks: false };
        let planned = self
            .shared
            .with_registry(|state| self.shared.plan_registration(state, definition, options));
        for planned in planned.into_iter().flatten() {
            services.insert(ScopedId::from_service(&planned.row));
            checks.extend(planned.checks.iter().map(|check| ScopedId::from_check(&check.row)));
        }
    }

    async fn deregister_removed_definitions(
        &self,
        services: &BTreeSet<ScopedId>,
        checks: &BTreeSet<ScopedId>,
    ) -> Vec<FileRegistrationError> {
        let (old_services, old_checks) = self.shared.with_registry(|state| {
            let old = state.services.iter();
            let old = old.filter(|(id, e)| e.source == Source::File && !services.contains(*id));
            let old_services: Vec<ScopedId> = old.map(|(id, _)| id.clone()).collect();
            let old = state.checks.iter().filter(|(id, entry)| {
                let from_file = entry.source == Source::File && entry.definition.is_some();
                from_file && !checks.contains(*id)
            });
            (old_services, old.map(|(id, _)| id.clone()).collect::<Vec<ScopedId>>())
        });
        let mut errors = Vec::new();
        for id in old_services {
            match self.deregister_service(&id.namespace, &id.id).await {
                // A sidecar may already have been removed with its parent service.
                Ok(()) | Err(LocalError::UnknownService(_)) => {}
                Err(error) => {
                    errors.push(FileRegistrationError { subject: format!("service '{id}'"), error })
                }
            }
        }
        for id in old_checks {
            match self.deregister_check(&id.namespace, &id.id).await {
                Ok(()) | Err(LocalError::UnknownCheck(_)) => {}
                Err(error) => {
                    errors.push(FileRegistrationError { subject: format!("check '{id}'"), error })
                }
            }
        }
        errors
    }
}
