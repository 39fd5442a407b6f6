#!/usr/bin/python3
"""Runs benchmarks/bench_slot_moves.py: the manual of 0.2.0 names this path."""
import pathlib
import runpy

runpy.run_path(str(pathlib.Path(__file__).resolve().parent / 'benchmarks/bench_slot_moves.py'), run_name='__main__')
