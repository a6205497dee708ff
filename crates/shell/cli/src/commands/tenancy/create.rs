//! `consul partition create` and `consul namespace create`.

use std::marker::PhantomData;

use super::details::TenancyFlags;
use super::level::TenancyLevel;
use crate::client::flags::ClientFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Create<N> {
    http: ClientFlags,
    details: TenancyFlags,
    level: PhantomData<N>,
}

impl<N: TenancyLevel> Subcommand for Create<N> {
    const PAGE: HelpPage = N::CREATE;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, N::FLAG_GROUPS);
        self.details.bind::<N>(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = self.details.name()?;
        let style = self.details.output_format()?;
        let client = call.client(&self.http)?;
        let response = client.put(N::ITEM_PATH).json(&self.details.request_body()).send_ok().await;
        let context = format!("Error creating {} \"{name}\"", N::LABEL);
        response.and_then(|response| style.render_one(&response)).context(&context)
    }
}
