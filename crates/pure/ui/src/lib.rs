//! The web UI: the facts of a page, read from the store, become HTML. With it come the style sheet
//! and one small script.
//!
//! **Pure**: time is an argument, nothing is read at run time. Pages only read: each action is a
//! call of the public `/v1` API, sent by the script, so that no form can be posted here from
//! another site.
//!
//! # Serving it
//!
//! ```no_run
//! # fn all() -> Option<()> {
//! # let (store, leaders_rows, now) = (state::Store::default(), Vec::new(), model::Timestamp(0));
//! # let (path, query) = ("dc1/peers", "");
//! let shell = ui::Shell::new("dc1", "0.4.0");
//! // GET {shell.base}{path}?{query}, the path still escaped. `None` is a 404.
//! let page = ui::Page::parse(path, query)?;
//! if page.place.datacenter != shell.datacenter {
//!     return None;
//! }
//! // `live` is the leader's answer to `PeeringList`, for it alone knows how streams stand.
//! let live = ui::Live::new(leaders_rows);
//! let reader = state::Reader::new(&store);
//! let facts = page.facts(&reader, &live, now);
//! // What to wait for before the page can say anything else, besides a change of `live`.
//! let (index, dependencies) = reader.finish();
//! // 200, or 404 unless `facts.is_found()`; with the header of `ui::CONTENT_SECURITY_POLICY`.
//! let html = facts.html(&shell);
//! # None }
//! ```
//!
//! * `GET {base}` leads to [`Page::home`].
//! * `GET {base}assets/NAME` is [`asset`].
//! * `GET {base}live?page=PATH&mark=MARK` is a `text/event-stream`. PATH, unescaped once, is a
//!   page's path and query. The server keeps the [`Parts`] that it sent last. At first those are
//!   the page's own if their [`Parts::mark`] is MARK, and none otherwise. After each change it
//!   sends [`Part::event`] for each of [`Parts::since`]; every ten seconds, and at once in the
//!   beginning, [`beat`].

mod url;

mod place;

pub mod page;

mod live;

pub mod facts;

mod asset;
mod shell;

mod command;
mod look;
mod part;
mod view;

pub use asset::{Asset, CONTENT_SECURITY_POLICY, asset};
pub use facts::Facts;
pub use live::Live;
pub use page::Page;
pub use part::{Part, Parts, beat};
pub use place::Place;
pub use shell::{IntentionPolicy, Shell, Switch, Visitor};
