//! `consul partition read` and `consul namespace read`.

use std::marker::PhantomData;

use super::level::TenancyLevel;
use super::row::OutputFormat;
use crate::client::flags::ClientFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Read<N> {
    http: ClientFlags,
    format: String,
    meta: bool,
    level: PhantomData<N>,
}

impl<N: TenancyLevel> Subcommand for Read<N> {
    const PAGE: HelpPage = N::READ;
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, N::FLAG_GROUPS);
        set.string(&mut self.format, "format", super::FORMAT_HELP);
        set.switch(&mut self.meta, "meta", super::SHOW_META_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let style = OutputFormat::new(&self.format, self.meta)?;
        let name = super::name_argument(&call.args)?;
        let client = call.client(&self.http)?;
        let context = format!("Error reading {} \"{name}\"", N::LABEL);
        let response = client.get(&format!("{}/{name}", N::ITEM_PATH)).send().await;
        let Some(response) =
            response.and_then(|response| response.ok_or_not_found()).context(&context)?
        else {
            return Err(Failure::new(format!("No such {}: \"{name}\"", N::LABEL)));
        };
        style.render_one(&response).context(&context)
    }
}
