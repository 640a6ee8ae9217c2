#!/usr/bin/env bash
# Cargo compiles our crates through this wrapper, for both ./run-server and ./run-tests. It does what a profile cannot express.
compiler=("$@")

# Clippy compiles the tests and their programs, so the lints need no pass of their own: a crate's tests include all of its code.
# Libraries and the server stay with rustc, because Clippy turns off MIR optimisations.
case " $* " in
  *" --test "*) compiler=(clippy-driver "$@") ;;
  *" --crate-name ringfort "* | *" --crate-type lib "*) ;;
  # This includes build scripts and macros, and ./run-server must work without Clippy.
  *) if clippy-driver -V >/dev/null 2>&1; then compiler=(clippy-driver "$@"); fi ;;
esac

# Optimising a test program takes longer than it saves, unless its tests compute a lot.
case ${CARGO_PKG_NAME-}:" $* " in
  ringfort-md5:* | ringfort-protocol-tests:*) ;;
  *" --test "*) compiler+=(-C opt-level=0 -C debug-assertions=off) ;;
esac

# An incremental build costs more the first time, and makes optimised code slower. So ./run-tests turns it on for a crate only when
# it compiles that crate again, which shows that somebody is editing.
if [ -n "${RINGFORT_INCREMENTAL-}" ] && [[ " $* " != *" incremental="* && "$*" =~ extra-filename=(-[0-9a-f]+) ]]; then
  # MD5 must stay in one codegen unit, so that all of a vector loop is compiled for the same instructions.
  if [ -e "$RINGFORT_INCREMENTAL/deps/$CARGO_CRATE_NAME${BASH_REMATCH[1]}.d" ] && [ "$CARGO_PKG_NAME" != ringfort-md5 ]; then
    compiler+=(-C "incremental=$RINGFORT_INCREMENTAL/incremental" -C codegen-units=16)
  fi
fi

exec "${compiler[@]}"
