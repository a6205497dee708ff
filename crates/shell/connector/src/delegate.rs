//! The forwarding methods of a type that wraps a stream.

/// Implements the listed methods of Tokio's `AsyncRead` or `AsyncWrite` by calling them on a field,
/// as in `delegate_io!(stream: write, flush, shutdown)`.
///
/// `write_vectored` also forwards `is_write_vectored`. A wrapper that omits it offers no vectored
/// writes, even if its stream does.
#[macro_export]
macro_rules! delegate_io {
    ($field:tt: $($method:ident),+) => {
        $($crate::delegate_io!(@$method $field);)+
    };
    (@read $field:tt) => {
        $crate::delegate_io!(@poll $field.poll_read(buffer: &mut ::tokio::io::ReadBuf<'_>) -> ());
    };
    (@write $field:tt) => {
        $crate::delegate_io!(@poll $field.poll_write(bytes: &[u8]) -> usize);
    };
    (@write_vectored $field:tt) => {
        $crate::delegate_io!(
            @poll $field.poll_write_vectored(slices: &[::std::io::IoSlice<'_>]) -> usize
        );

        fn is_write_vectored(&self) -> bool {
            self.$field.is_write_vectored()
        }
    };
    (@flush $field:tt) => {
        $crate::delegate_io!(@poll $field.poll_flush() -> ());
    };
    (@shutdown $field:tt) => {
        $crate::delegate_io!(@poll $field.poll_shutdown() -> ());
    };
    (@poll $field:tt.$method:ident($($argument:ident: $type:ty)?) -> $output:ty) => {
        fn $method(
            mut self: ::std::pin::Pin<&mut Self>,
            cx: &mut ::std::task::Context<'_>,
            $($argument: $type)?
        ) -> ::std::task::Poll<::std::io::Result<$output>> {
            ::std::pin::Pin::new(&mut self.$field).$method(cx, $($argument)?)
        }
    };
}
