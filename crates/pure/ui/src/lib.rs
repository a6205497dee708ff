//! The web UI. This crate renders page data from the store as HTML, and bundles the style sheet and
//! one small script.
//!
//! The crate does no I/O and takes the time as an argument. Pages are read-only. The script
//! performs every action by calling the public `/v1` API, so there is no form that another site
//! could post to.
//!
//! # Serving the UI
//!
//! 1. [`Page::parse`] parses the percent-encoded path and query. The response is a 404 if the
//!    result is `None` or names another datacenter.
//! 2. [`LivePeerings`] holds the leader's result for `PeeringList`, because only the leader has the
//!    state of the peering streams.
//! 3. [`Page::data`] reads the page's data through a `state::Reader`. The page must be refreshed
//!    when the rows that were read change, or when [`LivePeerings`] changes.
//! 4. [`PageData`] renders as HTML inside a [`Shell`]. The status is 200 if [`PageData::is_found`]
//!    returns `true`, and 404 otherwise. The response must carry [`CONTENT_SECURITY_POLICY`].
//!
//! Other routes:
//!
//! * `GET {base}` redirects to [`Page::home`] of a tenancy that the caller can read.
//! * `GET {base}assets/NAME` serves an [`asset`].
//! * `GET {base}live?page=PATH&mark=MARK` streams live updates as a `text/event-stream`.
//! * A page's URL with `report=KIND` serves the page with a diagnostic [`report`] in it.
//!
//! # Live updates
//!
//! PATH is the percent-encoded path and query of a page, and MARK is the [`Parts::fingerprint`] of
//! the version that the browser shows. The server first sends [`Part::to_event`] for each part
//! returned by [`Parts::missing_from`], and after each change for each part returned by
//! [`Parts::changed_since`]. It also sends [`heartbeat_event`] at the start and every ten seconds.

mod url;

mod location;

pub mod page;

mod live;
pub mod report;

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
