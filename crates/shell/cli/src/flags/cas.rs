//! `-cas` and `-modify-index`: a change that is made only if nobody else was faster.

use crate::client::Request;
use crate::goflag::FlagSet;

/// Both flags as typed.
#[derive(Default)]
pub(crate) struct Cas {
    /// `-cas` was given.
    pub(crate) wanted: bool,
    /// `-modify-index`
    pub(crate) index: u64,
}

impl Cas {
    /// Adds both flags; `doc` says what `-cas` does.
    pub(crate) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>, doc: &'static str) {
        set.switch(&mut self.wanted, "cas", doc);
        set.uint(&mut self.index, "modify-index", "The index that -cas compares with.");
    }

    /// Has the agent compare.
    pub(crate) fn apply<'a>(&self, request: Request<'a>) -> Request<'a> {
        if self.wanted { request.query("cas", self.index.to_string()) } else { request }
    }
}
