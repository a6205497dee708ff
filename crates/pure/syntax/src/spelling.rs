//! "Did you mean" suggestions for unknown names.

/// Maximum edit distance that still counts as a misspelling.
const FARTHEST: usize = 2;

/// Returns the candidate with the smallest case-insensitive edit distance from `typed`.
///
/// The distance may be at most two, or one for words of up to four letters, where two edits would
/// change half the word.
///
/// ```
/// use syntax::spelling::closest;
/// assert_eq!(closest("prot", ["port", "name"]), Some("port"));
/// assert_eq!(closest("Nope", ["port", "name"]), None);
/// ```
pub fn closest<'a>(typed: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let typed: Vec<char> = typed.to_lowercase().chars().collect();
    let slips = |candidate: &'a str| {
        let meant: Vec<char> = candidate.to_lowercase().chars().collect();
        let shorter = meant.len().min(typed.len());
        let allowed = if shorter <= 4 { 1 } else { FARTHEST };
        if shorter < 2 || meant.len().abs_diff(typed.len()) > allowed {
            return None;
        }
        Some(distance(&typed, &meant)).filter(|distance| *distance <= allowed)
    };
    candidates
        .into_iter()
        .filter_map(|candidate| Some((slips(candidate)?, candidate)))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// Returns `; did you mean NAME?` if a candidate is close to `typed`, or else an empty string.
pub fn proposal<'a>(typed: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    closest(typed, candidates).map_or_else(String::new, |meant| format!("; did you mean {meant}?"))
}

/// Computes the edit distance, counting insertions, deletions, substitutions and adjacent
/// transpositions.
fn distance(typed: &[char], meant: &[char]) -> usize {
    let mut before: Vec<usize> = Vec::new();
    let mut above: Vec<usize> = (0..=typed.len()).collect();
    for (i, letter) in meant.iter().enumerate() {
        let mut row = vec![i + 1];
        for (j, other) in typed.iter().enumerate() {
            let wrong = above[j] + usize::from(letter != other);
            let mut fewest = wrong.min(above[j + 1] + 1).min(row[j] + 1);
            let swapped = i > 0 && j > 0 && meant[i - 1] == *other && typed[j - 1] == *letter;
            if swapped {
                fewest = fewest.min(before[j - 1] + 1);
            }
            row.push(fewest);
        }
        before = std::mem::replace(&mut above, row);
    }
    above[typed.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meant(typed: &str) -> Option<&'static str> {
        closest(typed, ["http", "https", "bootstrap_expect", "ui", "port", "name"])
    }

    #[test]
    fn suggests_for_misspellings() {
        assert_eq!(meant("htpp"), Some("http"));
        assert_eq!(meant("HTTPZ"), Some("http"));
        assert_eq!(meant("bootstrap-expct"), Some("bootstrap_expect"));
        assert_eq!(meant("prot"), Some("port"));
        assert_eq!(proposal("nam", ["name"]), "; did you mean name?");
    }

    #[test]
    fn computes_edit_distance() {
        let between = |a: &str, b: &str| {
            distance(&a.chars().collect::<Vec<_>>(), &b.chars().collect::<Vec<_>>())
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
        assert_eq!(meant("dns"), None);
        assert_eq!(meant("xy"), None);
        assert_eq!(meant("Nope"), None);
        assert_eq!(meant("u"), None);
        assert_eq!(meant("a_very_long_word_that_nobody_knows"), None);
        assert_eq!(proposal("xy", ["name"]), "");
    }
}
