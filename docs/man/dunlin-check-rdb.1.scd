dunlin-check-rdb(1) "" "Dunlin"

# NAME

dunlin-check-rdb - check a dump file

# SYNOPSIS

*dunlin-check-rdb* [_options_] _FILE_

# DESCRIPTION

Reads an RDB file to its last byte, checks its form and its checksum, and says what is in it. The file is not changed. It
may come from Dunlin, from Redis up to 8.8 or from Valkey up to 9.1.

# OPTIONS

*--json*
	Prints one JSON object instead of text.

*--module-keys*
	Lists each key that the server can't load: one of a module that is not built in, or in a newer encoding.

*--stats*
	Adds the numbers of keys and elements for each database and type.

*--format* table|info|csv
	The form of these figures.

*--output* _file_
	Writes them to a file, too.

*-v*, *--version*
	Prints the version.

*-h*, *--help*
	Prints the usage.

# EXIT STATUS

0 when the file is good, 1 when it is damaged or can't be read.

# SEE ALSO

*dunlin-check-aof*(1), *dunlin-server*(1)
