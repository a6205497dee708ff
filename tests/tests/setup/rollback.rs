//! The rollbacks of the upgrade guide, run as printed with the last release.
