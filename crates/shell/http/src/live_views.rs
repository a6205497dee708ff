//! What an open page shows. All who have the same page open share it: it is drawn once after each
//! change.

pub(crate) mod stream_quota;

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, Weak},
};

use parking_lot::Mutex;
use server::CachedResult;
use ui::{Facts, Parts, Shell};

use self::stream_quota::StreamQuota;

/// What the open pages of one listener show.
#[derive(Debug)]
pub(crate) struct Views {
    /// How its clients write addresses: `http` or `https`.
    scheme: &'static str,
    /// By name and by the address of the answer, which differs with the ACL permissions.
    shown: Mutex<HashMap<(String, usize), Weak<View>>>,
    streams: StreamQuota,
}

/// One state of a page.
#[derive(Debug)]
pub(crate) struct View {
    answer: Arc<CachedResult<Facts>>,
    parts: OnceLock<Parts>,
}

impl Views {
    /// For a listener whose clients write `http` or `https`.
    pub(crate) fn new(scheme: &'static str) -> Self {
        Self { scheme, shown: Mutex::default(), streams: StreamQuota::default() }
    }

    pub(crate) const fn scheme(&self) -> &'static str {
        self.scheme
    }

    pub(crate) const fn streams(&self) -> &StreamQuota {
        &self.streams
    }

    /// The view of an answer. `name` tells pages apart.
    pub(crate) fn view(&self, name: &str, answer: &Arc<CachedResult<Facts>>) -> Arc<View> {
        // A panic while the lock was held leaves the map usable.
        let mut shown = self.shown.lock();
        // A live view owns its answer, so no other answer can have that address.
        let key = (name.to_owned(), Arc::as_ptr(answer).addr());
        if let Some(view) = shown.get(&key).and_then(Weak::upgrade) {
            return view;
        }
        let view = Arc::new(View { answer: answer.clone(), parts: OnceLock::new() });
        shown.retain(|_, view| view.strong_count() > 0);
        shown.insert(key, Arc::downgrade(&view));
        view
    }
}

impl View {
    /// What may change on the page. Drawn by the first who asks; others wait for it.
    pub(crate) fn parts(&self, shell: &Shell) -> &Parts {
        self.parts.get_or_init(|| self.answer.value().parts(shell))
    }

    /// Waits until the page may show something else.
    pub(crate) async fn changed(&self) {
        self.answer.changed().await;
    }
}
