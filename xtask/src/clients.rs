//! `cargo xtask clients`: programs that people already use with a cluster.

use product_tests::binary::{self, Build};
use product_tests::clients::prepare;

use crate::step;

/// The verb, which the gate runs as one of its jobs.
pub(crate) fn run() -> Result<(), String> {
    let clients = prepare()?;
    step::heading("published clients");
    clients.run(&binary::path(Build::Plain)?)
}
