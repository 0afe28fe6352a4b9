import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.regex.Pattern;
import redis.clients.jedis.*;
import redis.clients.jedis.exceptions.*;
import redis.clients.jedis.params.*;
import redis.clients.jedis.resps.StreamEntry;

/** A producer and a worker with Jedis that outlast the loss of a node. docs/how-to/applications.md explains the program. */
public final class Jobs {
    private static final String GROUP = "workers";
    private static final long CLAIM_AFTER_MS = 5000; // must be longer than the work on one batch
    private static final Duration PATIENCE = Duration.ofSeconds(60); // shorter than the 100 s for which a stream knows an IDMP token
    // The errors that say "not done", and INDOUBT, which says "unknown".
    private static final Pattern PASSING = Pattern.compile("^(CLUSTERDOWN|TRYAGAIN|OVERLOADED|NOSPACE|INDOUBT) ");
    private static final JedisClientConfig CONFIG = DefaultJedisClientConfig.builder().password(System.getenv("REDISCLI_AUTH"))
            .connectionTimeoutMillis(2000).socketTimeoutMillis(20_000).blockingSocketTimeoutMillis(20_000).build();

    private final List<RedisClient> nodes = new ArrayList<>(); // the first is in use
    private final String stream;
    private volatile boolean stopping;

    private Jobs(String addrs, String stream) {
        this.stream = stream;
        for (String addr : addrs.split(",")) {
            nodes.add(RedisClient.builder().hostAndPort(HostAndPort.from(addr)).clientConfig(CONFIG).build());
        }
    }

    /** Calls send with one node after the other until one answers. The command must be harmless if it is done twice. */
    private <T> T repeat(Function<RedisClient, T> send) throws InterruptedException {
        for (long start = System.nanoTime(); ; Thread.sleep(200)) {
            try {
                return send.apply(nodes.get(0));
            } catch (JedisException e) {
                boolean refused = e instanceof JedisDataException && !PASSING.matcher(e.getMessage()).find();
                if (refused || System.nanoTime() - start > PATIENCE.toNanos()) throw e;
                System.err.println("repeating after: " + e.getMessage());
                Collections.rotate(nodes, -1);
            }
        }
    }

    /** Adds the jobs 1 to count. With IDMP, the server adds a repeated job only once. */
    private void produce(int count) throws InterruptedException {
        String producer = UUID.randomUUID().toString();
        int n = 0;
        while (n < count && !stopping) {
            String job = Integer.toString(++n);
            repeat(r -> r.xadd(stream, XAddParams.xAddParams().idmp(producer, job), Map.of("job", job)));
        }
        System.out.println("produced " + n);
    }

    /** Takes abandoned jobs and new ones in turn. After a signal it finishes the jobs that it holds. */
    private void work(String name) throws InterruptedException {
        try {
            repeat(r -> r.xgroupCreate(stream, GROUP, new StreamEntryID(), true));
        } catch (JedisDataException e) {
            if (!e.getMessage().startsWith("BUSYGROUP")) throw e;
        }
        var claim = XAutoClaimParams.xAutoClaimParams().count(16);
        var block = XReadGroupParams.xReadGroupParams().count(16).block(1000);
        var cursor = new StreamEntryID();
        while (!stopping) {
            var from = cursor;
            var claimed = repeat(r -> r.xautoclaim(stream, GROUP, name, CLAIM_AFTER_MS, from, claim));
            cursor = claimed.getKey();
            finish(claimed.getValue());
            var read = repeat(r -> r.xreadGroup(GROUP, name, block, Map.of(stream, StreamEntryID.XREADGROUP_UNDELIVERED_ENTRY)));
            if (read != null && !read.isEmpty()) finish(read.get(0).getValue());
        }
    }

    private void finish(List<StreamEntry> jobs) throws InterruptedException {
        for (StreamEntry job : jobs) {
            System.out.println("job " + job.getFields().get("job")); // the work; it comes before XACK, so that a crash loses no job
            repeat(r -> r.xack(stream, GROUP, job.getID()));
        }
    }

    public static void main(String[] args) throws InterruptedException {
        if (args.length != 4 || !List.of("produce", "work").contains(args[2])) {
            System.err.println("usage: Jobs HOST:PORT,... STREAM produce COUNT | work NAME");
            System.exit(1);
        }
        var jobs = new Jobs(args[0], args[1]);
        var exitCode = new CompletableFuture<Integer>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> { // runs on SIGTERM, and when main ends
            jobs.stopping = true;
            Runtime.getRuntime().halt(exitCode.join());
        }));
        try {
            if (args[2].equals("produce")) jobs.produce(Integer.parseInt(args[3]));
            else jobs.work(args[3]);
            exitCode.complete(0);
        } catch (JedisException e) {
            System.err.println(e.getMessage());
        } finally {
            exitCode.complete(1); // no effect after a success
            jobs.nodes.forEach(RedisClient::close);
        }
    }
}
