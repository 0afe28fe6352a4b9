// Package frameworks runs unmodified job frameworks against three server processes while leaders are killed, nodes are
// restarted or disks fill up, and against a Redis with a replica for comparison.
// The tests need -installed, as in `make frameworks`. With it, a missing package is a failure. On Debian 12, this installs them:
//
//	apt-get install python3-celery python3-redis python3-rq ruby-sidekiq php-cli php-redis php-laravel-framework \
//		php-symfony-redis-messenger php-symfony-event-dispatcher redis-server rsyslog-hiredis
//
// Each framework has a small application in testdata. It finds the server in REDIS_URL, or through the addresses in SENTINELS, and a directory in RUNS:
//
//   - Its producer reads lines such as "17 failing 2": a number, a kind, and a delay in seconds. It enqueues that job with
//     the contents of RUNS/17.data, if there is such a file, and prints "acked 17" or "refused 17" and the error.
//   - Its worker is the framework's own. A job waits while RUNS/17.hold exists, checks its data, and appends its number to RUNS/done.
//   - A job of the kind "failing" fails if it can create RUNS/17.failed, and the framework has to repeat it. In Celery, a "chord"
//     is two tasks that return the data, and the job as their callback. Other kinds are plain jobs.
//
// So the count of the jobs that ran does not depend on the server under test.
//
// TestSyslog counts the lines that rsyslog and syslog-ng lose while leaders are killed.
package frameworks
