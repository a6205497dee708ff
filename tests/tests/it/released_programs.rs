//! Programs that were written against 0.5.0 and against 0.6.0 both work.
