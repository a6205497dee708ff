//! `cargo xtask clients`: runs compatibility tests with published Consul clients.

use product_tests::binary::{self, Build};
use product_tests::clients::prepare;

use crate::step;

pub(crate) fn run() -> Result<(), String> {
    let clients = prepare()?;
    step::print_heading("published clients");
    clients.run(&binary::path(Build::Plain)?)
}
