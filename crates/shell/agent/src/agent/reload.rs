//! Applies a changed configuration to a running agent.

use std::sync::Arc;

use config::FileDefinitions;
use failures::Failure;
use futures_util::future::BoxFuture;
use tls_files::{CertificateUses, TlsFiles};

use super::{Agent, background, options::dns_settings};
use crate::{LoadError, configuration::load::load};

impl Agent {
    /// Rereads the configuration and applies the reloadable settings. Services and checks from
    /// files are registered before this returns.
    ///
    /// # Errors
    /// Fails if the new configuration is invalid; the old one stays in effect.
    pub fn reload(&self) -> BoxFuture<'_, Result<(), LoadError>> {
        Box::pin(async move {
            let result = self.apply_files().await;
            match &result {
                Ok(()) => Failure::Reload.clear_all(),
                Err(error) => {
                    failures::raise!(error, Failure::Reload, "", %error, "reload failed; keeping the previous configuration")
                }
            }
            result
        })
    }

    fn apply_files(&self) -> BoxFuture<'_, Result<(), LoadError>> {
        Box::pin(async move {
            // Serialize reloads. Otherwise a slower reload could apply an older configuration over
            // a newer one.
            let _guard = self.shared.reload_lock.lock().await;
            let args = self.shared.args.clone();
            // Reading files blocks, so do it on a blocking thread.
            let loaded = tokio::task::spawn_blocking(move || {
                let (next, warnings) = load(&args)?;
                let tls = TlsFiles::read(&next)?;
                Ok::<_, LoadError>((next, warnings, tls))
            });
            let (mut next, warnings, tls) = loaded.await.map_err(|_| LoadError::Stopping)??;
            let uses = CertificateUses::new(&tls, &next, self.startup_config());
            self.shared.certificates.check_reload(&uses).map_err(LoadError::Certificate)?;
            let certificate = &self.shared.node.certificate;
            let tls_configs = tls
                .build_listener_configs(certificate)
                .map_err(|error| LoadError::Tls(error.to_string()))?;
            let rpc_tls = &self.shared.node.rpc_tls;
            rpc_tls.check(&next, &tls).map_err(|error| LoadError::Tls(error.to_string()))?;
            // Keep the current partition until a restart: services are registered in it, so reads
            // must use it too.
            next.node.partition.clone_from(&self.config().node.partition);
            next.datacenter_aliases.clone_from(&self.startup_config().datacenter_aliases);
            let definitions = FileDefinitions::read(&next)?;
            let FileDefinitions { services, checks, config_entries, .. } = definitions;
            let warnings = warnings.iter().chain(&definitions.warnings).map(ToString::to_string);
            for warning in warnings.chain(tls.warnings.iter().cloned()) {
                failures::notice!(warn, "{warning}");
            }
            Failure::Definition.clear_all();
            Failure::RestartNeeded.clear_all();
            for restart in config::needs_restart(self.startup_config(), &next) {
                failures::raise!(warn, Failure::RestartNeeded, restart, "{restart}");
            }
            self.shared
                .dns
                .reload(dns_settings(&next))
                .map_err(|error| LoadError::Dns(error.to_string()))?;
            // Replace the certificates even if no setting has changed, because the contents of
            // their files may have changed.
            rpc_tls.reload(&next, &tls).map_err(|error| LoadError::Tls(error.to_string()))?;
            self.shared.tls.replace(tls_configs);
            self.shared.certificates.replace(tls.certificates, uses);
            self.shared.certificates.warn_of_problems();
            self.shared.agent_tokens.reload(&next.agent_tokens);
            self.shared.node.reload(&next);
            if let Some(server) = self.server() {
                let schedule = super::options::snapshot_schedule(&next);
                let is_new = |current: &mut _| std::mem::replace(current, schedule) != schedule;
                server.options().snapshot_schedule.send_if_modified(is_new);
            }
            self.local().set_discards_output(next.checks.discards_output);
            self.shared.rate_limiter.reload(next.limits.requests);
            self.cluster().reload_limits(super::options::rpc_limits(&next));
            self.shared.config.send_replace(Arc::new(next));
            let local = self.local().clone();
            let cluster = self.cluster().clone();
            // Register in a separate task, so that the registration completes even if the client
            // that requested the reload disconnects.
            let registering = self.shared.tasks.spawn(async move {
                // The registry's background task reports a failure.
                drop(local.drop_deleted(|it| cluster.tenancy_version(it)).await);
                for problem in local.register_file_definitions(services, checks).await {
                    failures::raise!(error, Failure::Definition, problem, "{problem}");
                }
            });
            registering.await.map_err(|_| LoadError::Stopping)?;
            background::write_bootstrap_entries(self, config_entries);
            tracing::info!("configuration reloaded");
            Ok(())
        })
    }
}
