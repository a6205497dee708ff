//! Lists of names in findings.

/// Maximum number of members or tokens that are named for one condition.
pub(crate) const MAX_LISTED: usize = 10;

/// Joins the first `MAX_LISTED` names, and counts the others.
pub fn list_names<T: AsRef<str>>(names: &[T]) -> String {
    let listed: Vec<&str> = names.iter().take(MAX_LISTED).map(AsRef::as_ref).collect();
    match names.len().saturating_sub(MAX_LISTED) {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}
