# Sidekiq for test_job_queues.py: the job of a worker, and as a program a producer.
require "sidekiq"
Redis.silence_deprecations = true

class Note
  include Sidekiq::Worker

  def perform(name)
    File.write("done/#{name}", "")
  end
end

if $PROGRAM_NAME == __FILE__
  $stdin.each_line(chomp: true) do |name|
    Note.set(queue: name.to_i.even? ? "even" : "odd").perform_async(name)
    File.write("acknowledged/#{name}", "")
  rescue Redis::BaseError => e
    warn e
  ensure
    File.write("tried/#{name}", "")
  end
end
