//! `consul partition update` and `consul namespace update`.

use std::marker::PhantomData;

use super::details::Details;
use super::noun::Noun;
use super::row::Row;
use crate::client::flags::ClientFlags;
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct Update<N> {
    http: ClientFlags,
    details: Details,
    merge_meta: bool,
    noun: PhantomData<N>,
}

impl<N: Noun> Verb for Update<N> {
    const PAGE: Page = N::UPDATE;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, N::GROUPS);
        self.details.bind::<N>(set);
        if N::META {
            set.switch(
                &mut self.merge_meta,
                "merge-meta",
                "Merge -meta into the existing metadata instead of replacing it.",
            );
        }
    }

    async fn run(mut self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let (name, style) = (self.details.name()?, self.details.style()?);
        let client = call.client(&self.http)?;
        let path = format!("{}/{name}", N::ONE);
        let doing = format!("Error updating {} \"{name}\"", N::WORD);
        if self.merge_meta {
            let answer = client.get(&path).send_ok().await;
            let row: Row = answer.and_then(|answer| answer.json()).doing(&doing)?;
            for (key, value) in row.meta.into_iter().flatten() {
                self.details.meta.entry(key).or_insert(value);
            }
        }
        let answer = client.put(&path).json(&self.details.body()).send_ok().await;
        answer.and_then(|answer| style.one(&answer)).doing(&doing)
    }
}
