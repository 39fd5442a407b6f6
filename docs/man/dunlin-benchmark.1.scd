dunlin-benchmark(1) "" "Dunlin"

# NAME

dunlin-benchmark - put load on a server and measure how it answers

# SYNOPSIS

*dunlin-benchmark* [_OPTIONS_] [_COMMAND_ _ARGS_...]

# DESCRIPTION

Sends commands over many connections and reports rate and latency. Without a command the built-in tests run one after the
other. The options and the reports are those of *redis-benchmark*; called by that name, or as *valkey-benchmark*, it also shows
progress where that program does.

A connection sends its next request when the one before is answered. A server that stands still for a second then holds up one
request a connection, and the report hardly shows it. With *--rps* every request has a planned time instead, and its latency
counts from there: the standstill is charged to all requests that came into it.

# SERVER

*-h* _HOST_, *-p* _PORT_
	The server, 127.0.0.1 and 6379 if not given.

*-s* _SOCKET_
	A unix socket instead.

*-a* _PASSWORD_, *--user* _NAME_
	Log in.

*-u* _URI_
	All of it as _redis://user:password@host:port/db_.

*--dbnum* _DB_
	Database, 0 if not given.

*-3*
	Speak RESP3.

*--cluster*
	Spread the connections over all primaries. Keys of commands of your own need _{tag}_ in their names, or are written as
	_\_\_key\_\__. When slots move, the load follows them.

*--rfr* _no|yes|all_
	Read from the replicas of a cluster: never, only, or from all nodes alike. Writes are refused by replicas, so use it for reads.

*--enable-tracking*
	Switch client tracking on first.

# ENCRYPTION

*--tls*
	Encrypt connections with TLS, as addresses like *rediss://host:port* do. Unix sockets stay as they are.

*--cacert* _FILE_, *--cacertdir* _FOLDER_
	Certificate authorities that servers are checked with; the folder is one that *openssl rehash* has made. With neither of them
	the authorities of the system are trusted.

*--insecure*
	Take any certificate.

*--cert* _FILE_, *--key* _FILE_
	The certificate to show to the server, and its key. Without *--key* the key is in the same file.

*--sni* _NAME_
	Tell the server this name instead of the host.

*--tls-check-name*
	The server's certificate must be for that name, too. Otherwise any certificate of a trusted authority will do, as for redis-cli.

*--tls-ciphers* _LIST_, *--tls-ciphersuites* _LIST_
	Ciphers up to TLS 1.2 and for TLS 1.3, as *openssl ciphers* knows them.

# LOAD

*-c* _CLIENTS_
	Connections, 50 if not given.

*-n* _REQUESTS_
	Requests in all, 100000 if not given.

*-P* _REQUESTS_
	Requests in flight on a connection, 1 if not given.

*--threads* _NUMBER_
	Threads that share the connections. A cluster gets one for each primary if not given.

*-k* _0|1_
	With 0 each request has a new connection.

*--reconnect-on-error*
	Open lost connections again, for up to 30 seconds, and go on after errors that pass: MOVED, ASK, TRYAGAIN, CLUSTERDOWN, LOADING,
	READONLY, MASTERDOWN. They are counted. *--cluster* always does so.

*--duration* _SECONDS_
	Run so long instead of *-n*.

*--warmup* _SECONDS_
	Run so long before measuring.

*--rps* _RATE_
	Send this many requests a second, at planned times.

*--arrival* _const|poisson_
	Planned times have even distances, or come by chance with the same mean, as independent users do.

*--max-backlog* _SECONDS_
	A request that could not be sent for so long after its planned time is dropped, and counted as such. 1 if not given.

*--runs* _NUMBER_
	Run each test so often, and show median and spread in the end.

*--sweep* _RATES_
	Run each test at these rates: _1000,5000,20000_.

*--find-max* _GOAL_
	Look for the largest rate that reaches a goal, as in _p99<2ms_, and show a longer run at it. Each try takes *--duration*, 10
	seconds if not given.

*--on-error* _stop|count|ignore_
	An error reply ends the program, or is counted and makes the exit status 2, or is only counted.

# REQUESTS

In commands of your own these words are replaced:

[[ word
:[ by
|  _\_\_rand\_int\_\__
:  12 random digits below *-r*, others at each place
|  _\_\_rand\_1st\_\__ to _\_\_rand\_9th\_\__
:  the same, but one number for all places of a request
|  _\_\_key\_\__
:  the name of a key: _key:_ and 12 digits, chosen by *--key-dist*
|  _\_\_data\_\__
:  a value
|  _\_\_ttl\_\__
:  seconds to live
|  _{tag}_
:  in a cluster: the hash tag of a slot of the node

Several commands are divided by _;_ and a number before one repeats it. Together they are one request.

*-t* _TESTS_
	Only these tests, as in _set,get,lrange\_100_. _mget_, _function\_load_ and _fcall_ run only when they are named here, or when the
	program is called *valkey-benchmark*.

*--num-functions* _NUMBER_, *--num-keys-in-fcall* _NUMBER_
	Functions of the library that _function\_load_ loads, 10 if not given, and keys of a call in _fcall_, 1 if not given.

*-r* _KEYS_, *--keys* _KEYS_
	How many different numbers there are. Without it _\_\_rand\_int\_\__ is not replaced: all requests have the same key.

*--sequential*
	Numbers count up instead.

*--key-dist* _NAME_
	_uniform_; _seq_; _zipf:1.1_, where the exponent says how much more popular the popular keys are; _gauss:0.5:0.1_, mean and
	deviation as parts of all keys; _hotspot:0.2:0.8_, a fifth of the keys gets four fifths of the requests.

*--key-prefix* _TEXT_
	What the names of keys begin with, _key:_ if not given.

*-d* _BYTES_, *--data-size* _SIZES_
	Sizes of values: _100_, _64-4096_, _64:70,1024:30_ with weights, or _zipf:64-65536_ with more small ones. 3 if not given.

*--data* _random|distinct|compressible:SHARE_
	What is in them. With _random_ all values are the same random text; with _distinct_ they differ, and depend on *--seed*.
	With _compressible:0.5_ half of each value is the same character.

*--ttl* _SECONDS_
	What _\_\_ttl\_\__ stands for: _60_ or _60-3600_.

*--mix* _COMMANDS_
	Commands by weight: _90%GET \_\_key\_\_, 10%SET \_\_key\_\_ \_\_data\_\__.
	The command after the word _\_\_else\_\__ is sent when the one before it gets a null, and after _\_\_then\_\__ when it gets
	a value. It has the same key, and _\_\_reply\_\__ stands for that value. Commands joined by _\_\_and\_\__ are sent together, as
	one request.

*--workload* _NAME_
	A mix with keys and sizes that suit it: _ycsb-a_, _ycsb-b_, _ycsb-c_, _cache_, _session_, _queue_, _counter_, _leaderboard_,
	_stream_. Options behind it change it.

*--tx* _COMMANDS_
	Each request is a transaction: MULTI, this many times its command, and EXEC. The rate is that of transactions.

*--preload*, *--preload-only*
	Write every _\_\_key\_\__ once before, or do nothing else.

*--verify*
	Values carry a checksum and a version, and what is read is checked: values that are damaged or another key's, that are missing,
	or that are older than the last write that had been answered. Needs *--keys*, values of at least 32 bytes, and keys that were
	written so, by *--preload* for example.

*--verify-contents*
	Values carry a checksum of their key, and every string of 32 bytes or more in a reply must be such a value, also in the
	reply of HGETALL. Versions are not checked. An empty collection counts as a null.

*--seed* _NUMBER_
	Of the random numbers.

*-x*
	Read the last argument from standard input.

# OUTPUT

*-q*
	One line for each test.

*--csv*
	CSV.

*--report* _full_
	Also says how each command went, p99.99, the traffic, and how busy this program was: near 100% of a core for each thread, it
	is what limits the result.

*--assert* _GOAL_
	Exit with 3 unless it is reached: _p99<2ms,rps>50000_. Knows rps, errors, avg, min, p50, p90, p95, p99, p999, p9999 and max.

*--json* _FILE_
	All results. With _-_ they go to standard output, and nothing else does.

*--compare* _FILE_
	Set the results beside those of an earlier *--json*. The noise is what the swings of both rates can bring about alone.

*--svg* _FILE_
	A picture of latency and rate over time.

*--series* _FILE_
	The same as CSV, four lines a second.

*--hdr-file-prefix* _PATH_
	Write a table of percentiles for each test, _PATH\_TEST.hgrm_, in milliseconds. The plotters of HdrHistogram read it.

*--precision* _DIGITS_
	Decimals of latencies with *-q*, 3 if not given.

*-l*
	Run the tests for ever.

*-I*
	Only open the connections, and wait.

*--help*, *-v*, *--version*
	Say the options, or the version.

# SIGNALS

SIGINT (Ctrl-C) and SIGTERM end the run as if its time were over: what was measured so far is shown.

# EXIT STATUS

0 when all went well; 1 when it could not run, or an error reply ended it; 2 when it ran with errors or wrong values; 3 when
*--assert* does not hold.

# SEE ALSO

*dunlin-cli*(1), *dunlin-server*(1)
