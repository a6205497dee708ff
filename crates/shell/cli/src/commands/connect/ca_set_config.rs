//! `consul connect ca set-config`.

use serde_json::Value;
use syntax::hcl;

use super::ca_current::InForce;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::input::{self, InputError};
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct CaSetConfig {
    http: ClientFlags,
    config_file: String,
    force_without_cross_signing: bool,
}

impl Verb for CaSetConfig {
    const PAGE: Page = Page {
        path: "connect ca set-config",
        synopsis: "Changes the settings of the certificate authority",
        usage: &["-config-file FILE [options]"],
        about: &[
            "Changes the settings of the mesh's certificate authority. The file is JSON or HCL, in the form that \
             get-config prints. When the settings ask for another root, the old one vouches for it for seven days, \
             and peers learn of it by themselves.",
            "$ consul connect ca set-config -config-file ca.json",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
        set.string(&mut self.config_file, "config-file", "The file with the settings.");
        set.switch(
            &mut self.force_without_cross_signing,
            "force-without-cross-signing",
            "Change the root though the old one cannot vouch for the new one. Who does not know the new one yet \
             refuses connections until it does.",
        );
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        if self.config_file.is_empty() {
            return Err(Failure::new("The -config-file flag is required"));
        }
        let text = match input::text(input::file(call.environment, &self.config_file)) {
            Err(InputError::File { path, reason }) => {
                return Err(Failure::new(format!(
                    "Error reading config file: open {path}: {reason}"
                )));
            }
            read => read.doing("Error reading config file")?,
        };
        let typed = hcl::parse(&text).doing("Error parsing config file")?;
        let mut settings = unwrapped(typed);
        if let Some(settings) =
            settings.as_object_mut().filter(|_| self.force_without_cross_signing)
        {
            settings.insert("ForceWithoutCrossSigning".to_owned(), true.into());
        }
        let client = call.try_client(&self.http).doing("Error initializing client")?;
        let before = InForce::read(&client).await.ok();
        let request = client.put("/v1/connect/ca/configuration").json(&settings);
        request.send_ok().await.doing("Error setting CA configuration")?;
        let after = InForce::read(&client).await.ok();
        let updated = Report::text("Configuration updated!");
        let (Some(before), Some(after)) = (before, after) else { return Ok(updated) };
        Ok(match after.overlap_hours() {
            _ if after.says_the_same_as(&before) => {
                Report::text("Nothing changed: these settings are in force already.")
            }
            Some(hours) if after.root != before.root => updated.remark(format!(
                "New root {}; the old one is trusted for another {hours} h, until all certificates are renewed.",
                after.root
            )),
            _ => updated,
        })
    }
}

/// With objects where HCL has lists of blocks: official servers want them.
fn unwrapped(mut typed: Value) -> Value {
    for value in typed.as_object_mut().into_iter().flat_map(|typed| typed.values_mut()) {
        if let Some(object) = hcl::as_object(value) {
            *value = Value::Object(object.into_owned());
        }
    }
    typed
}
