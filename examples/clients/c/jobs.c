// A producer and a worker with hiredis that outlast the loss of a node.
// docs/how-to/applications.md explains the program. Build it: cc -o jobs jobs.c -lhiredis
#include <err.h>
#include <hiredis/hiredis.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define GROUP "workers"
#define CLAIM_AFTER_MS 5000 // must be longer than the work on one batch
#define PATIENCE_S 60       // must be shorter than the 100 s for which a stream knows an IDMP token

static const char *addrs, *node, *stream; // node points into addrs, at the address in use
static redisContext *conn;
static volatile sig_atomic_t stopping;

static void stop(int sig) { stopping = sig; }

static int is_error(const redisReply *r, const char *word) {
    return r->type == REDIS_REPLY_ERROR && strncmp(r->str, word, strlen(word)) == 0;
}

// attempt sends a command once, and connects first if necessary. It returns NULL if the connection failed.
static redisReply *attempt(const char *format, va_list args) {
    if (!conn) {
        char host[256];
        int port;
        if (sscanf(node, "%255[^:,]:%d", host, &port) != 2) errx(1, "%s: not HOST:PORT", node);
        if (!(conn = redisConnectWithTimeout(host, port, (struct timeval){.tv_sec = 2}))) errx(1, "out of memory");
        if (conn->err || redisSetTimeout(conn, (struct timeval){.tv_sec = 20}) != REDIS_OK) return NULL;
        if (getenv("REDISCLI_AUTH")) {
            redisReply *r = redisCommand(conn, "AUTH %s", getenv("REDISCLI_AUTH"));
            if (!r || r->type == REDIS_REPLY_ERROR) return r;
            freeReplyObject(r);
        }
    }
    return redisvCommand(conn, format, args);
}

// repeat sends a command to one node after the other until one answers it, and ends the program if the
// command is refused. The command must be harmless if it is done twice. The caller frees the reply.
static redisReply *repeat(const char *format, ...) {
    for (time_t deadline = time(NULL) + PATIENCE_S;; usleep(200000)) {
        va_list args;
        va_start(args, format);
        redisReply *r = attempt(format, args);
        va_end(args);
        if (r && (r->type != REDIS_REPLY_ERROR || is_error(r, "BUSYGROUP"))) return r; // BUSYGROUP: the group exists already
        int unknown = !r || is_error(r, "INDOUBT");
        int not_done = r && (is_error(r, "CLUSTERDOWN") || is_error(r, "TRYAGAIN") || is_error(r, "OVERLOADED") || is_error(r, "NOSPACE"));
        if (!(unknown || not_done) || time(NULL) > deadline) errx(1, "%s", r ? r->str : conn->errstr);
        warnx("repeating after: %s", r ? r->str : conn->errstr);
        if (r) freeReplyObject(r);
        redisFree(conn);
        conn = NULL;
        node = strchr(node, ',') ? strchr(node, ',') + 1 : addrs;
    }
}

// produce adds the jobs 1 to count. With IDMP, the server adds a repeated job only once.
static void produce(int count) {
    unsigned long long producer;
    if (getentropy(&producer, sizeof producer) != 0) err(1, "getentropy");
    int n = 0;
    while (n < count && !stopping) {
        n++;
        freeReplyObject(repeat("XADD %s IDMP %llx %d * job %d", stream, producer, n, n));
    }
    printf("produced %d\n", n);
}

// finish does and acknowledges the jobs of an array whose elements are [id, [name, value, ...]].
static void finish(const redisReply *jobs) {
    for (size_t i = 0; i < jobs->elements; i++) {
        const redisReply *id = jobs->element[i]->element[0], *fields = jobs->element[i]->element[1];
        printf("job %s\n", fields->element[1]->str); // the work; it comes before XACK, so that a crash loses no job
        freeReplyObject(repeat("XACK %s " GROUP " %s", stream, id->str));
    }
}

// work takes abandoned jobs and new ones in turn. After a signal it finishes the jobs that it holds.
static void work(const char *name) {
    char cursor[48] = "0-0";
    freeReplyObject(repeat("XGROUP CREATE %s " GROUP " 0 MKSTREAM", stream));
    while (!stopping) {
        redisReply *r = repeat("XAUTOCLAIM %s " GROUP " %s %d %s COUNT 16", stream, name, CLAIM_AFTER_MS, cursor);
        snprintf(cursor, sizeof cursor, "%s", r->element[0]->str);
        finish(r->element[1]);
        freeReplyObject(r);
        r = repeat("XREADGROUP GROUP " GROUP " %s COUNT 16 BLOCK 1000 STREAMS %s >", name, stream);
        if (r->type == REDIS_REPLY_ARRAY) finish(r->element[0]->element[1]);
        freeReplyObject(r);
    }
}

int main(int argc, char **argv) {
    if (argc != 5 || (strcmp(argv[3], "produce") != 0 && strcmp(argv[3], "work") != 0))
        errx(1, "usage: jobs HOST:PORT,... STREAM produce COUNT | work NAME");
    addrs = node = argv[1];
    stream = argv[2];
    setlinebuf(stdout);
    signal(SIGTERM, stop);
    signal(SIGINT, stop);
    signal(SIGPIPE, SIG_IGN); // a write to a dead node must fail, and not end the program
    if (strcmp(argv[3], "produce") == 0) produce(atoi(argv[4]));
    else work(argv[4]);
    redisFree(conn);
    return 0;
}
