dunlin-server(1) "" "Dunlin"

# NAME

dunlin-server - sharded in-memory data server

# SYNOPSIS

*dunlin-server* [_FILE_ | -] [--_option_ _value_ ...]++
*dunlin-server* --print-config [_FILE_] [--_option_ _value_ ...]++
*dunlin-server* --version | --help

# DESCRIPTION

Keeps data structures in memory and serves them over the Redis protocol, with as many threads as *worker-threads* says: by
default one for each processor, at most 8. It can
be a single server, a primary or a replica, and a node of a cluster, beside servers of Redis and Valkey too.

_FILE_ is a configuration file as *dunlin.conf*(5) describes it; those of redis-server and valkey-server have the same
form. With - it is read from standard input. Without a file every option has its default, and the server listens on
port 6379.

# OPTIONS

*--*_option_ _value_ ...
	Any option of the configuration file. It overrides the file: *--port 7000 --dir /srv/data*.

*--print-config*
	Writes a configuration file in which every option is explained, and ends. What _FILE_ and the command line set is set in
	it; the other options are commented out, with their defaults.

*--sentinel*
	Runs as a sentinel, which keeps its state in _FILE_.

*--check-system*
	Reports kernel settings that should be changed, and ends.

*--print-metrics*
	Writes a table of all fields of INFO, with the names in OpenMetrics, and ends.

*-v*, *--version*
	Prints the version and the commit.

*-h*, *--help*
	Prints the usage.

# SIGNALS

*SIGTERM*, *SIGINT*
	End the server: it waits for its replicas (*shutdown-timeout*), saves if there are save points, and exits.
	At SIGTERM, a primary of a cluster first hands its slots to a replica.
	*shutdown-on-sigterm* and *shutdown-on-sigint* change this. A second SIGINT ends it at once.

*SIGHUP*
	Reloads the TLS certificates.

# EXIT STATUS

0 after an orderly end, 1 when the server could not start; the log file, or standard error, says why. Under systemd
it is 75 if the machine lacks an address to listen on, and the units then try again.

# OTHER NAMES

Called *redis-server* or *valkey-server*, through a link, it answers *--version* as that server does. Called
*redis-check-rdb*, *valkey-check-rdb*, *redis-check-aof* or *valkey-check-aof*, it is that tool.

# SYSTEMD

```
systemctl start dunlin
systemctl start dunlin@NAME
```

The first is the server of _/etc/dunlin/dunlin.conf_. The second is one more server, or a node of a cluster, with
_/etc/dunlin/NAME.conf_; two lines are enough in there:

```
port 7001
cluster-enabled yes
```

systemd is notified when the data is loaded, and waits as long as a load makes progress. *systemctl reload* sends SIGHUP.

A server that can't save refuses to stop, and the units never kill it. Remove the cause, then run *systemctl kill dunlin*.

# ENVIRONMENT

*DUNLIN_DEFAULTS*
	Lines of configuration that are read before the file and the command line. The container image sets it.

*DUNLIN_NEEDS_PASSWORD*
	If it is not empty, the server refuses to start while the user *default* needs no password. The container image
	sets it when one of its variables has a password.

# FILES

_/etc/dunlin/dunlin.conf_
	Configuration. CONFIG REWRITE writes to it.

_/var/lib/dunlin_
	Data: *dump.rdb*, *appendonlydir* and, of a node of a cluster, *nodes.conf*.

_/var/log/dunlin_
	The log file.

# SEE ALSO

*dunlin.conf*(5), *dunlin-cli*(1), *dunlin-check-rdb*(1), *dunlin-check-aof*(1)
