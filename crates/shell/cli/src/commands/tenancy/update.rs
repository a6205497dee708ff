//! `consul partition update` and `consul namespace update`.

use std::marker::PhantomData;

use super::details::TenancyFlags;
use super::level::TenancyLevel;
use super::row::TenancyRow;
use crate::client::flags::ClientFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Update<N> {
    http: ClientFlags,
    details: TenancyFlags,
    merge_meta: bool,
    level: PhantomData<N>,
}

impl<N: TenancyLevel> Subcommand for Update<N> {
    const PAGE: HelpPage = N::UPDATE;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, N::FLAG_GROUPS);
        self.details.bind::<N>(set);
        if N::HAS_META {
            set.switch(
                &mut self.merge_meta,
                "merge-meta",
                "Merge the -meta values into the namespace's existing metadata instead of \
                 replacing it.",
            );
        }
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = self.details.name()?;
        let style = self.details.output_format()?;
        let client = call.client(&self.http)?;
        let path = format!("{}/{name}", N::ITEM_PATH);
        let context = format!("Error updating {} \"{name}\"", N::LABEL);
        if self.merge_meta {
            let response = client.get(&path).send_ok().await;
            let row: TenancyRow =
                response.and_then(|response| response.json()).context(&context)?;
            for (key, value) in row.meta.into_iter().flatten() {
                self.details.meta.entry(key).or_insert(value);
            }
        }
        let response = client.put(&path).json(&self.details.request_body()).send_ok().await;
        response.and_then(|response| style.render_one(&response)).context(&context)
    }
}
