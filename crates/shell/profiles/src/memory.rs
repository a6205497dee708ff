//! Resident memory of this process by mapping type, as reported by the OS.

use std::{collections::BTreeMap, fs, io};

use crate::pprof::Frame;

/// Returns resident memory in bytes by category. Each category is expressed as a stack of synthetic
/// frames, innermost first, so that it can be used in a pprof profile.
///
/// # Errors
/// Fails if `/proc` is unavailable.
pub fn resident_memory() -> io::Result<Vec<(Vec<Frame>, u64)>> {
    Ok(parse_smaps(&fs::read_to_string("/proc/self/smaps")?))
}

fn parse_smaps(maps: &str) -> Vec<(Vec<Frame>, u64)> {
    let mut bytes = BTreeMap::<(&str, String), u64>::new();
    let mut category = ("", String::new());
    for line in maps.lines() {
        if let Some(kilobytes) = line.strip_prefix("Rss:") {
            let number = kilobytes.split_whitespace().next().and_then(|it| it.parse::<u64>().ok());
            *bytes.entry(category.clone()).or_default() += number.unwrap_or_default() * 1024;
        } else if line.split(' ').next().is_some_and(|first| first.contains('-')) {
            category = categorize_mapping(line.split_whitespace().nth(5).unwrap_or_default());
        }
    }
    let non_empty = bytes.into_iter().filter(|(_, bytes)| *bytes > 0);
    let stack = |kind: &str, name: String| [name, kind.to_owned(), "resident memory".to_owned()];
    non_empty
        .map(|((kind, name), it)| (stack(kind, name).map(Frame::synthetic).to_vec(), it))
        .collect()
}

/// Returns the category and label for a mapping's path or name.
fn categorize_mapping(name: &str) -> (&'static str, String) {
    match name {
        "" | "[heap]" => ("data", "heap and thread stacks".to_owned()),
        "[stack]" => ("data", "main thread stack".to_owned()),
        _ if name.starts_with('/') => {
            ("mapped files", name.rsplit('/').next().unwrap_or(name).to_owned())
        }
        _ => ("data", name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_mappings_by_category() {
        let maps = "5500-5600 r-xp 00000000 fd:01 12   /usr/bin/consul\nSize:  9 kB\nRss:   4 kB\n\
                    5600-5700 r--p 00001000 fd:01 12   /usr/bin/consul\nRss:   8 kB\n\
                    7f00-7f10 rw-p 00000000 00:00 0 \nRss:  16 kB\nVmFlags: rd wr\n\
                    7f20-7f30 rw-p 00000000 00:00 0    [heap]\nRss:   1 kB\n\
                    7f40-7f50 r-xp 00000000 00:00 0    [vdso]\nRss:   0 kB\n";
        let named =
            parse_smaps(maps).into_iter().map(|(stack, bytes)| (stack[0].name.clone(), bytes));
        let expected = [("heap and thread stacks", 17), ("consul", 12)];
        let expected = expected.map(|(name, kilobytes)| (name.to_owned(), kilobytes * 1024));
        assert_eq!(named.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn reports_resident_memory_of_this_process() {
        assert!(resident_memory().unwrap().iter().map(|(_, bytes)| bytes).sum::<u64>() > 100_000);
    }
}
