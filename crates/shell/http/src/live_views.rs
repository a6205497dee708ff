//! Live views of open UI pages. Clients that show the same page share a view, which is rendered
//! once per change.

pub(crate) mod stream_quota;

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, Weak},
};

use parking_lot::Mutex;
use server::CachedResult;
use ui::{PageData, Parts, Shell};

use self::stream_quota::StreamQuota;

/// The live views of one listener.
#[derive(Debug)]
pub(crate) struct LiveViews {
    /// The listener's URL scheme: `http` or `https`.
    scheme: &'static str,
    /// The views, keyed by page name and by the memory address of the query result. Callers with
    /// different ACL permissions get different results, so they never share a view.
    views: Mutex<HashMap<(String, usize), Weak<LiveView>>>,
    streams: StreamQuota,
}

/// A cached query result for a UI page, with its lazily rendered parts.
#[derive(Debug)]
pub(crate) struct LiveView {
    result: Arc<CachedResult<PageData>>,
    parts: OnceLock<Parts>,
}

impl LiveViews {
    pub(crate) fn new(scheme: &'static str) -> Self {
        Self { scheme, views: Mutex::default(), streams: StreamQuota::default() }
    }

    pub(crate) const fn scheme(&self) -> &'static str {
        self.scheme
    }

    pub(crate) const fn streams(&self) -> &StreamQuota {
        &self.streams
    }

    /// Returns the shared view of a query result for the page `name`.
    pub(crate) fn get_or_create(
        &self,
        name: &str,
        result: &Arc<CachedResult<PageData>>,
    ) -> Arc<LiveView> {
        let mut views = self.views.lock();
        // A view keeps its result alive, so the address cannot be reused while the view exists.
        let key = (name.to_owned(), Arc::as_ptr(result).addr());
        if let Some(view) = views.get(&key).and_then(Weak::upgrade) {
            return view;
        }
        let view = Arc::new(LiveView { result: result.clone(), parts: OnceLock::new() });
        views.retain(|_, view| view.strong_count() > 0);
        views.insert(key, Arc::downgrade(&view));
        view
    }
}

impl LiveView {
    /// Returns the dynamic parts of the page. The first caller renders them while the others wait.
    pub(crate) fn parts(&self, shell: &Shell) -> &Parts {
        self.parts.get_or_init(|| self.result.value().parts(shell))
    }

    /// Waits until the page's data may have changed.
    pub(crate) async fn changed(&self) {
        self.result.changed().await;
    }
}
