//! `consul keygen`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, Subcommand};

/// Length of a gossip key, in bytes.
const KEY_LEN: usize = 32;

pub(super) fn generate() -> String {
    STANDARD.encode(rand::random::<[u8; KEY_LEN]>())
}

#[derive(Default)]
pub(crate) struct Keygen;

impl Subcommand for Keygen {
    const PAGE: HelpPage = HelpPage {
        path: "keygen",
        synopsis: "Generate a gossip encryption key",
        usage: &[""],
        about: &[
            "Generate a random 32-byte key, encoded in base64, for use in the agent's `encrypt` \
             setting or with `consul keyring -install`.",
        ],
    };

    fn flags<'a>(&'a mut self, _: &mut FlagSet<'a>) {}

    async fn run(self, _: &mut Invocation<'_>) -> Result<Report, Failure> {
        Ok(Report::text(generate()))
    }
}
