#!/bin/sh
# Compiles and links with $PROCONSUL_CC against the glibc in $PROCONSUL_SYSROOT.
#
# GCC searches the directories of its own glibc before those of --sysroot, hence -isystem, -B and -L.
# Its libgcc_s refers to that newer glibc, but the binary loads the libgcc_s of the host that runs it.
root=${PROCONSUL_SYSROOT:?}
exec "${PROCONSUL_CC:?}" --sysroot="$root" -isystem "$root/usr/include" -B"$root/usr/lib64" \
  -L"$root/usr/lib64" -L"$root/lib64" -Wl,--allow-shlib-undefined "$@"
