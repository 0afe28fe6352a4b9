// Package frameworks runs unmodified job frameworks against three server processes while leaders are killed, and
// against a Redis with a replica for comparison. The tests need -installed, as in `make frameworks`. With it, a
// missing package is a failure.
//
// Each framework has a small application in testdata. It finds the server in REDIS_URL and a directory in RUNS:
//
//   - Its producer reads lines such as "17 delayed", enqueues that job, and prints "acked 17" or "refused 17" and the error.
//   - Its worker is the framework's own. A job appends its number to RUNS/done. A delayed job waits a second.
//     A failing job fails if it can create RUNS/17.failed, and the framework has to repeat it.
//
// So the count of the jobs that ran does not depend on the server under test.
//
// TestSyslog counts the lines that rsyslog and syslog-ng lose while leaders are killed.
package frameworks
