//! `consul connect ca set-config`.

use serde_json::Value;
use syntax::hcl;

use super::effective_ca_config::EffectiveCaConfig;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input::{self, InputError};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct CaSetConfig {
    http: ClientFlags,
    config_file: String,
    force_without_cross_signing: bool,
}

impl Subcommand for CaSetConfig {
    const PAGE: HelpPage = HelpPage {
        path: "connect ca set-config",
        synopsis: "Update the CA configuration",
        usage: &["-config-file FILE [options]"],
        about: &[
            "Update the configuration of the service mesh CA from a JSON or HCL file. The file \
             has the same fields as the output of `consul connect ca get-config`. If the change \
             rotates the root certificate, the old root cross-signs the new root, and the \
             cross-signed certificate is valid for seven days, or longer if Vault signs it. Peer \
             clusters receive the new root certificate automatically.",
            "$ consul connect ca set-config -config-file ca.json",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        set.string(
            &mut self.config_file,
            "config-file",
            "(Required) Path to the CA configuration file.",
        );
        set.switch(
            &mut self.force_without_cross_signing,
            "force-without-cross-signing",
            "Rotate the root certificate even if the old root cannot cross-sign the new one. \
             Connections can fail until all proxies have received the new root certificate.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.config_file.is_empty() {
            return Err(Failure::new("The -config-file flag is required"));
        }
        let text = match input::decode_text(input::read_file(call.environment, &self.config_file)) {
            Err(InputError::File { path, reason }) => {
                return Err(Failure::new(format!(
                    "Error reading config file: open {path}: {reason}"
                )));
            }
            read => read.context("Error reading config file")?,
        };
        let config = hcl::parse(&text).context("Error parsing config file")?;
        let mut settings = blocks_to_objects(config);
        if let Some(settings) =
            settings.as_object_mut().filter(|_| self.force_without_cross_signing)
        {
            settings.insert("ForceWithoutCrossSigning".to_owned(), true.into());
        }
        let client = call.try_client(&self.http).context("Error initializing client")?;
        let before = EffectiveCaConfig::read(&client).await.ok();
        let request = client.put("/v1/connect/ca/configuration").json(&settings);
        request.send_ok().await.context("Error setting CA configuration")?;
        let after = EffectiveCaConfig::read(&client).await.ok();
        let updated = Report::text("Configuration updated!");
        let (Some(before), Some(after)) = (before, after) else { return Ok(updated) };
        Ok(match after.overlap_hours() {
            _ if after.is_equivalent_to(&before) => {
                Report::text("Nothing changed: this configuration is already in effect.")
            }
            Some(hours) if after.root != before.root => updated.notice(format!(
                "New root {}; the old one is trusted for another {hours} h, until all certificates are renewed.",
                after.root
            )),
            _ => updated,
        })
    }
}

/// Converts HCL block lists to objects, as Consul servers require.
fn blocks_to_objects(mut config: Value) -> Value {
    for value in config.as_object_mut().into_iter().flat_map(|config| config.values_mut()) {
        if let Some(object) = hcl::as_object(value) {
            *value = Value::Object(object.into_owned());
        }
    }
    config
}
