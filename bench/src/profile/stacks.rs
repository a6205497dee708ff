//! Aggregates `perf script` output into stack counts.

use std::collections::{BTreeMap, BTreeSet};

/// Sample counts by stack. Each stack is the thread name followed by its frames, outermost first.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Stacks(BTreeMap<Vec<String>, u64>);

impl Stacks {
    /// Parses `perf script -F comm,ip,sym` output: a thread line, one line per frame (innermost
    /// first) and a blank line.
    pub fn parse(text: &str) -> Self {
        let mut stacks = Self::default();
        let mut stack: Vec<String> = Vec::new();
        for line in text.lines().chain(std::iter::once("")) {
            if line.trim().is_empty() {
                stacks.add_sample(std::mem::take(&mut stack));
            } else if stack.is_empty() && !line.starts_with(char::is_whitespace) {
                stack.push(line.trim().to_owned());
            } else {
                stack.push(parse_function_name(line));
            }
        }
        stacks
    }

    fn add_sample(&mut self, mut stack: Vec<String>) {
        // Reverse the frames, leaving the thread name first. A sample that could not be unwound has
        // no frames.
        if let Some(frames) = stack.get_mut(1..) {
            frames.reverse();
            *self.0.entry(stack).or_default() += 1;
        }
    }

    /// Returns the total number of samples.
    pub fn sample_count(&self) -> u64 {
        self.0.values().sum()
    }

    /// Renders the folded-stack format: frames joined by `;`, a space and the count.
    pub fn to_folded(&self) -> String {
        let line = |(stack, count): (&Vec<String>, &u64)| format!("{} {count}\n", stack.join(";"));
        self.0.iter().map(line).collect()
    }

    /// Ranks functions by the number of samples in which they are the innermost frame.
    pub fn by_self_time(&self, max: usize) -> Vec<(String, u64)> {
        self.rank_functions(max, |stack| stack.last().into_iter().collect())
    }

    /// Ranks functions by the number of samples whose stack contains them. Standard library frames
    /// are omitted because they are in every stack.
    pub fn by_total_time(&self, max: usize) -> Vec<(String, u64)> {
        self.rank_functions(max, |stack| {
            stack.iter().skip(1).filter(|name| !is_runtime_frame(name)).collect()
        })
    }

    fn rank_functions<'a>(
        &'a self,
        max: usize,
        functions: impl Fn(&'a [String]) -> BTreeSet<&'a String>,
    ) -> Vec<(String, u64)> {
        let mut sums: BTreeMap<&String, u64> = BTreeMap::new();
        for (stack, count) in &self.0 {
            for function in functions(stack) {
                *sums.entry(function).or_default() += count;
            }
        }
        let mut sums: Vec<(String, u64)> =
            sums.into_iter().map(|(name, count)| (name.clone(), count)).collect();
        sums.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        sums.truncate(max);
        sums
    }
}

fn is_runtime_frame(name: &str) -> bool {
    const RUNTIME_PREFIXES: [&str; 6] =
        ["std::", "core::", "alloc::", "__rust", "clone3", "start_thread"];
    let name = name.trim_start_matches('<');
    RUNTIME_PREFIXES.iter().any(|root| name.starts_with(root))
}

/// Returns a frame's function name without its address and symbol hash.
fn parse_function_name(line: &str) -> String {
    let name = line.trim().split_once(' ').map_or("[unknown]", |(_, name)| name.trim());
    let name = match name.rsplit_once("::h") {
        Some((name, hash)) if hash.len() == 16 && hash.bytes().all(|b| b.is_ascii_hexdigit()) => {
            name
        }
        _ => name,
    };
    name.replace(';', ",")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERF_SCRIPT_OUTPUT: &str = "\
worker-1
	    55d0 serve::answer::h0123456789abcdef
	    55d1 main

worker-1
	    55d9 <T as Encode>::encode
	    55d0 serve::answer::h0123456789abcdef
	    55d1 main

worker-1
	    55d9 <T as Encode>::encode
	    55d0 serve::answer::h0123456789abcdef
	    55d1 main
";

    #[test]
    fn stacks_are_counted_and_folded() {
        let stacks = Stacks::parse(PERF_SCRIPT_OUTPUT);
        assert_eq!(stacks.sample_count(), 3);
        assert_eq!(
            stacks.to_folded(),
            "worker-1;main;serve::answer 1\nworker-1;main;serve::answer;<T as Encode>::encode 2\n"
        );
        assert_eq!(stacks.by_self_time(1), [("<T as Encode>::encode".to_owned(), 2)]);
        assert_eq!(stacks.by_total_time(9).first().map(|(_, count)| *count), Some(3));
    }

    #[test]
    fn recursive_function_counts_once_per_sample() {
        let stacks = Stacks::parse("t\n\t1 f\n\t2 f\n\t3 f\n");
        assert_eq!(stacks.by_total_time(9), [("f".to_owned(), 1)]);
        let with_runtime_frames =
            Stacks::parse("t\n\t1 f\n\t2 <core::F as core::Call>::call\n\t3 std::thread::go\n");
        assert_eq!(with_runtime_frames.by_total_time(9), [("f".to_owned(), 1)]);
        assert_eq!(Stacks::parse(""), Stacks::default());
    }
}
