"""Exits with 0 if a simulation can run here. Otherwise it prints the reason, and exits with the status of a skipped test."""
import pathlib
import sys

sys.path[0] = str(pathlib.Path(__file__).resolve().parents[1])

from world import simulation  # noqa: E402

if __name__ == '__main__':
    if simulation.obstacle():
        print(f'no simulation can run here: {simulation.obstacle()}')
        sys.exit(77)
