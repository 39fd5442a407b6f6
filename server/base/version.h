/* Which build this is, and which Redis clients may take it for.
 *
 * DUNLIN_VERSION comes from meson.build. The commit is in a library of its own (`commit_dep`), so a
 * new commit compiles one small file.
 */
#pragma once

#define COMPATIBLE_VERSION "7.2.4"

/* "1a2b3c4d:0": the commit, and 1 if the tree had other changes. Zeros if it is not known. */
extern const char version_commit[];
enum { VERSION_COMMIT_DIGITS = 8 };
