//! Previews a command's writes: `-dry-run`, and the notice after a real write.
//!
//! A command builds its requests once, and passes their [`Request::planned`] form to a
//! [`Previewer`]. The preview has a route of its own, so an agent without it cannot mistake it for
//! a write. A dry run returns the preview as its report. A real write asks for the [`Effects`]
//! first, because they can be computed only from the state that it replaces, and prints them once
//! it has succeeded.
//!
//! [`Request::planned`]: crate::client::Request::planned

mod text;
mod way_back;

pub(super) use text::label;
pub(super) use way_back::{EntryId, WayBack};

use std::cell::Cell;
use std::time::Duration;

use model::config_entry::difference::Sign;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};
use troubleshoot::preview::{Preview, UnknownKind};

use crate::client::flags::ClientFlags;
use crate::client::{Client, ClientError};
use crate::goflag::FlagSet;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report};
use crate::subcommand::Invocation;

const API_PATH: &str = "/v1/preview";
/// Header with the index of the request that would be rejected.
const REQUEST_HEADER: &str = "x-consul-preview-request";
/// Maximum time that one command waits for the previews of its real writes, retries included.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The flags `-dry-run` and `-format`.
#[derive(Default)]
pub(super) struct PreviewFlags {
    dry_run: bool,
    format: String,
}

impl PreviewFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.switch(
            &mut self.dry_run,
            "dry-run",
            "Show the difference and the calls that would end, and change nothing. Exits with 0 \
             if no call would end, 2 if one would, 3 if that cannot be judged, and 1 for an error.",
        );
        set.string(&mut self.format, "format", "Output of -dry-run: pretty (default) or json.");
    }

    /// Validates the flags. It needs the positional arguments, so call it before taking them.
    pub(super) fn start(
        &self,
        call: &Invocation<'_>,
        http: &ClientFlags,
    ) -> Result<Previewer, Failure> {
        // Flags end at the first argument, so the command would otherwise write.
        let is_flag = |arg: &String| {
            let name = arg.split('=').next().unwrap_or_default();
            matches!(name, "-dry-run" | "--dry-run")
        };
        if call.args.iter().any(is_flag) {
            return Err(Failure::new(
                "Nothing was changed: -dry-run follows an argument; put the flags first",
            ));
        }
        let is_json = match self.format.as_str() {
            "" | "pretty" => false,
            "json" => true,
            _ => return Err(Failure::new("Invalid format, valid formats are {pretty|json}")),
        };
        if is_json && !self.dry_run {
            return Err(Failure::new(
                "Nothing was changed: -format applies only to a preview; add -dry-run, or remove it",
            ));
        }
        Ok(Previewer {
            dry_run: self.dry_run,
            is_json,
            remaining: Cell::new(TIMEOUT),
            way_back: WayBack::new(http),
        })
    }
}

/// The reason why there is no preview.
#[derive(Debug)]
pub(super) enum PreviewError {
    /// The agent or the leader has no preview.
    Unsupported,
    /// The write at `index` would fail with `error`.
    Rejected {
        index: usize,
        error: ClientError,
    },
    Failed(ClientError),
}

impl PreviewError {
    /// Converts the error. `context` starts the message of a rejection, as it would for the write.
    pub(super) fn failure(self, context: &str) -> Failure {
        Failure::new(match self {
            Self::Unsupported => "Nothing was changed: -dry-run needs an agent and servers newer \
                                  than Proconsul 0.6; upgrade them, or use -http-addr"
                .to_owned(),
            Self::Rejected { error, .. } => format!("{context}: {error}"),
            Self::Failed(error) => format!("Error previewing the change: {error}"),
        })
    }
}

/// A preview, with the warnings that its writes would cause.
pub(super) struct Previewed {
    pub(super) preview: Preview,
    warnings: Vec<String>,
}

/// Requests the preview of `writes`, without a timeout.
pub(super) async fn fetch(client: &Client, writes: &[Value]) -> Result<Previewed, PreviewError> {
    let request = client.post(API_PATH).json(&json!({ "Requests": writes }));
    let response = request.send().await.map_err(PreviewError::Failed)?;
    if let Some(index) = response.header(REQUEST_HEADER).and_then(|text| text.parse().ok()) {
        return Err(PreviewError::Rejected { index, error: response.status_error() });
    }
    if matches!(response.status, 404 | 405 | 501) {
        return Err(PreviewError::Unsupported);
    }
    let response = response.require_ok().map_err(PreviewError::Failed)?;
    let preview: Preview = response.json().map_err(PreviewError::Failed)?;
    if preview.changes.len() != writes.len() {
        let reason = "the preview does not have one change for each write".to_owned();
        return Err(PreviewError::Failed(ClientError::Decode(reason)));
    }
    Ok(Previewed { preview, warnings: response.warnings().map(str::to_owned).collect() })
}

/// The previews of one run of a command.
pub(super) struct Previewer {
    dry_run: bool,
    is_json: bool,
    /// The unused part of [`TIMEOUT`].
    remaining: Cell<Duration>,
    pub(super) way_back: WayBack,
}

impl Previewer {
    pub(super) const fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// Returns the report of a dry run. `context` starts the message if a write would be rejected.
    pub(super) async fn dry_run(
        &self,
        client: &Client,
        writes: &[Value],
        context: &str,
    ) -> Result<Report, Failure> {
        Ok(self.report(&fetch(client, writes).await.map_err(|error| error.failure(context))?))
    }

    pub(super) fn report(&self, Previewed { preview, warnings }: &Previewed) -> Report {
        let report = if self.is_json {
            Report::json(&json!(preview), Layout::Compact)
        } else {
            Report::lines(text::dry_run(preview))
        };
        report.warnings(warnings.iter().map(String::as_str)).exit(preview.verdict.exit_code())
    }

    /// Previews real writes, which proceed whatever the result.
    pub(super) async fn effects(&self, client: &Client, writes: &[Value]) -> Effects {
        const TIMED_OUT: Effects = Effects::Unknown("took more than a second");
        if self.remaining.get().is_zero() {
            return TIMED_OUT;
        }
        let deadline = Instant::now() + self.remaining.get();
        let result = timeout_at(deadline, fetch(client, writes)).await;
        self.remaining.set(deadline.saturating_duration_since(Instant::now()));
        match result {
            Ok(Ok(previewed)) => Effects::Known(previewed.preview),
            Ok(Err(PreviewError::Unsupported)) => Effects::Unsupported,
            Ok(Err(_)) => Effects::Unknown("failed"),
            Err(_) => TIMED_OUT,
        }
    }
}

/// The effects of real writes, as previewed just before them.
pub(super) enum Effects {
    Known(Preview),
    /// There is no preview, for a reason that follows "the preview".
    Unknown(&'static str),
    Unsupported,
}

impl Effects {
    pub(super) const fn preview(&self) -> Option<&Preview> {
        match self {
            Self::Known(preview) => Some(preview),
            Self::Unknown(_) | Self::Unsupported => None,
        }
    }

    /// Returns `true` if the writes remove access, calls or a setting that calls depend on, or may.
    pub(super) fn need_notice(&self) -> bool {
        match self {
            Self::Known(preview) => {
                let has = |kind| preview.unknowns.iter().any(|it| it.kind == kind);
                let mut differences = preview.changes.iter().flat_map(|it| &it.differences);
                !preview.ended_calls.is_empty()
                    || !preview.removed_access.is_empty()
                    || has(UnknownKind::Hidden)
                    || (has(UnknownKind::Settings)
                        && differences.any(|it| it.sign == Sign::Removed))
            }
            Self::Unknown(_) => true,
            Self::Unsupported => false,
        }
    }

    /// Returns the lines for stderr after the writes have succeeded. `way_back` holds the steps
    /// that undo them.
    pub(super) fn notices(&self, way_back: &[String]) -> Vec<String> {
        match self {
            Self::Known(preview) if self.need_notice() => text::after_write(preview, way_back),
            Self::Known(_) | Self::Unsupported => Vec::new(),
            Self::Unknown(reason) => vec![text::without_preview(reason, way_back)],
        }
    }

    /// Adds [`Self::notices`] to the report of the writes.
    pub(super) fn add_to(&self, report: Report, way_back: &[String]) -> Report {
        self.notices(way_back).into_iter().fold(report, Report::notice)
    }

    /// Returns the lines for stderr that name the access that the writes granted.
    pub(super) fn granted(&self) -> Vec<String> {
        self.preview().map(text::granted).unwrap_or_default()
    }
}
