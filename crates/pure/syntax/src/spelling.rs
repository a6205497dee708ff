//! "Did you mean" suggestions for unknown names.

/// Maximum edit distance that still counts as a misspelling.
const MAX_DISTANCE: usize = 2;

/// Returns the candidate with the smallest case-insensitive edit distance from `input`, or `None`
/// if no candidate is close enough.
///
/// The maximum distance is two. If either word has at most four letters, the maximum is one,
/// because two edits would change half the word.
///
/// ```
/// use syntax::spelling::closest;
/// assert_eq!(closest("prot", ["port", "name"]), Some("port"));
/// assert_eq!(closest("Nope", ["port", "name"]), None);
/// ```
pub fn closest<'a>(input: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let input: Vec<char> = input.to_lowercase().chars().collect();
    let distance_to = |candidate: &'a str| {
        let target: Vec<char> = candidate.to_lowercase().chars().collect();
        let shorter = target.len().min(input.len());
        let allowed = if shorter <= 4 { 1 } else { MAX_DISTANCE };
        if shorter < 2 || target.len().abs_diff(input.len()) > allowed {
            return None;
        }
        Some(edit_distance(&input, &target)).filter(|distance| *distance <= allowed)
    };
    candidates
        .into_iter()
        .filter_map(|candidate| Some((distance_to(candidate)?, candidate)))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// Returns `; did you mean NAME?` if a candidate is close to `input`, or else an empty string.
pub fn suggestion_suffix<'a>(input: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    closest(input, candidates).map_or_else(String::new, |name| format!("; did you mean {name}?"))
}

/// Computes the edit distance, counting insertions, deletions, substitutions and adjacent
/// transpositions.
fn edit_distance(input: &[char], target: &[char]) -> usize {
    let mut two_rows_up: Vec<usize> = Vec::new();
    let mut previous_row: Vec<usize> = (0..=input.len()).collect();
    for (i, letter) in target.iter().enumerate() {
        let mut row = vec![i + 1];
        for (j, other) in input.iter().enumerate() {
            let substitution = previous_row[j] + usize::from(letter != other);
            let mut best = substitution.min(previous_row[j + 1] + 1).min(row[j] + 1);
            let swapped = i > 0 && j > 0 && target[i - 1] == *other && input[j - 1] == *letter;
            if swapped {
                best = best.min(two_rows_up[j - 1] + 1);
            }
            row.push(best);
        }
        two_rows_up = std::mem::replace(&mut previous_row, row);
    }
    previous_row[input.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suggest(input: &str) -> Option<&'static str> {
        closest(input, ["http", "https", "bootstrap_expect", "ui", "port", "name"])
    }

    #[test]
    fn suggests_for_misspellings() {
        assert_eq!(suggest("htpp"), Some("http"));
        assert_eq!(suggest("HTTPZ"), Some("http"));
        assert_eq!(suggest("bootstrap-expct"), Some("bootstrap_expect"));
        assert_eq!(suggest("prot"), Some("port"));
        assert_eq!(suggestion_suffix("nam", ["name"]), "; did you mean name?");
    }

    #[test]
    fn computes_edit_distance() {
        let between = |a: &str, b: &str| {
            edit_distance(&a.chars().collect::<Vec<_>>(), &b.chars().collect::<Vec<_>>())
        };
        assert_eq!(between("kitten", "sitting"), 3);
        assert_eq!(between("", "abc"), 3);
        assert_eq!(between("abc", ""), 3);
        assert_eq!(between("flaw", "lawn"), 2);
        assert_eq!(between("prot", "port"), 1);
        assert_eq!(between("ab", "ba"), 1);
    }

    #[test]
    fn does_not_suggest_for_unrelated_words() {
        assert_eq!(suggest("dns"), None);
        assert_eq!(suggest("xy"), None);
        assert_eq!(suggest("Nope"), None);
        assert_eq!(suggest("u"), None);
        assert_eq!(suggest("a_very_long_word_that_nobody_knows"), None);
        assert_eq!(suggestion_suffix("xy", ["name"]), "");
    }
}
