# The application for Sidekiq, which reads REDIS_URL itself. Run as a program, it is the producer.
require "sidekiq"

Sidekiq.options[:poll_interval_average] = 1 # so that the scheduler is at work when a leader is killed

class Work
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(number, kind)
    marker = "#{ENV["RUNS"]}/#{number}.failed"
    if kind == "failing" && !File.exist?(marker)
      File.write(marker, "")
      raise "the first attempt fails"
    end
    File.write("#{ENV["RUNS"]}/done", "#{number}\n", mode: "a")
  end
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  $stdin.each_line do |line|
    number, kind = line.split
    kind == "delayed" ? Work.perform_in(1, number, kind) : Work.perform_async(number, kind)
    puts "acked #{number}"
  rescue Redis::BaseError => e
    puts "refused #{number} #{e.inspect}"
  end
end
