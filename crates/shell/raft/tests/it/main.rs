//! Tests of the public interface.

mod consensus;
