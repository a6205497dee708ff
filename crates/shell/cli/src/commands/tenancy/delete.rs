//! `consul partition delete` and `consul namespace delete`.

use std::marker::PhantomData;

use super::level::TenancyLevel;
use crate::client::flags::ClientFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Delete<N> {
    http: ClientFlags,
    level: PhantomData<N>,
}

impl<N: TenancyLevel> Subcommand for Delete<N> {
    const PAGE: HelpPage = N::DELETE;
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, N::FLAG_GROUPS);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = super::name_argument(&call.args)?;
        let client = call.client(&self.http)?;
        let context = format!("Error deleting {} \"{name}\"", N::LABEL);
        let response =
            client.delete(&format!("{}/{name}", N::ITEM_PATH)).send_ok().await.context(&context)?;
        let mut label = N::LABEL.to_owned();
        if let Some(first) = label.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Ok(Report::line(format!("{label} \"{name}\" deleted successfully"))
            .warnings(response.warnings()))
    }
}
