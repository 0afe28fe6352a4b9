# A producer or a consumer with redis-rb. outage_clients_test.go describes the arguments and the output.
require "redis"

PAUSE = 0.2 # s
BLOCK = 10_000 # ms
mode, _options, role, key, *addrs = ARGV
password = ENV.fetch("REDISCLI_AUTH")
$stdout.sync = true

client =
  if mode == "cluster"
    Redis.new(cluster: addrs.map { |a| "redis://#{a}" }, password: password)
  else
    sentinels = addrs.map { |a| a.split(":") }.map { |host, port| { host: host, port: port.to_i, password: password } }
    Redis.new(url: "redis://mymaster", sentinels: sentinels, password: password)
  end

0.step do |n|
  if role == "produce"
    client.xadd(key, { v: n })
    puts n
    sleep PAUSE
  else
    client.xreadgroup("workers", "worker", key, ">", block: BLOCK).fetch(key, []).each do |id, fields|
      puts fields["v"]
      client.xack(key, "workers", id)
    end
  end
rescue StandardError => e
  puts "error: #{e.inspect}"
  sleep PAUSE
end
