//! `consul config delete`.

use super::entry::decode_file;
use super::required;
use crate::client::flags::{ClientFlags, Groups};
use crate::flags::cas::Cas;
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::input;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
    filename: String,
    kind: String,
    name: String,
    cas: Cas,
}

impl Verb for Delete {
    const PAGE: Page = Page {
        path: "config delete",
        synopsis: "Delete a config entry",
        usage: &["[options] ([-kind <config kind> -name <config name>] | [-filename <file>])"],
        about: &[
            "Delete a config entry, identified by kind and name or by the file that defines it. \
             Deleting an entry that does not exist succeeds.",
            "$ consul config delete -kind exported-services -name default",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        set.string(
            &mut self.filename,
            "filename",
            "Path to a file that defines the entry, as an alternative to -kind and -name.",
        );
        set.string(&mut self.kind, "kind", "Kind of the config entry.");
        set.string(&mut self.name, "name", "Name of the config entry.");
        let doc = "Delete the entry only if its ModifyIndex equals -modify-index.";
        self.cas.bind(set, doc);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        self.check()?;
        let (kind, name) = self.target(call)?;
        let which = format!("{kind}/{name}");
        let client = call.client(&self.http)?;
        let request = self.cas.apply(client.delete(&format!("/v1/config/{kind}/{name}")));
        let answer =
            request.send_ok().await.doing(&format!("Error deleting config entry {which}"))?;
        // The agent responds with `true` or `false` only for a check-and-set.
        if self.cas.wanted && !answer.json::<bool>().unwrap_or(false) {
            return Err(Failure::new(format!("Config entry not deleted: {which}")));
        }
        Ok(Report::line(format!("Config entry deleted: {which}")))
    }
}

impl Delete {
    fn check(&self) -> Result<(), Failure> {
        let named = !self.kind.is_empty() || !self.name.is_empty();
        let wrong = if self.filename.is_empty() && !named {
            "Must specify the -kind or -filename parameter"
        } else if !self.filename.is_empty() && named {
            "filename can't be used with kind or name"
        } else if self.cas.wanted && self.cas.index == 0 {
            "Must specify a -modify-index greater than 0 with -cas"
        } else if !self.cas.wanted && self.cas.index != 0 {
            "Cannot specify -modify-index without -cas"
        } else {
            return Ok(());
        };
        Err(Failure::new(wrong))
    }

    fn target(&self, call: &mut Call<'_>) -> Result<(String, String), Failure> {
        if self.filename.is_empty() {
            let kind = required(&self.kind, "kind")?;
            return Ok((kind.to_owned(), required(&self.name, "name")?.to_owned()));
        }
        let text = input::text(input::path(call.environment, &self.filename));
        let entry = decode_file(&self.filename, &text.doing("Failed to load data")?)
            .doing("Failed to decode config entry input")?;
        Ok((entry.kind, entry.name))
    }
}
