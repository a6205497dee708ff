//! The web UI: renders page data from the store as HTML, and bundles the style sheet and one small
//! script.
//!
//! The crate is pure: time is an argument, and it does no I/O. Pages are read-only. Every action is
//! a call to the public `/v1` API made by the script, so there is no form that another site could
//! post to.
//!
//! # Serving the UI
//!
//! 1. [`Page::parse`] parses the still-escaped path and query. `None`, or another datacenter, is a
//!    404.
//! 2. [`LivePeerings`] holds the leader's result for `PeeringList`, since only the leader has stream state.
//! 3. [`Page::data`] reads the page's data through a `state::Reader`, whose dependencies, together
//!    with changes of [`LivePeerings`], determine when the page must be refreshed.
//! 4. [`PageData`] renders as HTML inside a [`Shell`]. The status is 200, or 404 unless
//!    [`PageData::is_found`]; the response must carry [`CONTENT_SECURITY_POLICY`].
//!
//! Other routes:
//!
//! * `GET {base}` redirects to [`Page::home`].
//! * `GET {base}assets/NAME` serves an [`asset`].
//! * `GET {base}live?page=PATH&mark=MARK` is a `text/event-stream`. PATH, unescaped once, is a
//!   page's path and query. The server keeps the [`Parts`] that it sent last: initially the page's
//!   own if their [`Parts::fingerprint`] is MARK, and none otherwise. After each change it sends
//!   [`Part::to_event`] for each of [`Parts::changed_since`]. It sends [`heartbeat_event`] at the start and every ten
//!   seconds.

mod url;

mod location;

pub mod page;

mod live;

pub mod data;

mod asset;
mod shell;

mod command;
mod context;
mod part;
mod view;

pub use asset::{Asset, CONTENT_SECURITY_POLICY, asset};
pub use data::PageData;
pub use live::LivePeerings;
pub use location::PageLocation;
pub use page::Page;
pub use part::{Part, Parts, heartbeat_event};
pub use shell::{FeatureState, IntentionPolicy, Shell, UserIdentity};
