"""The soak test: every feature at once on real processes, with a fault every few minutes. README.md describes it."""
