dunlin-check-aof(1) "" "Dunlin"

# NAME

dunlin-check-aof - find damage in an append-only file and cut it off

# SYNOPSIS

*dunlin-check-aof* [--json] [--yes] [--fix | --truncate-to-timestamp _SECONDS_] _FILE_

# DESCRIPTION

_FILE_ is the manifest of an append-only file (_appendonlydir/appendonly.aof.manifest_), whose parts are then all checked, or
one file of commands. What is checked is the form: lengths, line ends, transactions that are complete, and the checksum of the
snapshot that an append-only file begins with. It does not check whether a server knows the commands.

Stop the server before a file is changed, and keep a copy.

# OPTIONS

*--fix*
	Cuts off what follows the last valid command of the last file, after a question. Damage in an earlier file is not repaired.

*--yes*
	Does not ask.

*--truncate-to-timestamp* _SECONDS_
	Cuts off what was written after that time, in seconds since 1970: the way back from a FLUSHALL. The file must have been
	written with *aof-timestamp-enabled yes*.

*--json*
	Prints one JSON object instead of text.

*-v*, *--version*
	Prints the version.

# EXIT STATUS

0 when all is valid, or has been cut to what is valid; 1 otherwise.

# SEE ALSO

*dunlin-check-rdb*(1), *dunlin-server*(1)
