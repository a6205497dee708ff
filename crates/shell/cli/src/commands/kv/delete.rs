//! `consul kv delete`.

use crate::client::flags::{ClientFlags, Groups};
use crate::flags::cas::Cas;
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
    cas: Cas,
    recurse: bool,
}

impl Verb for Delete {
    const PAGE: Page = Page {
        path: "kv delete",
        synopsis: "Delete a key, or all keys with a prefix",
        usage: &["[options] KEY_OR_PREFIX"],
        about: &[
            "Delete a key. With -recurse, the argument is a prefix, so that foo matches foo, \
             food and foo/bar. Deleting a key that does not exist succeeds.",
            "$ consul kv delete config/limit",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        self.cas.bind(set, "Delete the key only if its ModifyIndex equals -modify-index.");
        set.switch(
            &mut self.recurse,
            "recurse",
            "Delete all keys that start with the given prefix.",
        );
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let key = super::key(call)?;
        self.check(&key)?;
        let client = call.client(&self.http)?;
        let request = client.delete(&super::path(&key));
        let request =
            if self.recurse { request.query("recurse", "") } else { self.cas.apply(request) };
        let doing = match (self.recurse, self.cas.wanted) {
            (true, _) => format!("Error! Did not delete prefix {key}"),
            (false, true) => format!("Error! Did not delete key {key}"),
            (false, false) => format!("Error deleting key {key}"),
        };
        let deleted: bool = request.fetch().await.doing(&doing)?;
        if self.cas.wanted && !deleted {
            return Err(Failure::new(format!("Error! Did not delete key {key}: CAS failed")));
        }
        let what = if self.recurse { "keys with prefix" } else { "key" };
        Ok(Report::line(format!("Success! Deleted {what}: {key}")))
    }
}

impl Delete {
    fn check(&self, key: &str) -> Result<(), Failure> {
        let wrong = if key.is_empty() && !self.recurse {
            "Error! Missing KEY argument"
        } else if self.cas.wanted && self.recurse {
            "Cannot specify both -cas and -recurse!"
        } else if self.cas.wanted && self.cas.index == 0 {
            "Cannot delete a key that does not exist. Provide a -modify-index greater than 0."
        } else if !self.cas.wanted && self.cas.index != 0 {
            "Cannot specify -modify-index without -cas!"
        } else {
            return Ok(());
        };
        Err(Failure::new(wrong))
    }
}
