//! The `-cas` and `-modify-index` flags for check-and-set writes.

use crate::client::Request;
use crate::goflag::FlagSet;

#[derive(Default)]
pub(crate) struct CasFlags {
    pub(crate) enabled: bool,
    pub(crate) index: u64,
}

impl CasFlags {
    /// Registers both flags, with `doc` as the help text of `-cas`.
    pub(crate) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>, doc: &'static str) {
        set.switch(&mut self.enabled, "cas", doc);
        set.uint(
            &mut self.index,
            "modify-index",
            "ModifyIndex value to compare against in a check-and-set operation. Used with -cas.",
        );
    }

    /// Adds the `cas` query parameter if `-cas` is set.
    pub(crate) fn apply<'a>(&self, request: Request<'a>) -> Request<'a> {
        if self.enabled { request.query("cas", self.index.to_string()) } else { request }
    }
}
