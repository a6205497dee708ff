//! `consul partition create` and `consul namespace create`.

use std::marker::PhantomData;

use super::details::Details;
use super::noun::Noun;
use crate::client::flags::ClientFlags;
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct Create<N> {
    http: ClientFlags,
    details: Details,
    noun: PhantomData<N>,
}

impl<N: Noun> Verb for Create<N> {
    const PAGE: Page = N::CREATE;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, N::GROUPS);
        self.details.bind::<N>(set);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let (name, style) = (self.details.name()?, self.details.style()?);
        let client = call.client(&self.http)?;
        let answer = client.put(N::ONE).json(&self.details.body()).send_ok().await;
        let doing = format!("Error creating {} \"{name}\"", N::WORD);
        answer.and_then(|answer| style.one(&answer)).doing(&doing)
    }
}
