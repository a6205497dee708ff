//! `consul config write`.

use model::{Str, Tenancy, tenancy::default_name};

use super::entry::decode_file;
use super::unexported;
use crate::client::flags::{ClientFlags, Groups};
use crate::client::pick;
use crate::flags::cas::Cas;
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::input;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

#[derive(Default)]
pub(crate) struct Write {
    http: ClientFlags,
    cas: Cas,
}

impl Verb for Write {
    const PAGE: Page = Page {
        path: "config write",
        synopsis: "Create or replace a config entry",
        usage: &["[options] <configuration>"],
        about: &[
            "Create a config entry, or replace the existing one of the same kind and name. The \
             argument is the path to an HCL or JSON file, or - for standard input.",
            "$ consul config write exports.hcl",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        self.cas.bind(
            set,
            "Write the entry only if its ModifyIndex equals -modify-index. An index of 0 writes \
             it only if it does not exist.",
        );
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let args = std::mem::take(&mut call.args);
        let [path] = args.as_slice() else {
            let text = "Must provide exactly one positional argument to specify the config entry \
                        to write";
            return Err(Failure::new(text));
        };
        let text = input::text(input::path(call.environment, path));
        let entry = decode_file(path, &text.doing("Failed to load data")?)
            .doing("Failed to decode config entry input")?;
        let which = format!("{}/{}", entry.kind, entry.name);
        let client = call.client(&self.http)?;
        let request = self.cas.apply(client.put("/v1/config").json(&entry.body));
        let writing = format!("Error writing config entry {which}");
        let answer = request.send_ok().await.doing(&writing)?;
        let written: bool = answer.json().doing(&writing)?;
        if !written {
            return Err(Failure::new(format!("Config entry not updated: {which}")));
        }
        let report =
            Report::line(format!("Config entry written: {which}")).warnings(answer.warnings());
        let report = match entry.warning() {
            Some(warning) => report.remark(format!("WARNING: {warning}")),
            None => report,
        };
        let named = |flag, variable| {
            pick(flag, call.environment, variable).map_or_else(default_name, Str::from)
        };
        let place = Tenancy {
            partition: named(&self.http.partition, "CONSUL_PARTITION"),
            namespace: named(&self.http.namespace, "CONSUL_NAMESPACE"),
        };
        let unexported = unexported::remarks(&client, &entry.body, place).await;
        Ok(unexported.into_iter().fold(report, Report::remark))
    }
}
