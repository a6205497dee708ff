//! `consul partition list` and `consul namespace list`.

use std::marker::PhantomData;

use super::level::TenancyLevel;
use super::row::OutputFormat;
use crate::client::flags::ClientFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct List<N> {
    http: ClientFlags,
    format: String,
    show_meta: bool,
    level: PhantomData<N>,
}

impl<N: TenancyLevel> Subcommand for List<N> {
    const PAGE: HelpPage = N::LIST;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, N::FLAG_GROUPS);
        set.string(&mut self.format, "format", super::FORMAT_HELP);
        // The flag that shows indexes is `-meta` for namespaces but `-show-meta` for partitions.
        let name = if N::HAS_META { "meta" } else { "show-meta" };
        set.switch(&mut self.show_meta, name, super::SHOW_META_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let style = OutputFormat::new(&self.format, self.show_meta)?;
        let client = call.client(&self.http)?;
        let response = client.get(N::LIST_PATH).send_ok().await;
        let context = format!("Error listing {}s", N::LABEL);
        response.and_then(|response| style.render_list(&response)).context(&context)
    }
}
