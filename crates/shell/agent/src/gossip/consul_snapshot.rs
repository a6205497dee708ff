//! Reads the members that Consul knew when it last ran here, from `serf/local.snapshot`.

use std::{collections::BTreeMap, fs::File, io::Read, path::Path};

use serf::KnownMember;

/// Maximum size that is read, in bytes. Consul compacts the file at about 256 bytes per member.
const MAX_BYTES: u64 = 16 << 20;

/// Returns the members, if Consul's file is newer than this program's `own_file` beside it.
pub(super) fn read(own_file: &Path) -> Option<Vec<KnownMember>> {
    let path = own_file.with_file_name("local.snapshot");
    let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
    if modified(&path) <= modified(own_file) {
        return None;
    }
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(MAX_BYTES).read_to_end(&mut bytes).ok()?;
    Some(parse(&String::from_utf8_lossy(&bytes)))
}

/// Replays the complete lines. A crash can truncate the last one.
fn parse(text: &str) -> Vec<KnownMember> {
    let mut members = BTreeMap::new();
    for line in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
        if let Some((name, address)) =
            line.strip_prefix("alive: ").and_then(|it| it.rsplit_once(' '))
        {
            members.extend(address.parse().ok().map(|address| (name, address)));
        } else if let Some(name) = line.strip_prefix("not-alive: ") {
            members.remove(name);
        } else if line == "leave" {
            members.clear();
        }
    }
    members.into_iter().map(|(name, address)| KnownMember { name: name.into(), address }).collect()
}

#[test]
fn lists_the_members_that_were_alive_last() {
    let text = "alive: old 10.0.0.9:1\nleave\nalive: a 10.0.0.1:1\nclock: 4\nalive: b c [::1]:2\n\
                alive: bad x\nnot-alive: a\nalive: torn 10.0.0.3:83";
    let address = "[::1]:2".parse().unwrap();
    assert_eq!(parse(text), [KnownMember { name: "b c".into(), address }]);
}
