#!/usr/bin/python3
"""Runs benchmarks/bench_failover.py: the manual of 0.2.0 names this path."""
import pathlib
import runpy

runpy.run_path(str(pathlib.Path(__file__).resolve().parent / 'benchmarks/bench_failover.py'), run_name='__main__')
