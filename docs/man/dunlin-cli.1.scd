dunlin-cli(1) "" "Dunlin"

# NAME

dunlin-cli - talk to a Dunlin, Redis or Valkey server

# SYNOPSIS

*dunlin-cli* [_options_] [_command_ [_argument_ ...]]++
*dunlin-cli* [_options_] --cluster _subcommand_ [_argument_ ...]

# DESCRIPTION

Sends one command and prints the reply. Without a command it reads commands: at a terminal with a prompt, hints, history and
completion, otherwise line by line from standard input.

Options come before the command; what follows its first word belongs to it.

# CONNECTION

*-h* _host_
	The server's host; 127.0.0.1 unless given.

*-p* _port_
	Its port; 6379 unless given.

*-s* _path_
	A unix socket instead.

*-u* _uri_
	All at once: *redis://user:password@host:port/db*, or *unix:///path*.

*--tls*
	Encrypt connections with TLS, as addresses like *rediss://host:port* do. Unix sockets stay as they are.

*--cacert* _file_, *--cacertdir* _folder_
	Certificate authorities that servers are checked with; the folder is one that *openssl rehash* has made. With neither of them
	the authorities of the system are trusted.

*--insecure*
	Take any certificate.

*--cert* _file_, *--key* _file_
	The certificate to show to the server, and its key. Without *--key* the key is in the same file.

*--sni* _name_
	Tell the server this name instead of the host.

*--tls-check-name*
	The server's certificate must be for that name, too. Otherwise any certificate of a trusted authority will do, as for redis-cli.

*--tls-ciphers* _list_, *--tls-ciphersuites* _list_
	Ciphers up to TLS 1.2 and for TLS 1.3, as *openssl ciphers* knows them.

*-t* _seconds_
	How long connecting may take; 0 leaves that to the operating system.

*-4*, *-6*
	Prefer IPv4 or IPv6.

*-a* _password_, *--pass* _password_
	Password. Others on the machine can read a command line: DUNLINCLI_AUTH is safer.

*--user* _name_
	The user whom the password belongs to.

*--pass-file* _file_
	Take the password from the first line of a file, in the place of any other. A *--cluster* command reads the file again
	for each connection, as it does changed certificates.

*--askpass*
	Ask for the password at the terminal.

*--name* _name_
	Name of the connection, as CLIENT SETNAME gives it.

*--no-auth-warning*
	Don't warn about a password on the command line.

*-n* _number_
	Database.

*-2*, *-3*
	Speak RESP2 or RESP3.

*-c*
	Follow the redirections of a cluster.

# COMMANDS

*-r* _count_
	Run the command this many times; below 0 for ever.

*-i* _seconds_
	Between two repetitions, as 0.1.

*-x*
	The last argument comes from standard input.

*-X* _tag_
	The argument that reads _tag_ comes from standard input.

*--quoted-input*
	Arguments are quoted strings, as '"a\\x00b"'.

*-e*
	Error replies go to standard error and set the exit status; given twice, also errors inside the reply of EXEC.

# OUTPUT

*--raw*, *--no-raw*
	Plain replies, or replies for people. Which one it is depends on whether standard output is a terminal.

*--csv*, *--json*, *--quoted-json*
	Replies as CSV, as JSON, or as JSON of ASCII characters only.

*-d* _delimiter_, *-D* _delimiter_
	What stands between the items of a raw reply, and behind the reply; a line end unless given.

*--show-pushes* _yes_|_no_
	Show messages that the server sends unasked.

*--show-attributes* _yes_|_no_
	Show attributes of RESP3 replies.

*--color* _auto_|_always_|_never_
	Colours.

*--test_hint* _line_, *--test_hint_file* _file_
	Print the hint for a typed line, or check a file of lines and their hints.

*--help*, *--version*
	Print the usage, or the version.

# ALL KEYS

These go through all keys, of one server or, with *-c*, of all primaries of its cluster side by side. They don't change
which keys are evicted next. Ctrl-C ends them with what is known so far.

*--scan*
	List the keys, one a line; at a terminal quoted.

*--bigkeys*, *--memkeys*
	Report the longest key of each type, or the one that takes the most memory, and averages. With *-c* this and the other
	reports cover all databases, unless *-n* names one.

*--keystats*
	Report sizes and lengths, and how they are distributed. *--top* _count_ sets how many of the largest keys are listed.

*--hotkeys*
	Report the keys that are used most, *--hotkeys-count* _count_ of them. With an LFU policy (*maxmemory-policy*) all keys are
	compared; without one a server of Dunlin reports those of the last seconds, and others refuse.

*--memkeys-samples* _count_, *--keystats-samples* _count_
	As *--memkeys* and *--keystats*; the memory of a key is estimated from this many of its nested values, 0 for all.

*--pattern* _glob_, *--quoted-pattern* _glob_, *--type* _type_
	Only keys that match, or are of this type.

*--count* _count_
	How many keys a server looks at for one answer; 10, and more where there are many, unless given.

*-i* _seconds_
	Pause after each answer to *--scan*, after a hundred answers of the reports.

*--cursor* _cursor_
	Begin there, as an interrupted *--keystats* says.

# WATCHING

*--stat*
	A line of figures every second, or every *-i* seconds: keys, memory, clients, requests.

*--latency*, *--latency-history*
	Measure how long a PING takes, and show smallest, largest and average in milliseconds. At a terminal that goes on for
	ever, and *--latency-history* begins a new line every 15 or *-i* seconds. Otherwise, or with *--raw*, *--csv* or *--json*,
	the figures of one second or *-i* seconds are one line.

*--percentiles*
	With these two, also show what 50, 99 and 99.9 per cent of the samples do not exceed; for programs in microseconds.

*--latency-dist* [*--mono*]
	The same as a spectrum in 256 colours, or in grey.

*--intrinsic-latency* _seconds_
	Measure how long the operating system makes a process wait. Needs no server.

*--lru-test* _keys_
	Use this many keys as a cache, some of them often and most of them rarely, and count what is there and what is missing. It
	writes keys named *lru:*_number_: not for a server with data.

*--vset-recall* _key_
	Query a vector set again and again until Ctrl-C, and show how much of the exact answer VSIM finds. Each query also reads the
	whole set.

*--vset-recall-count* _n_, *--vset-recall-ef* _n_, *--vset-recall-ele* _n_
	Neighbours in each query (100), its search effort (500), and the number of stored vectors that it is mixed from (1).

# DATA IN BULK

*--rdb* _file_, *--functions-rdb* _file_
	Fetch a snapshot of all data, or of the function libraries alone. The file gets its name when it is complete and its
	checksum is right; *-* is standard output.

*--replica*, *--slave*
	Show the commands that the server sends its replicas, as CSV.

*--pipe*
	Send the commands of standard input as fast as the server takes them, and count replies and errors. They are in the
	protocol's form, or one a line. With *-c* each goes to the node that has its key.

*--pipe-timeout* _seconds_
	How long to wait for the last reply; 30 unless given, 0 for ever.

*--pipe-progress*
	Tell every second how much was sent.

# SCRIPTS

*--eval* _file_ [_key_ ...] [, _argument_ ...]
	Run a Lua script. A comma of its own stands between keys and arguments.

*--ldb*, *--ldb-sync-mode*
	Run it in the debugger; changes of the data are undone at the end, or stay.

# CLUSTER

*--cluster ensure* _host:port_ ... [--cluster-masters _count_] [--cluster-replicas _count_]
	Bring nodes into the wanted cluster, from whatever there is: wait for those that do not answer yet, create, add,
	replicate, replace dead replicas, balance. Run again, it has nothing to do. A name that has all addresses, as
	that of a headless service of Kubernetes, is enough. For start scripts; any number of them may run at a time.
	With *--cluster-exact* the cluster ends with just these nodes and that many shards: other shards are drained, and
	other members removed.

*--cluster prepare* _host:port_ ... --cluster-masters _count_ --cluster-config _file_
	Check a new configuration and shape before the nodes restart. Then empty and remove the members that are not named.

*--cluster reshape* _host:port_ ... --cluster-masters _count_ [--cluster-replicas _count_]
	Wait until the nodes have formed a cluster, and give it exactly that shape. An older run ends first.

*--cluster set-access* _host:port_ ... --cluster-config _file_ [--cluster-former-config _file_]
	Give running nodes the passwords, users, masteruser and cluster-secret of the file, and delete users that only the
	former has. Then check that the nodes can log in.

*--cluster create* _host:port_ ... [--cluster-replicas _count_]
	Make a cluster of empty nodes. Run again, it goes on where it was interrupted.

*--cluster check* _host:port_, *--cluster info* _host:port_, *--cluster wait* _host:port_
	Say whether every slot has an owner and all nodes agree; list primaries, their slots, keys and replicas; wait
	until the cluster serves and every node is ready.

*--cluster fix* _host:port_ [--plan]
	Repair what the check finds. *--plan* shows each repair, its reason and its risk, and changes nothing.

*--cluster reshard* _host:port_ --cluster-from _ids_ --cluster-to _id_ --cluster-slots _count_
	Move slots, with their keys, while clients are served. With *--cluster-resume* alone, go on with a run that was
	interrupted.

*--cluster rebalance* _host:port_ [--by _slots_|_keys_|_memory_|_bytes_|_ops_] [--cluster-use-empty-masters] [--cluster-weight _id_=_weight_ ...]
	Move as few slots as it takes to give each primary its share. With *--cluster-spread-replicas* also let replicas
	change their primary, so that copies of the same data are on different hosts and in different zones. *--cluster-zone*
	_host_=_zone_,... names the zones if the nodes don't. *--cluster-spread-primaries* evens out the primaries by planned
	failovers, and by itself moves no slot.

*--cluster drain* _host:port_ _id_ ...
	Move all slots away from these primaries.

*--cluster add-node* _new-host:port_ ... _host:port_ [--cluster-slave]
	Add nodes, as primaries without slots or as replicas.

*--cluster del-node* _host:port_ _id_ [--cluster-drain]
	Remove a node, also a dead one.

*--cluster failover* _host:port_ _id_
	Let a replica take over from its primary once it is ready, without losing a write.

*--cluster restart* _host:port_ --cluster-exec _command_ [--by _node_|_host_] [--cluster-hosts _host_,...]
	Run the command for one node or host after the other, with *DUNLIN_HOST* and *DUNLIN_PORT* in its environment. Primaries hand
	over before their turn, and get their roles back. Run again, it goes on where it was interrupted. It refuses nodes with
	unsaved ACL users, and stops when a node returns without a user or with other rules for one, unless *--cluster-changed-users*
	_user_,... names that user. It lists the options that have changed. A first interrupt lets the command finish.

*--cluster nodes* _host:port_, *--cluster slots* _host:port_, *--cluster diff* _host:port_, *--cluster slot* _key_ ...
	List the nodes, the slot ranges, the differences between the nodes' views, or the slots of keys.

*--cluster config* _host:port_ get _pattern_ | set _name_ _value_
	Show an option of all nodes, or change it.

*--cluster call* _host:port_ _command_ ...
	Run a command on every node.

*--cluster set-timeout* _host:port_ _milliseconds_
	Set the cluster-node-timeout of every node, and save it in its configuration file.

*--cluster backup* _host:port_ _folder_ [--cluster-pause _ms_] [--cluster-shared _require_|_skip_]
	Write an RDB file of each primary into the folder, as one set. An interrupted backup goes on when it is run again.
	With a pause all files show one moment: writes wait that long at most. Every file is read back. The shared users and
	options are saved, too; if the user may not read them, that is a warning, or with _require_ a failure.

*--cluster restore* _host:port_ _folder_ [--cluster-restore-on-conflict _fail_|_skip_|_replace_] [--cluster-restore-partial] [--cluster-shared _require_|_skip_]
	Put such a set into a cluster of any size. Run again after an interrupt, it restores what is missing.
	If the backup lacks slots, name them and write nothing; *--cluster-restore-partial* restores the rest. Shared users
	and options are added after the keys; those that differ are only overwritten with _replace_. The cluster that made the
	backup keeps its users, except with _require_. If a primary restarts or fails over meanwhile, its keys are sent again.
	*--cluster-restore-slots* _ranges_ restores only those slots. With _skip_, the keys that stay with another value are
	listed in *--cluster-skipped-file* _path_. Like *import* and *follow*, it first checks the target's databases, types,
	rights and memory, and asks if keys would be evicted.

*--cluster verify-backup* _folder_
	Check a backup without a cluster, and name the slots whose keys it lacks. In an archive, check every file.

*--cluster archive* _host:port_ _folder_ [--cluster-keep _age_] [--cluster-base-every _age_] [--cluster-copy-command _command_] [--cluster-copy-timeout _age_] [--cluster-compression _mode_]
	Record snapshots and all writes of a cluster, one server or a Sentinel group, until it is stopped. Moments stay restorable for 7d
	by default. A shell runs the command after new files, and gets 10m for it by default. For sentinels it takes
	*--cluster-from-master* and their password as *follow* does. The modes of compression are those of *follow*, too.

*--cluster history* _folder_ [--since _time_] [--until _time_] [--cluster-match _pattern_]
	List an archive's restorable times, gaps, flushes and bursts of deletions, and the writes to matching keys.
	It warns of times that a step of a clock has made ambiguous, and of writes that a restore of _latest_ leaves out.
	A time may also be an age, such as 10m. With *--cluster-snapshot-sizes-only* it does not read the snapshots.

*--cluster restore* _host:port_ _folder_ --at _time_|--before _event_ [--cluster-match _pattern_]
	Put a moment of an archive into a cluster or one server. The time is ISO 8601 with a zone, Unix seconds, or _latest_; the event
	is from *history*. This runs *dunlin-server*, and needs the memory of one shard and room for a backup in TMPDIR.

*--cluster import* _host:port_ --cluster-from _host:port_|_file_ [--cluster-copy]
	Take keys from a server, another cluster or an RDB file. Without *--cluster-copy* they leave the server. With *--cluster-from-plain* only the cluster is reached by TLS.

*--cluster map* _host:port_ [--cluster-map-by _keys_|_memory_|_bytes_|_ops_] [--svg _file_]
	Draw who has which slots, or how much is in them.

*--cluster top* _host:port_ [-i _seconds_] [--cluster-top-count _count_]
	Show what all nodes do, live. *o*, *m*, *k* and *l* sort by operations, memory, keys and latency, *s* shows the
	busiest slots, *q* quits.

_host_ may be a name with several addresses, or a load balancer: every connection checks the id of its node.

With *--plan* a subcommand shows what it would do, and with *--json* it writes objects for programs.

*--cluster help* lists all subcommands by task, and *--cluster* _subcommand_ *--help* explains one with its options.

# STANDBY CLUSTER

_standby_ and _source_ are each a _host:port_. *-a*, *--user* and the TLS options are the standby's. The guide is
_docs/guides/standby.md_.

*--cluster follow* _standby_ --cluster-from _source_
	Copy the source into the standby, then apply its writes until stopped. The source is a cluster, one server or a
	sentinel; several addresses are divided by commas. It must reach every node of the source,
	and one address of the standby. The status is 0 after a promotion, and 1 when it refuses the target or halts.

*--cluster switchover* _standby_ [--cluster-wait _seconds_] [--cluster-ignore-memory]
	Exchange the roles of the two clusters without losing a write. A follower must be running. It refuses a standby that is too
	far behind, or, without *--cluster-ignore-memory*, too small.

*--cluster promote* _standby_ [--cluster-force]
	End the link for good, and let the standby take writes. Say up to which time its data is complete. It refuses a
	partial copy without *--cluster-force*, and names its slots.

*--cluster accept-loss* _standby_
	End a halt: the next follower overwrites the halted slots with what the source has now.

*--cluster copy-back* _standby_ --cluster-from _source_ [--cluster-restore-on-conflict fail|skip|replace]
	End a halt: write the keys of the halted slots to the source.

With *--plan* these five check and show their steps, and change nothing.

*--cluster compare* _target_ --cluster-from _source_ [--cluster-rate _keys_]
	Name the keys whose values or deadlines differ, and then exit with 1. Each side is a cluster, one server or a sentinel,
	and may be in use. The source's options are those of *follow*.

The options of *follow*:

*--cluster-buffer* _size_
	The stream that is kept for each shard of the source; 256mb unless given.

*--cluster-compression* _mode_, *--cluster-from-compression* _mode_
	Whether the links to the standby, or those to the source, are compressed: *yes*, *no* or *auto*. With *auto*, the default,
	each node's option *repl-compression* decides. Links to other servers than Dunlin stay plain.

*--cluster-replace*
	Overwrite a target that has other data, was promoted, or whose link has halted. Give it once by hand, never in a service.
	It says how many keys it deletes, and asks at a terminal.

*--cluster-accept-loss*
	For a cache: follow a source that has lost data, and never halt.

*--cluster-from-master* _name_, *--cluster-from-sentinel-pass* _password_
	The group's name, if the sentinels watch several, and their password, if it is not the source's.

*--cluster-keep-users*
	Leave the standby's users as they are.

*--cluster-from-user* _name_, *--cluster-from-pass* _password_
	The login at the source.

*--cluster-from-pass-file* _file_, *--cluster-from-sentinel-pass-file* _file_
	As *--pass-file*, for the source and its sentinels.

*--cluster-from-tls*, *--cluster-from-plain*
	Reach the source by TLS with settings of its own, or without TLS. With neither, it gets the standby's settings.

*--cluster-from-cacert* _file_, *--cluster-from-cert* _file_, *--cluster-from-key* _file_, *--cluster-from-sni* _name_
	The settings for *--cluster-from-tls*.

# ENVIRONMENT

*DUNLINCLI_AUTH*, *DUNLINCLI_USER*
	Password, and the user whom it belongs to.

*DUNLINCLI_FROM_SENTINEL_AUTH*
	Password of the sentinels that *--cluster-from* names.

*DUNLINCLI_FROM_AUTH*
	As *--cluster-from-pass*.

*DUNLINCLI_TIMEOUT*
	As *-t*.

*DUNLINCLI_HISTFILE*, *DUNLINCLI_RCFILE*
	Other places for the two files below; _/dev/null_ is none.

*DUNLINCLI_CLUSTER_YES*
	With 1, *--cluster* asks no questions.

Where one of these is not set, VALKEYCLI\_... and REDISCLI\_... are read.

*TMPDIR*
	Where *--cluster follow* keeps a buffer and a snapshot for each shard of the source.

# FILES

_~/.dunlincli_history_
	Lines typed at the prompt, without those that hold passwords.

_~/.dunlinclirc_
	Preferences, a line each: *:set hints*, *:set nohints*, *:set output json*, *:set timing always*, *:set pager less*,
	*:set multiline*.

# EXAMPLES

```
dunlin-cli SET greeting hello
dunlin-cli -r 100 -i 1 INFO memory
cat /etc/hosts | dunlin-cli -x SET hosts
dunlin-cli -c -p 7000
dunlin-cli -c -p 7000 --bigkeys
dunlin-cli --rdb /backup/dump.rdb
dunlin-cli -c -p 7000 --pipe < commands.txt
dunlin-cli --eval script.lua key1 key2 , arg1 arg2
dunlin-cli --scan --pattern 'session:*'
dunlin-cli --cluster create 10.0.0.1:7000 10.0.0.2:7000 10.0.0.3:7000
```

# SEE ALSO

*dunlin-server*(1)
