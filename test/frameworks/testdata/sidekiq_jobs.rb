# The application for Sidekiq, which reads REDIS_URL itself. Run as a program, it is the producer.
require "sidekiq"

Sidekiq.options[:poll_interval_average] = 1 # so that the scheduler is at work when a leader is killed

if ENV["SENTINELS"]
  sentinels = ENV["SENTINELS"].split(",").map { |addr| %i[host port].zip(addr.split(":")).to_h }
  Sidekiq.redis = {url: "redis://mymaster/1", sentinels: sentinels, size: 10}
end

def payload(number)
  file = "#{ENV["RUNS"]}/#{number}.data"
  File.exist?(file) ? File.read(file) : ""
end

class Work
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(number, kind, data)
    sleep 0.05 while File.exist?("#{ENV["RUNS"]}/#{number}.hold")
    raise "the data has changed" if data != payload(number)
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
    number, kind, delay = line.split
    job = [number, kind, payload(number)]
    delay == "0" ? Work.perform_async(*job) : Work.perform_in(delay.to_i, *job)
    puts "acked #{number}"
  rescue Redis::BaseError => e
    puts "refused #{number} #{e.inspect}"
  end
end
