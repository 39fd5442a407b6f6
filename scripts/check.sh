#!/bin/sh
# usage: scripts/check.sh
# What every change passes before it is committed: format, clang-tidy on the changed lines, linters of scripts,
# direction of includes, build, unit tests. About a minute.
set -eu
cd "$(dirname "$0")/.."
[ -d build ] || meson setup build -Dwerror=true
python3 scripts/lint.py --build build
scripts/lint_scripts.py
ninja -C build
python3 scripts/tidy.py --build build
meson test -C build --suite unit --no-rebuild -q --print-errorlogs
