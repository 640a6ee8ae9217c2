"""The soak test: every feature at once on real processes, with a fault every few minutes. docs/internals/testing.md describes it."""
