//! `consul kv delete`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::flags::cas::CasFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
    cas: CasFlags,
    recurse: bool,
}

impl Subcommand for Delete {
    const PAGE: HelpPage = HelpPage {
        path: "kv delete",
        synopsis: "Delete a key, or all keys with a prefix",
        usage: &["[options] KEY_OR_PREFIX"],
        about: &[
            "Delete a key. With -recurse, delete all keys that start with the given prefix. For \
             example, the prefix foo matches the keys foo, food and foo/bar. The command \
             succeeds even if the key does not exist.",
            "$ consul kv delete config/limit",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.cas.bind(
            set,
            "Use a check-and-set operation: delete the key only if its current ModifyIndex \
             matches -modify-index.",
        );
        set.switch(
            &mut self.recurse,
            "recurse",
            "Delete all keys that start with the given prefix.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let key = super::key_argument(call)?;
        self.validate_flags(&key)?;
        let client = call.client(&self.http)?;
        let request = client.delete(&super::api_path(&key));
        let request =
            if self.recurse { request.query("recurse", "") } else { self.cas.apply(request) };
        let context = match (self.recurse, self.cas.enabled) {
            (true, _) => format!("Error! Did not delete prefix {key}"),
            (false, true) => format!("Error! Did not delete key {key}"),
            (false, false) => format!("Error deleting key {key}"),
        };
        let deleted: bool = request.fetch().await.context(&context)?;
        if self.cas.enabled && !deleted {
            return Err(Failure::new(format!("Error! Did not delete key {key}: CAS failed")));
        }
        let target = if self.recurse { "keys with prefix" } else { "key" };
        Ok(Report::line(format!("Success! Deleted {target}: {key}")))
    }
}

impl Delete {
    fn validate_flags(&self, key: &str) -> Result<(), Failure> {
        let message = if key.is_empty() && !self.recurse {
            "Error! Missing KEY argument"
        } else if self.cas.enabled && self.recurse {
            "Cannot specify both -cas and -recurse!"
        } else if self.cas.enabled && self.cas.index == 0 {
            "Cannot delete a key that does not exist. Provide a -modify-index greater than 0."
        } else if !self.cas.enabled && self.cas.index != 0 {
            "Cannot specify -modify-index without -cas!"
        } else {
            return Ok(());
        };
        Err(Failure::new(message))
    }
}
