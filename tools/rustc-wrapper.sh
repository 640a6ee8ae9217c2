#!/usr/bin/env bash
# Cargo compiles our crates through this wrapper, for both ./run-server and ./run-tests. It does what a profile cannot express:
# optimising a test program takes longer than it saves, unless its tests compute a lot.
case ${CARGO_PKG_NAME-}:" $* " in
  ringfort-md5:* | ringfort-protocol-tests:*) exec "$@" ;;
  *" --test "*) exec "$@" -C opt-level=0 -C debug-assertions=off ;;
  *) exec "$@" ;;
esac
