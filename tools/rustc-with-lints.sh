#!/usr/bin/env bash
# Cargo's workspace wrapper in run-tests: Clippy compiles the tests and their programs, so the lints need no pass of their own.
# A crate's tests include all of its code. Libraries and the server stay with rustc, because Clippy turns off MIR optimisations.
case " $* " in
  *" --test "*) exec clippy-driver "$@" ;;
  *" --crate-name ringfort "* | *" --crate-type lib "*) exec "$@" ;;
  *) exec clippy-driver "$@" ;;
esac
