//! The warning for an intention that denies a path whose other spellings are not normalized.

use model::{
    ConfigEntry, Tenancy,
    config_entry::{Action, EntryKind, HttpPermission, Mesh, ServiceIntentions, Source},
};
use state::query::{ConfigEntryGet, ConfigEntryList};

use crate::call::Call;

const REMEDY: &str = "set MergeSlashes = true and PathWithEscapedSlashesAction = \"REJECT_REQUEST\" \
                      in HTTP.Incoming.RequestNormalization of the mesh config entry";

/// The change after which the check runs.
#[derive(Clone, Copy)]
pub(crate) enum PathCheck {
    /// An intention that denies a path was written.
    Denial,
    /// The `mesh` entry was written or deleted.
    Normalization,
}

impl PathCheck {
    pub(super) fn of_entry(entry: &ConfigEntry) -> Option<Self> {
        match ServiceIntentions::of(entry) {
            Some(intentions) => intentions.sources.iter().find_map(Self::of_source),
            None => Self::of_kind(entry.kind()),
        }
    }

    pub(super) fn of_kind(kind: &str) -> Option<Self> {
        (kind == Mesh::KIND).then_some(Self::Normalization)
    }

    pub(crate) fn of_source(source: &Source) -> Option<Self> {
        let names_path = |http: &HttpPermission| {
            !http.path_exact.is_empty()
                || !http.path_regex.is_empty()
                || !matches!(&*http.path_prefix, "" | "/")
        };
        let mut denials = source.permissions.iter().filter(|it| it.action == Some(Action::Deny));
        denials.any(|it| it.http.as_ref().is_some_and(names_path)).then_some(Self::Denial)
    }

    /// Returns the warning, if any. A failed read must not fail the write, so it yields none.
    pub(crate) async fn warning(self, call: &Call, partition: &str) -> Option<String> {
        let tenancy = Tenancy::of_partition(partition);
        let query = ConfigEntryGet { tenancy, kind: Mesh::KIND.into(), name: Mesh::KIND.into() };
        let (mesh, _) = call.read_non_blocking(&query).await.ok()?.into_parts();
        if mesh.as_deref().and_then(Mesh::of).is_some_and(is_strict) {
            return None;
        }
        let subject = match self {
            Self::Denial => "this intention".to_owned(),
            Self::Normalization => {
                let tenancy = Tenancy::all_namespaces(partition);
                let query = ConfigEntryList { tenancy, kind: ServiceIntentions::KIND.into() };
                let (entries, _) = call.read_non_blocking(&query).await.ok()?.into_parts();
                let entry = entries.iter().find(|entry| Self::of_entry(entry).is_some())?;
                format!("an intention of {}", entry.name().escape_default())
            }
        };
        Some(format!(
            "{subject} denies a path, but not spellings such as //admin and /x%2F..%2Fadmin; \
             {REMEDY}"
        ))
    }
}

fn is_strict(mesh: &Mesh) -> bool {
    let incoming = mesh.http.as_ref().and_then(|http| http.incoming.as_ref());
    incoming.and_then(|it| it.request_normalization.as_ref()).is_some_and(|rules| {
        rules.merge_slashes
            && !rules.insecure_disable_path_normalization
            && !matches!(
                &*rules.path_with_escaped_slashes_action,
                "" | "IMPLEMENTATION_SPECIFIC_DEFAULT" | "KEEP_UNCHANGED"
            )
    })
}
