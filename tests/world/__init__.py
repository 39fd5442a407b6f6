"""Runs real programs under a virtual clock and a seeded scheduler. docs/internals/simulation.md describes the design."""
