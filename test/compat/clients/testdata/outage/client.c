/* A producer or a consumer with hiredis. outage_clients_test.go describes the arguments and the output.
 *
 * hiredis has no Sentinel client, so the program asks for the master after each error. */
#include <hiredis/hiredis.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PAUSE 200000 /* microseconds */
#define BLOCK 10000  /* ms */

/* call returns the reply to a command, or reports an error and returns NULL. */
static redisReply *call(redisContext *c, const char *format, ...) {
    va_list args;
    va_start(args, format);
    redisReply *reply = c->err ? NULL : redisvCommand(c, format, args);
    va_end(args);
    if (reply && reply->type != REDIS_REPLY_ERROR) return reply;
    printf("error: %s\n", reply ? reply->str : c->errstr);
    freeReplyObject(reply);
    return NULL;
}

/* succeeded frees a reply of call, and tells whether there was one. */
static int succeeded(redisReply *reply) {
    if (!reply) return 0;
    freeReplyObject(reply);
    return 1;
}

static redisContext *dial(const char *host, const char *port) {
    redisContext *c = redisConnect(host, atoi(port));
    if (succeeded(call(c, "AUTH %s", getenv("REDISCLI_AUTH")))) return c;
    redisFree(c);
    return NULL;
}

static redisContext *dial_master(char **addrs) {
    redisContext *master = NULL;
    for (; *addrs && !master; addrs++) {
        char host[64], port[8];
        if (sscanf(*addrs, "%63[^:]:%7s", host, port) != 2) abort();
        redisContext *sentinel = dial(host, port);
        if (!sentinel) continue;
        redisReply *addr = call(sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
        if (addr && addr->type == REDIS_REPLY_ARRAY) master = dial(addr->element[0]->str, addr->element[1]->str);
        freeReplyObject(addr);
        redisFree(sentinel);
    }
    return master;
}

static int produce(redisContext *c, const char *key, int n) {
    if (!succeeded(call(c, "XADD %s * v %d", key, n))) return 0;
    printf("%d\n", n);
    usleep(PAUSE);
    return 1;
}

static int consume(redisContext *c, const char *key) {
    redisReply *streams = call(c, "XREADGROUP GROUP workers worker COUNT 1 BLOCK %d STREAMS %s >", BLOCK, key);
    if (!streams) return 0;
    int ok = 1;
    if (streams->type == REDIS_REPLY_ARRAY) {
        redisReply *entry = streams->element[0]->element[1]->element[0];
        printf("%s\n", entry->element[1]->element[1]->str);
        ok = succeeded(call(c, "XACK %s workers %s", key, entry->element[0]->str));
    }
    freeReplyObject(streams);
    return ok;
}

int main(int argc, char **argv) {
    if (argc < 6) return 2;
    const int producer = !strcmp(argv[3], "produce");
    const char *key = argv[4];
    signal(SIGPIPE, SIG_IGN);
    setvbuf(stdout, NULL, _IOLBF, 0);
    for (int n = 0;; usleep(PAUSE)) {
        redisContext *c = dial_master(argv + 5);
        if (!c) continue;
        while (producer ? produce(c, key, n++) : consume(c, key)) {
        }
        redisFree(c);
    }
}
