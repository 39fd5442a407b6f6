# Rails's cache for test_shared_cluster.py. For each line "write|read FIRST COUNT" it prints how many pages succeeded.
require "active_support"
require "active_support/cache"

cache = ActiveSupport::Cache.lookup_store(:redis_cache_store, url: "redis://127.0.0.1:#{ARGV[0]}/0", namespace: "cache",
                                                              read_timeout: 60, write_timeout: 60)
$stdout.sync = true
$stdin.each_line do |line|
  action, first, count = line.split
  successes = (first.to_i...first.to_i + count.to_i).count do |number|
    action == "write" ? cache.write("page/#{number}", Random.bytes(10_000)) : cache.read("page/#{number}")
  end
  puts successes
end
