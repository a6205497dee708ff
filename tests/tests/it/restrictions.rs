//! A restricted party cannot end its own restriction.
