# frozen_string_literal: true

require 'redis'
require 'securerandom'

# A producer and a worker with redis-rb that outlast the loss of a node.
# docs/how-to/applications.md explains the program.
class Jobs
  GROUP = 'workers'
  CLAIM_AFTER_MS = 5000 # must be longer than the work on one batch
  PATIENCE_S = 60 # must be shorter than the 100 s for which a stream knows an IDMP token
  # The errors that say "not done", and INDOUBT, which says "unknown".
  PASSING = /\A(CLUSTERDOWN|TRYAGAIN|OVERLOADED|NOSPACE|INDOUBT) /

  def initialize(addrs, stream)
    @stream = stream
    @stopping = false
    # The first node is in use. The library's own repetition is off, because it would also repeat a plain XADD.
    @nodes = addrs.map do |addr|
      Redis.new(url: "redis://#{addr}", password: ENV.fetch('REDISCLI_AUTH', nil),
                reconnect_attempts: 0, connect_timeout: 2, read_timeout: 20)
    end
  end

  def stop
    @stopping = true
  end

  # Adds the jobs 1 to count. With IDMP, the server adds a repeated job only once.
  def produce(count)
    producer = SecureRandom.uuid
    n = 0
    until n >= count || @stopping
      n += 1
      repeat { |r| r.call('XADD', @stream, 'IDMP', producer, n, '*', 'job', n) }
    end
    puts "produced #{n}"
  end

  # Takes abandoned jobs and new ones in turn. After a signal it finishes the jobs that it holds.
  def work(name)
    create_group
    cursor = '0-0'
    until @stopping
      cursor, claimed = repeat { |r| r.xautoclaim(@stream, GROUP, name, CLAIM_AFTER_MS, cursor, count: 16) }
                        .values_at('next', 'entries')
      read = repeat { |r| r.xreadgroup(GROUP, name, @stream, '>', count: 16, block: 1000) }
      (claimed + read.fetch(@stream, [])).each do |id, fields|
        puts "job #{fields['job']}" # the work; it comes before XACK, so that a crash loses no job
        repeat { |r| r.xack(@stream, GROUP, id) }
      end
    end
  end

  private

  def create_group
    repeat { |r| r.xgroup(:create, @stream, GROUP, '0', mkstream: true) }
  rescue Redis::CommandError => e
    raise unless e.message.start_with?('BUSYGROUP')
  end

  # Yields one node after the other until one answers. The command must be harmless if it is done twice.
  def repeat
    deadline = now + PATIENCE_S
    begin
      yield @nodes.first
    rescue Redis::BaseConnectionError, Redis::CommandError => e
      raise if (e.is_a?(Redis::CommandError) && !PASSING.match?(e.message)) || now > deadline

      warn "repeating after: #{e.message}"
      @nodes.rotate!
      sleep 0.2
      retry
    end
  end

  def now
    Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end
end

addrs, stream, mode, argument = ARGV
abort 'usage: jobs.rb HOST:PORT,... STREAM produce COUNT | work NAME' unless argument && %w[produce work].include?(mode)
$stdout.sync = true
jobs = Jobs.new(addrs.split(','), stream)
%w[TERM INT].each { |signal| trap(signal) { jobs.stop } }
begin
  mode == 'produce' ? jobs.produce(Integer(argument)) : jobs.work(argument)
rescue Redis::BaseError => e
  abort e.message
end
