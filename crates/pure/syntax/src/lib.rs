//! The languages that people type: HCL, Go durations and times, filter expressions, texts with
//! expressions in them, flags. Text in, values out.

pub mod decoder;
pub mod duration;
mod escape;
pub mod filter;
pub mod flags;
pub mod gojson;
pub mod gotime;
pub mod hcl;
pub mod interpolation;
pub mod json_escapes;
pub mod lazy_pattern;
pub mod multierror;
pub mod pattern;
pub mod sanitize;
pub mod shell;
pub mod spelling;
pub mod strconv;
pub mod text;
pub mod whitespace;
